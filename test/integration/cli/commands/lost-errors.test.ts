import { expect, onTestFinished, test } from 'vitest';
import { LedgerClient } from '../../../../src/index.ts';
import { REASON_NOT_RETAINED } from '../../../../src/protocol/operations/jobs.ts';
import { cli } from '../../../tools/support/cli/run.ts';
import { TestCluster } from '../../e2e/test-cluster.ts';

const HOUR_MS = 3_600_000;
const PASSED_OVER = `passed over 1 retry whose error retention has deleted.*"${REASON_NOT_RETAINED}"`;

test('calls and commands that filter by error report the retries whose error is deleted', async () => {
  const cluster = await TestCluster.start({}, { groups: 1, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const { endpoints } = cluster.local;
  const warnings: string[] = [];
  await using client = new LedgerClient({ endpoints, logger: { warn: (text) => void warnings.push(text) } });
  const group = (...args: string[]) => cli(['group', ...args], { LEDGERMQ_ENDPOINT: endpoints.join() });
  await client.admin().createTopic('mails');
  const mails = client.jobs('mails');
  // This error reads like a deleted one, so the test need not wait for retention.
  await mails.addMany([{ body: REASON_NOT_RETAINED }, { body: 'status 503' }]);
  const retries = { retryBackoffBaseMs: HOUR_MS, retryBackoffCapMs: HOUR_MS, retryJitter: false, onError: () => {} };
  const worker = await mails.work((job) => Promise.reject(job.text()), retries);
  await expect.poll(() => mails.counts(), { timeout: 30_000 }).toMatchObject({ retrying: 2 });
  await worker.close();

  for (const command of [['jobs', '--state', 'retrying'], ['retry'], ['remove-jobs']])
    expect(await group(...command, 'mails', '--error', '404')).toMatchObject({
      exit: 0,
      stderr: expect.stringMatching(PASSED_OVER),
    });
  expect((await mails.list({ state: 'retrying', error: '503' })).jobs).toHaveLength(1);
  expect(await mails.runRetries({ error: '503' })).toEqual({ started: 1, failed: [] });
  expect(await mails.removeAll({ error: '404' })).toEqual({ removed: 0, running: 0, failed: [] });
  const calls = ['listJobs', 'runRetries', 'removeJobs'];
  expect(warnings.splice(0)).toEqual(calls.map((call) => expect.stringMatching(`${call}.*${PASSED_OVER}`)));

  const remedy = await group('retry', 'mails', '--error', REASON_NOT_RETAINED);
  expect(remedy).toMatchObject({ stdout: expect.stringContaining('1 retry'), stderr: '' });
});
