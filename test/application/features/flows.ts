import assert from 'node:assert/strict';
import { type AddedJob, NonRetryableError } from '../../../src/index.ts';
import { describeJob, runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';
import type { Stage } from '../stage.ts';
import { PATIENCE_MS } from '../times.ts';

/** A part returns its `amount`, unless it needs a flag that is not set. A job without an amount adds up its parts. */
interface Step {
  readonly amount?: number;
  readonly needs?: string;
}

const add = (stage: Stage<Step>, step: Step, after: readonly AddedJob[] = []) =>
  stage.add(step, { keepResult: true, after });

export const flows: Feature<Step> = {
  name: 'flow',
  promise: 'a job starts after its parts in both queues, with their results, and a failed part makes it a dead letter',
  queues: ['reports'],
  async round(stage) {
    const needs = stage.unique();
    const twin = stage.twin();
    const good = await Promise.all([1, 2, 4, 8].map((amount, at) => add(at % 2 === 0 ? stage : twin, { amount })));
    const bad = await add(twin, { amount: 16, needs });
    const parts = [...good, bad];
    const sum = await add(
      stage,
      {},
      parts.map(({ added }) => added),
    );
    const outcome = () => stage.operate((queue) => queue.outcome(sum.added, { timeoutMs: PATIENCE_MS }));
    const failed = await outcome();
    assert.equal(failed.state, 'deadLetter');
    assert.match(failed.reason ?? '', new RegExp(bad.added.msgId));

    stage.application.setup.flags.add(needs);
    await twin.operate((queue) => queue.retry(bad.added));
    await stage.operate((queue) => queue.retry(sum.added));
    await stage.untilRun('finished', sum);
    const { state, result } = await outcome();
    assert.deepEqual({ state, result }, { state: 'finished', result: 31 });
    const lastPartMs = Math.max(...runsOf(parts).map(({ endedMs }) => endedMs));
    assert.ok(
      sum.runs.every(({ beganMs }) => beganMs > lastPartMs),
      `${describeJob(sum)} was early`,
    );
  },
  async handle(job, { flags }) {
    const { amount, needs } = job.data;
    if (amount === undefined)
      return (await job.earlier<number>()).reduce((sum, { result = Number.NaN }) => sum + result, 0);
    if (needs !== undefined && !flags.has(needs)) throw new NonRetryableError('the source is missing');
    // Each part fails once, and then returns the progress of that attempt.
    const progress = await job.lastProgress<number>();
    if (progress !== undefined && progress !== null) return progress;
    await job.setProgress(amount);
    throw new Error('try again');
  },
};
