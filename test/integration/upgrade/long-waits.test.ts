import { expect, test } from 'vitest';
import { type JobHandler, LedgerClient, type LedgerError } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';
import { EIGHTH_RELEASE, TODAYS_PROGRAM, unpackBuild } from './builds.ts';
import { UpgradeGroup } from './upgrade-group.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

const WAITS: Record<string, JobHandler> = {
  giveBack: (job) => job.giveBack(DAY_MS),
  backOffKey: (job) => job.backOff(DAY_MS, { only: 'key' }),
  backOff: (job) => job.backOff(DAY_MS),
  retryDelayMs: (_, context) => {
    context.retryDelayMs = DAY_MS;
    throw 'status 429';
  },
};

test('brokers of 0.7.0 refuse a long wait, and keep the order through an outage', { timeout: 300_000 }, async () => {
  await using group = await UpgradeGroup.make();
  await group.start(unpackBuild(EIGHTH_RELEASE, group.dir).program);
  await group.untilLevel(EIGHTH_RELEASE.level);
  await using client = new LedgerClient({ endpoints: group.endpoints, logger: false });

  /** @returns the errors of one attempt, and the hours until the next one */
  const attempt = async (topic: string, handler: JobHandler) => {
    await client.admin().createTopic(topic, { queues: 1 });
    const jobs = client.jobs(topic);
    const added = await jobs.add('x', { orderingKey: 'k' });
    const errors: string[] = [];
    const onError = (error: unknown) => error === 'status 429' || errors.push((error as LedgerError).message);
    const ran = Promise.withResolvers<void>();
    const run: JobHandler = async (...given) => {
      try {
        await handler(...given);
      } finally {
        ran.resolve();
      }
    };

    const worker = await jobs.work(run, { onError, retryBackoffBaseMs: HOUR_MS, retryJitter: false });
    await ran.promise;
    await until('the job waits', async () => (await jobs.state(added))?.state !== 'inProgress');
    await worker.close();
    const { dueAtMs = Date.now() } = (await jobs.state(added)) ?? {};
    return { errors, hours: Math.round((dueAtMs - Date.now()) / HOUR_MS) };
  };

  for (const [name, handler] of Object.entries(WAITS)) {
    expect(await attempt(`old-${name}`, handler), name).toEqual({
      errors: [expect.stringMatching(/^FEATURE_LEVEL: .* not 86400000: upgrade its brokers/)],
      hours: name === 'retryDelayMs' ? 12 : 1,
    });
  }

  await client.admin().createTopic('steps', { queues: 1 });
  const steps = client.jobs('steps');
  const done: string[] = [];
  await steps.addMany(['paid', 'shipped'].map((body) => ({ body, orderingKey: 'o-1' })));
  const handler: JobHandler = (job, { attempt }) => {
    if (job.text() === 'paid' && attempt <= 20) throw new Error('status 503');
    done.push(job.text());
  };
  await steps.work(handler, { ordered: 'key', retryBackoffCapMs: 1, onError: () => {} });
  await until('the key is done', () => done.includes('shipped'));
  expect(done).toEqual(['paid', 'shipped']);

  // Followers of 0.7.0 apply any wait, so only the leader's release counts.
  await group.replace(3, TODAYS_PROGRAM);
  await group.lead(3);
  for (const [name, handler] of Object.entries(WAITS))
    expect(await attempt(`new-${name}`, handler), name).toEqual({ errors: [], hours: name === 'backOff' ? 0 : 24 });
});
