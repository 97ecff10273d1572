import assert from 'node:assert/strict';
import { countOf, describeJob, type Job } from '../account.ts';
import type { Feature } from '../feature.ts';
import { CLOCKS_MS, HOUR_MS } from '../times.ts';

interface Call {
  readonly service: string;
  /** After each of its first failures. The failure behind those waits for the operator. */
  readonly delaysMs: readonly number[];
}

const JOBS = 18;
/** Neighbours differ in attempts and in time, and some are due together. */
const delaysOf = (at: number): number[] => [1_000 + 1_500 * (at % 2), 500 * (at % 5)].slice(0, at % 3);

function assertWaited(job: Job, delaysMs: readonly number[]): void {
  const runs = job.runs.filter(({ outcome }) => outcome !== 'returned');
  assert.equal(countOf(job, 'failed'), delaysMs.length + 1, describeJob(job));
  for (const [at, delayMs] of delaysMs.entries()) {
    const waitedMs = (runs[at + 1]?.beganMs as number) - (runs[at]?.endedMs as number);
    assert.ok(waitedMs >= delayMs - CLOCKS_MS, `${describeJob(job)} did not wait for ${delayMs} ms`);
  }
}

export const outages: Feature<Call> = {
  name: 'outage',
  promise: 'jobs that fail together and come again together keep their own attempts, delays and errors',
  // In a batch, the delay would apply to the jobs of other features, too.
  queues: ['mails', 'hooks', 'tracking'],
  async round(stage) {
    const service = stage.unique();
    const hasKeys = stage.queue.priorities === undefined;
    const jobs = await stage.addMany(
      JOBS,
      (at) => ({ service, delaysMs: delaysOf(at) }),
      (at) => (hasKeys ? { orderingKey: `${service}-${at}` } : { priority: at % 2 }),
    );

    for (const [at, job] of jobs.entries()) {
      const attempts = delaysOf(at).length + 1;
      await stage.application.until(
        () => `${attempts} failures of ${describeJob(job)}`,
        () => countOf(job, 'failed') >= attempts,
      );
      const state = await stage.untilState(job, 'retrying');
      assert.deepEqual([state.attempts, state.reason], [attempts, `Error: ${service} is down for ${job.id}`]);
      const waitMs = (state.dueAtMs as number) - stage.application.setup.clock.wallMs();
      assert.ok(waitMs > HOUR_MS / 2, `${describeJob(job)} is due in ${waitMs} ms`);
    }

    await stage.operate((queue) => queue.runRetries({ error: `${service} is down` }));
    await stage.untilRun('finished', ...jobs);
    for (const [at, job] of jobs.entries()) assertWaited(job, delaysOf(at));
  },
  handle({ data: { id, service, delaysMs }, attempts }, { context }) {
    if (attempts > delaysMs.length) return;
    context.retryDelayMs = delaysMs[attempts] ?? HOUR_MS;
    throw new Error(attempts < delaysMs.length ? 'status 503' : `${service} is down for ${id}`);
  },
};
