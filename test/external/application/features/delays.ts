import assert from 'node:assert/strict';
import { describeJob } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';

const HOUR_MS = 3_600_000;
/** Brokers count in whole milliseconds, and by another clock than the account. */
const CLOCKS_MS = 10;

export const delays: Feature = {
  name: 'delay',
  promise: 'a delayed job is never early, unless an operator runs it now',
  queues: SHARED,
  async round(stage) {
    const delayMs = stage.random.between(500, 5_000);
    const [soon, later] = await Promise.all([stage.add({}, { delayMs }), stage.add({}, { delayMs: HOUR_MS })]);
    await stage.untilRun('finished', soon);
    assert.ok(
      soon.runs.every(({ beganMs }) => beganMs >= soon.addedMs + delayMs - CLOCKS_MS),
      `${describeJob(soon)} was early`,
    );
    assert.deepEqual(later.runs, []);

    await stage.untilState(later, 'delayed');
    assert.ok(await stage.operate(async (queue, isRepeated) => (await queue.runNow(later.msgId as string)) || isRepeated));
    await stage.untilRun('finished', later);
  },
};
