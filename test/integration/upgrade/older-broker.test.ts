import { expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { cli } from '../../unit/cli/run.ts';
import { drain, texts } from '../e2e/test-cluster.ts';
import { buildsForTests, EIGHTH_RELEASE, TODAYS_PROGRAM } from './builds.ts';
import { OneReplica } from './one-replica.ts';

const QUEUE = { topic: 'clicks', brokerName: 'a', queueId: 0 };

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
