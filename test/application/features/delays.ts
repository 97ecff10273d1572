import assert from 'node:assert/strict';
import { describeJob } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import type { Stage } from '../stage.ts';
import { CLOCKS_MS, DAY_MS, DAYS } from '../times.ts';

/** Adds a job with this delay, and one that the operator will not wait for. @returns the check of both */
async function delay(stage: Stage, delayMs: number): Promise<() => Promise<void>> {
  const [soon, later] = await Promise.all([stage.add({}, { delayMs }), stage.add({}, { delayMs: delayMs + DAY_MS })]);
  return async () => {
    await stage.untilRun('finished', soon);
    assert.ok(
      soon.runs.every(({ beganMs }) => beganMs >= soon.addedMs + delayMs - CLOCKS_MS),
      `${describeJob(soon)} was early for a delay of ${delayMs} ms`,
    );
    assert.deepEqual(later.runs, []);

    await stage.untilState(later, 'delayed');
    assert.ok(
      await stage.operate(async (queue, isRepeated) => (await queue.runNow(later.msgId as string)) || isRepeated),
    );
    await stage.untilRun('finished', later);
  };
}

export const delays: Feature = {
  name: 'delay',
  promise: 'a delayed job is never early, unless an operator runs it now',
  queues: SHARED,
  round: (stage) => delay(stage, stage.random.between(500, 5_000)).then((check) => check()),
  beforeDays: (stage) => delay(stage, (DAYS - 0.5) * DAY_MS),
};
