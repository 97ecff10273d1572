import assert from 'node:assert/strict';
import { countOf, describeJob } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';

export const retries: Feature<{ readonly failures: number }> = {
  name: 'retry',
  promise: 'a failed job comes again, with its next attempt',
  queues: SHARED,
  async round(stage) {
    const jobs = await stage.addMany(3, (at) => ({ failures: at + 1 }));
    await stage.untilRun('finished', ...jobs);
    for (const [at, job] of jobs.entries()) assert.equal(countOf(job, 'failed'), at + 1, describeJob(job));
  },
  handle({ data, attempts }) {
    if (attempts < data.failures) throw new Error('status 503');
  },
};
