import assert from 'node:assert/strict';
import { describeJob, type Job } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import { DAY_MS } from '../times.ts';

const YEAR_MS = 365 * DAY_MS;

export const reminders: Feature = {
  name: 'reminder',
  promise: 'a reminder of a year keeps its time and its key, and one that was removed beside it never runs',
  queues: SHARED,
  async throughout(stage) {
    const keys = [stage.unique(), stage.unique(), stage.unique()];
    const jobs = await stage.addMany(3, {}, (at) => ({
      delayMs: YEAR_MS,
      dedupKey: keys[at] as string,
      dedupUntil: 'finished',
    }));
    const [removed, ...waiting] = jobs as [Job, ...Job[]];
    assert.ok(
      await stage.operate(async (queue, isRepeated) => (await queue.remove(removed.msgId as string)) || isRepeated),
    );
    removed.fate = 'removed';

    const dueOf = async (job: Job): Promise<number | undefined> => (await stage.untilState(job, 'delayed')).dueAtMs;
    const duesMs = await Promise.all(waiting.map(dueOf));

    return async () => {
      for (const [at, job] of waiting.entries()) {
        assert.equal(await dueOf(job), duesMs[at] ?? assert.fail(), `${describeJob(job)} has another due time`);
        assert.deepEqual(job.runs, []);

        const dedupKey = keys[at + 1] as string;
        assert.ok(await stage.operate(async (queue, isRepeated) => (await queue.runNow({ dedupKey })) || isRepeated));
        await stage.untilRun('finished', job);
      }
    };
  },
};
