import assert from 'node:assert/strict';
import { runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';

export const priorities: Feature = {
  name: 'priority',
  promise: 'a paused queue begins no job, and afterwards each broker group delivers the highest priority first',
  queues: ['notices'],
  async round(stage) {
    await stage.operate((queue) => queue.pause());
    const priorityOf = (at: number): number => Math.floor(at / 3);
    const jobs = await stage.addMany(12, {}, (at) => ({ priority: priorityOf(at) }));
    assert.equal((await stage.operate((queue) => queue.counts())).waiting, jobs.length);
    const resumedMs = stage.application.setup.nowMs();
    await stage.operate((queue) => queue.resume());
    await stage.untilRun('finished', ...jobs);

    assert.ok(
      runsOf(jobs).every(({ beganMs }) => beganMs > resumedMs),
      'a job began during the pause',
    );
    for (const runs of Map.groupBy(runsOf(jobs), ({ brokerName }) => brokerName).values()) {
      const delivered = runs.map(({ job }) => priorityOf(jobs.indexOf(job)));
      assert.deepEqual(
        delivered,
        delivered.toSorted((a, b) => b - a),
      );
    }
  },
};
