import assert from 'node:assert/strict';
import { countOf, describeJob, runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';

/** At the queue's rate, a minute. */
const BULK = 120;
/** A turn of the old broker group, an election, and a worker's return. */
const MAX_OVERTAKERS = 25;

export const urgency: Feature = {
  name: 'urgent',
  promise: 'an urgent job does not wait for a backlog, even if that is in the broker group that the queue has left',
  queues: ['newsletters'],
  avoidsSpread: true,
  pauseMs: 1_000,
  async round(stage) {
    const bulk = await stage.addMany(BULK, {});
    while (bulk.some((job) => countOf(job, 'finished') === 0)) {
      const urgent = await stage.add({}, { priority: 1 });
      const storedMs = stage.application.setup.nowMs();
      await stage.untilRun('finished', urgent);

      // Those of its own broker group pass it only while a worker that is cut off has it.
      const elsewhere = runsOf(bulk).filter(({ brokerName }) => brokerName !== urgent.brokerName);
      const overtakers = elsewhere.filter(
        ({ beganMs }) => beganMs > storedMs && beganMs < (urgent.runs[0]?.beganMs as number),
      );
      assert.ok(
        overtakers.length <= MAX_OVERTAKERS,
        `${describeJob(urgent)} has waited for ${overtakers.length} newsletters`,
      );
      await stage.application.sleep(5_000);
    }
  },
};
