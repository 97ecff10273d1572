import assert from 'node:assert/strict';
import { describeJob } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';

export const retries: Feature<{ readonly failures: number }> = {
  name: 'retry',
  promise: 'a failed job comes again, with its next attempt',
  queues: SHARED,
  async round(stage) {
    const jobs = await stage.addMany(6, (at) => ({ failures: 1 + (at % 3) }));
    await stage.untilRun('finished', ...jobs);
    for (const job of jobs) {
      const attempts = job.runs.filter(({ outcome }) => outcome !== 'returned').map(({ attempt }) => attempt);
      assert.ok(
        attempts.every((attempt, at) => attempt > (attempts[at - 1] ?? 0)),
        describeJob(job),
      );
    }
  },
  handle({ data, attempts }) {
    if (attempts < data.failures) throw new Error('status 503');
  },
};
