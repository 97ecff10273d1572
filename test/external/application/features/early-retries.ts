import assert from 'node:assert/strict';
import type { ListedJob } from '../../../../src/index.ts';
import type { Feature } from '../feature.ts';

const HOUR_MS = 3_600_000;

export const earlyRetries: Feature<{ readonly service: string }> = {
  name: 'early-retry',
  promise: 'an operator finds waiting retries by their error, and runs them now',
  // In a batch, the delay would apply to the jobs of other features, too.
  queues: ['mails', 'hooks', 'tracking'],
  async round(stage) {
    const service = stage.unique();
    const error = `${service} is down`;
    const jobs = await stage.addMany(4, { service }, (at) => ({ orderingKey: `${service}-${at}` }));
    await stage.untilRun('failed', ...jobs);
    for (const job of jobs) assert.match((await stage.untilState(job, 'retrying')).reason ?? '', new RegExp(error));

    const listed: ListedJob[] = [];
    let cursor: string | null | undefined;
    while (cursor !== null) {
      const page = await stage.operate((queue) => queue.list({ state: 'retrying', error, ...(cursor && { cursor }) }));
      listed.push(...page.jobs);
      cursor = page.next;
    }
    assert.equal(listed.length, jobs.length);
    assert.deepEqual(new Set(listed.map(({ msgId }) => msgId)), new Set(jobs.map(({ msgId }) => msgId)));

    stage.application.setup.setFlag(service);
    await stage.operate((queue) => queue.runRetries({ error }));
    await stage.untilRun('finished', ...jobs);
  },
  handle({ data }, { context, setup }) {
    if (setup.hasFlag(data.service)) return;
    context.retryDelayMs = HOUR_MS;
    throw new Error(`${data.service} is down`);
  },
};
