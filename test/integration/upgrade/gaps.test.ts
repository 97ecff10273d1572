import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { decodeMessages, TestClient } from '../../tools/support/gateway/test-client.ts';
import { markRead } from '../../tools/support/mark-read.ts';
import { JOB_COUNT, leaveOldJobs, OLD_JOBS, OLD_QUEUE, OLD_TOPIC, pullAll } from '../../tools/support/old-jobs.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';
import { until } from '../e2e/test-cluster.ts';
import { clientOf, NINTH_RELEASE, unpackBuild } from './builds.ts';

let broker: OneBroker;
let today: LedgerClient;

beforeAll(async () => {
  broker = await OneBroker.start(() => ({ brokerName: 'a' }), undefined, { retentionHours: 1 / 3_600 });
  today = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  await leaveOldJobs(today);
  await today.admin().createTopic('filler', { queues: 1 });
  await markRead(today, 'filler');
  const producer = today.producer({ compressType: 'none' });
  for (let mebibytes = 0; mebibytes < 17; mebibytes++)
    await producer.send({ topic: 'filler', body: new Uint8Array(2 ** 20) });
  await until('the first segment is deleted', () => broker.server.stateMachine?.startPosition() !== 0, 90_000);
}, 120_000);

afterAll(async () => {
  await today.close();
  await broker[Symbol.asyncDispose]();
});

test('the client of 0.8.0 pulls, consumes and pops across gaps', async () => {
  const Client = clientOf(unpackBuild(NINTH_RELEASE, broker.directory));
  await using client = new Client({ endpoints: broker.endpoint });
  expect(await pullAll(client)).toEqual(OLD_JOBS);

  const streamed: number[] = [];
  const popped: number[] = [];
  const stream = { group: 'stream', topics: [OLD_TOPIC], consumeFromWhere: 'first', ordered: true } as const;
  const workers = { group: 'workers', topic: OLD_TOPIC, consumeFromWhere: 'first' } as const;
  await client.consumer({ ...stream, handler: (message) => void streamed.push(Number(message.text())) }).start();
  await client.popConsumer({ ...workers, handler: ({ message }) => void popped.push(Number(message.text())) }).start();
  await until('both groups have the jobs', () => Math.min(streamed.length, popped.length) >= OLD_JOBS.length);
  for (const { group } of [stream, workers])
    await until(`${group} has no lag`, async () => (await today.admin().lag(group)) === 0);
  expect([streamed, popped.sort((a, b) => a - b)]).toEqual([OLD_JOBS, OLD_JOBS]);
});

test('the figures of a reset leave out gaps', async () => {
  const reset = async (to: 'first' | 'last') => (await today.admin().resetOffsets('moved', OLD_TOPIC, to)).queues;
  await reset('last');
  expect([await reset('first'), await reset('last')]).toMatchObject([
    [{ repeats: OLD_JOBS.length }],
    [{ skips: OLD_JOBS.length }],
  ]);
});

test('a topic that is revived from a data directory has no finished jobs, and its groups repeat none', async () => {
  await today.admin().resetOffset('halfway', OLD_QUEUE, OLD_JOBS[2] as number);
  // A later write records that the reset is committed.
  await today.producer().send({ topic: 'filler', body: 'later' });
  const copy = join(broker.directory, 'copy');
  cpSync(join(broker.directory, 'data'), copy, {
    recursive: true,
    filter: (path) => !/lock/i.test(path.slice(broker.directory.length)),
  });

  const flags = [
    '--from',
    copy,
    '--into',
    'back',
    '--create',
    '--groups',
    '--progress-file',
    join(broker.directory, 'progress'),
  ];
  const ran = await cli(['archive', 'replay', OLD_TOPIC, ...flags, '--json', '--endpoint', broker.endpoint]);
  expect(ran.exit, ran.stderr).toBe(0);
  expect(JSON.parse(ran.stdout)).toMatchObject({ messages: OLD_JOBS.length });
  expect(await today.pullConsumer().committed('halfway', { ...OLD_QUEUE, topic: 'back' })).toBe(2);
});

test.each([1, 32])('a classic client pulls across gaps, %i messages at a time', async (maxMsgNums) => {
  await using client = new TestClient(broker.port + 3);
  const pull = { consumerGroup: 'classic', topic: OLD_TOPIC, queueId: 0, maxMsgNums, sysFlag: 4, subscription: '*' };
  const found: number[][] = [];
  for (let queueOffset = 0; queueOffset < JOB_COUNT;) {
    const { body, fields } = await client.ask('pullMessage', { ...pull, queueOffset });
    found.push(...decodeMessages(body).map((message) => [Number(message.queueOffset), Number(message.body)]));
    expect(Number(fields['nextBeginOffset'])).toBeGreaterThan(queueOffset);
    queueOffset = Number(fields['nextBeginOffset']);
  }
  expect(found).toEqual(OLD_JOBS.map((offset) => [offset, offset]));
});
