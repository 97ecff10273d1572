import assert from 'node:assert/strict';
import { describeJob, runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';

export const backlogs: Feature = {
  name: 'backlog',
  promise: 'retention deletes a finished job, and keeps those that wait',
  queues: ['archives'],
  async beforeDays(stage) {
    const finished = await stage.add({});
    await stage.untilState(finished, 'finished');
    await stage.operate((queue) => queue.pause());
    const waiting = await stage.addMany(20, {});
    return async () => {
      assert.equal(
        await stage.operate((queue) => queue.state(finished.msgId as string)),
        null,
        `${describeJob(finished)} is still stored`,
      );
      assert.equal(runsOf(waiting).length, 0, 'jobs began during the pause');
      assert.equal((await stage.operate((queue) => queue.counts())).waiting, waiting.length);
      for (const job of waiting) await stage.untilState(job, 'waiting');

      await stage.operate((queue) => queue.resume());
      await stage.untilRun('finished', ...waiting);
    };
  },
};
