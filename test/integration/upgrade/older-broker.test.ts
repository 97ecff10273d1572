import { expect, test } from 'vitest';
import { GroupPort } from '../../../src/client/admin/group-port.ts';
import { JobLists } from '../../../src/client/admin/job-lists.ts';
import { removeListed } from '../../../src/client/admin/job-removal.ts';
import { LedgerClient } from '../../../src/index.ts';
import { cli } from '../../unit/cli/run.ts';
import { drain, texts } from '../e2e/test-cluster.ts';
import { buildsForTests, EIGHTH_RELEASE, raiseWith, TODAYS_PROGRAM } from './builds.ts';
import { OneReplica } from './one-replica.ts';
import { TwoGroups } from './two-groups.ts';

const QUEUE = { topic: 'clicks', brokerName: 'a', queueId: 0 };
const TIMEOUT_MS = 10_000;

const [last] = buildsForTests(EIGHTH_RELEASE);

test('close() waits for a one-way message that waits for the check of the level at 0.7.0', async () => {
  await using replica = await OneReplica.make();
  await replica.start(last.program);
  await using reader = new LedgerClient({ endpoints: replica.endpoint });
  await reader.admin().createTopic(QUEUE.topic, { queues: 1 });

  const sender = new LedgerClient({ endpoints: replica.endpoint });
  sender.producer().sendOneWay({ topic: QUEUE.topic, body: 'only' });
  await sender.close();
  await expect.poll(async () => texts(await drain(reader, QUEUE)), { timeout: 10_000 }).toEqual(['only']);
});

test('0.7.0 removes no job of a list, and the error names the remedy', async () => {
  await using replica = await OneReplica.make();
  await replica.start(last.program);
  await using client = new LedgerClient({ endpoints: replica.endpoint });
  const queue = client.jobs('mails');
  await queue.create();
  await queue.add('stays');

  const port = new GroupPort(queue.core);
  const { jobs } = await new JobLists(port.within(TIMEOUT_MS)).page('mails', 'mails', { state: 'waiting' });
  const error = { code: 'FEATURE_LEVEL', detail: expect.stringMatching(/upgrade its brokers.*group remove-jobs/) };
  expect(
    await removeListed(port.within(TIMEOUT_MS), { group: 'mails', topic: 'mails', state: 'waiting', jobs }),
  ).toEqual({
    removed: 0,
    failed: [{ brokerName: 'a', error: expect.objectContaining(error) }],
  });
  expect(await queue.counts()).toMatchObject({ waiting: 1 });
});

test('cluster upgrade raises no broker group while another one runs 0.7.0, unless it is named', async () => {
  await using groups = await TwoGroups.make({ LEDGERMQ_FEATURE_LEVEL_AUTO_RAISE: 'off' });
  await Promise.all([groups.start(TODAYS_PROGRAM, [groups.a]), groups.start(last.program, [groups.b])]);
  raiseWith(last, [groups.b.endpoint], EIGHTH_RELEASE.level);
  await groups.untilAcquainted();
  const upgrade = (...args: string[]) => cli(['cluster', 'upgrade', ...args, '--endpoint', groups.a.endpoint]);

  expect(await upgrade()).toMatchObject({ exit: 1, stderr: expect.stringMatching(/replica 1 of group b.*--group/) });
  expect(await groups.a.status()).toMatchObject({ featureLevel: EIGHTH_RELEASE.level });

  expect(await upgrade('--group', 'b')).toMatchObject({ exit: 0, stdout: 'group b is at feature level 13\n' });
  expect(await upgrade('--group', 'a')).toMatchObject({ exit: 0, stdout: 'group a is at feature level 14\n' });
});

test('commands get past a quota of no connections, at 0.7.0 and after the upgrade', async () => {
  await using replica = await OneReplica.make();
  const quota = (...args: string[]) => cli(['quota', ...args, '--endpoint', replica.endpoint]);
  await replica.start(last.program);
  expect(await quota('set', '--client', '*', '--connections', '0')).toMatchObject({ exit: 0 });
  expect(await quota('list')).toMatchObject({ exit: 0 });

  await replica.stop();
  await replica.start(TODAYS_PROGRAM);
  expect(await quota('list')).toMatchObject({ exit: 0 });
});
