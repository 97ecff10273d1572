import assert from 'node:assert/strict';
import { describeJob, type Job } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import type { Stage } from '../stage.ts';
import { DAY_MS } from '../times.ts';

const YEAR_MS = 365 * DAY_MS;

/** A reminder that the web server moves again and again. The first one has no option but its key. */
async function movable(stage: Stage): Promise<{ move(): Promise<void>; run(): Promise<void> }> {
  const dedupKey = stage.unique();
  const options = {
    dedupKey,
    delayMs: YEAR_MS,
    ...(stage.queue.priorities === undefined && { orderingKey: dedupKey }),
  };
  let latest = await stage.add({}, options);

  return {
    async move() {
      const repeated = await stage.add({}, options);
      assert.deepEqual([repeated.fate, repeated.msgId], ['unstored', latest.msgId]);

      const former = latest;
      latest = await stage.add({}, { ...options, replace: true });
      former.fate = 'removed';
      assert.equal(latest.fate, 'finished');
    },
    async run() {
      assert.ok(await stage.operate(async (queue, isRepeated) => (await queue.runNow({ dedupKey })) || isRepeated));
      await stage.untilRun('finished', latest);
    },
  };
}

export const reminders: Feature = {
  name: 'reminder',
  promise: 'a reminder of a year keeps its time and its key, and one that was removed or replaced never runs',
  queues: SHARED,
  async round(stage) {
    const reminder = await movable(stage);
    for (let moves = 0; moves < 3; moves++) {
      await stage.application.sleep(stage.random.between(0, 10_000));
      await reminder.move();
    }
    await reminder.run();
  },
  async throughout(stage) {
    const untouched = await movable(stage);
    const moved = await movable(stage);
    await moved.move();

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
      for (const reminder of [untouched, moved]) {
        await reminder.move();
        await reminder.run();
      }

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
