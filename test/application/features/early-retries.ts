import assert from 'node:assert/strict';
import type { ListedJob } from '../../../src/index.ts';
import type { Feature } from '../feature.ts';
import type { Stage } from '../stage.ts';
import { HOUR_MS } from '../times.ts';

interface Call {
  readonly service: string;
}

/** @returns what the operator does when the service is back */
async function failJobs(stage: Stage<Call>): Promise<() => Promise<void>> {
  const service = stage.unique();
  const error = `${service} is down`;
  const jobs = await stage.addMany(4, { service }, (at) => ({ orderingKey: `${service}-${at}` }));
  await stage.untilRun('failed', ...jobs);

  return async () => {
    for (const job of jobs) assert.match((await stage.untilState(job, 'retrying')).reason ?? '', new RegExp(error));

    const listed = await stage.operate(async (queue) => {
      const all: ListedJob[] = [];
      for await (const job of queue.listAll({ state: 'retrying', error, limit: 3 })) all.push(job);
      return all;
    });
    assert.equal(listed.length, jobs.length);
    assert.deepEqual(new Set(listed.map(({ msgId }) => msgId)), new Set(jobs.map(({ msgId }) => msgId)));

    stage.application.setup.flags.add(service);
    await stage.operate((queue) => queue.runRetries({ error }));
    await stage.untilRun('finished', ...jobs);
  };
}

export const earlyRetries: Feature<Call> = {
  name: 'early-retry',
  promise: 'an operator finds waiting retries by their error, and runs them now',
  // In a batch, the delay would apply to the jobs of other features, too.
  queues: ['mails', 'hooks', 'tracking'],
  round: (stage) => failJobs(stage).then((mend) => mend()),
  beforeDays: failJobs,
  handle({ data }, { context, flags }) {
    if (flags.has(data.service)) return;
    context.retryDelayMs = HOUR_MS;
    throw new Error(`${data.service} is down`);
  },
};
