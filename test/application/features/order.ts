import assert from 'node:assert/strict';
import { type Job, mostAtOnce, runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';
import { fencingLosesNoWrite, withinDeadline } from '../fencing.ts';

/** More failures than a job without order survives. */
const OUTAGE = 18;

export const order: Feature<{ readonly failures: number }> = {
  name: 'order',
  promise:
    'with order by key, the jobs of a key run one at a time, in order also after an outage, and with rising tokens',
  queues: ['tracking'],
  async round(stage) {
    const failuresOf = (at: number): number => (at === 0 ? OUTAGE : Number(stage.random.chance(0.1)));
    const add = (_: unknown, at: number) =>
      stage.add({ failures: failuresOf(at) }, { orderingKey: `parcel-${at % 3}` });
    const jobs: Job[] = await Promise.all(Array.from({ length: 15 }, add));
    await stage.untilRun('finished', ...jobs);
    for (const ofKey of Map.groupBy(
      withinDeadline(jobs, stage.application.account.hurriedChanges),
      ({ key }) => key,
    ).values()) {
      const places = runsOf(ofKey).map(({ job }) => ofKey.indexOf(job));
      assert.deepEqual(
        places,
        places.toSorted((a, b) => a - b),
      );
    }
  },
  handle({ data, attempts }, { context }) {
    if (data.failures === OUTAGE) context.retryDelayMs = 10;
    if (attempts < data.failures) throw new Error('the carrier is down');
  },
  audit(jobs, { hurriedChanges }) {
    const timely = withinDeadline(jobs, hurriedChanges);
    fencingLosesNoWrite(timely.filter(({ tag }) => tag === order.name));
    for (const [key, ofKey] of Map.groupBy(timely, ({ key }) => key))
      if (key !== undefined) assert.ok(mostAtOnce(ofKey) <= 1, `jobs of ${key} ran at the same time`);
  },
};
