import assert from 'node:assert/strict';
import { NonRetryableError } from '../../../src/index.ts';
import type { Feature } from '../feature.ts';
import type { SentJob } from '../stage.ts';

/** Nested reasons would have lost the error by the last one. */
const STEPS = 6;

export const chains: Feature<{ readonly service: string }> = {
  name: 'chain',
  promise: 'steps that keep only their state may return anything, and one retry by the first error mends a whole chain',
  queues: ['reports'],
  pauseMs: 60_000,
  async round(stage) {
    const service = stage.unique();
    const error = new RegExp(`${service} is down`);
    const steps: SentJob[] = [];
    while (steps.length < STEPS)
      steps.push(
        await stage.add({ service }, { keepResult: 'state', after: steps.slice(-1).map(({ added }) => added) }),
      );
    const { added: last } = steps.at(-1) as SentJob;
    await assert.rejects(stage.resultOf(last), { code: 'JOB_FAILED', state: 'deadLetter', reason: error });

    stage.application.setup.flags.add(service);
    await stage.operate((queue) => queue.retryAll({ filter: ({ reason }) => error.test(reason ?? '') }));
    assert.equal(await stage.resultOf(last), undefined);
    await stage.untilRun('finished', ...steps);
  },
  handle({ data: { service } }, { flags }) {
    if (!flags.has(service)) throw new NonRetryableError(`${service} is down`);
    return { rowId: 7n };
  },
};
