import assert from 'node:assert/strict';
import { describeJob, type Job } from '../account.ts';
import type { Feature } from '../feature.ts';
import { HOUR_MS } from '../times.ts';

export const oldJobs: Feature<{ readonly service?: string }> = {
  name: 'old-job',
  promise: 'a job that waits for its retry for days is kept, and the finished jobs behind it are deleted',
  // In these, a failed job holds up neither its key nor its batch.
  queues: ['mails', 'hooks'],
  async beforeDays(stage) {
    const service = stage.unique();
    // One key puts all jobs into one queue.
    const options = { orderingKey: service };
    const waiting: Job[] = [];
    const finished: Job[] = [];
    for (let pair = 0; pair < 3; pair++) {
      waiting.push(await stage.add({ service }, options));
      finished.push(await stage.add({}, options));
    }
    await stage.untilRun('failed', ...waiting);
    await stage.untilRun('finished', ...finished);

    return async () => {
      for (const job of waiting) await stage.untilState(job, 'retrying');
      for (const job of finished)
        assert.equal(
          await stage.operate((queue) => queue.state(job.msgId as string)),
          null,
          `${describeJob(job)} is still stored`,
        );

      stage.application.setup.flags.add(service);
      await stage.operate((queue) => queue.runRetries({ error: `${service} is down` }));
      await stage.untilRun('finished', ...waiting);
    };
  },
  handle({ data: { service } }, { context, flags }) {
    if (service === undefined || flags.has(service)) return;
    context.retryDelayMs = 12 * HOUR_MS;
    throw new Error(`${service} is down`);
  },
};
