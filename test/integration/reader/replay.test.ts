import { existsSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { openArchive } from '../../../src/cli/input/archive-flags.ts';
import type { MessageLine } from '../../../src/cli/messages/message-line.ts';
import { NodeDisk } from '../../../src/io/node/disk.ts';
import { DirectorySource } from '../../../src/reader/directory-source.ts';
import type { Ran } from '../../tools/support/cli/run.ts';
import { archiveOf } from '../../tools/support/reader/archive-of.ts';
import { dense } from '../e2e/test-cluster.ts';
import { SecureBroker } from './secure-broker.ts';

const SLOW = { timeout: 120_000 };
const HOUR_MS = 3_600_000;
const queue = (topic: string, queueId: number) => ({ topic, brokerName: 'a', queueId });
const portable = ({ topic: _, storeTimeMs: __, ...line }: MessageLine): object => line;

let broker: SecureBroker;
let archive: string;
/** What the topic `orders` had when it was deleted. Another one has its name now. */
let orders: MessageLine[];
let incarnation: string;
let later: { readonly msgId: string; readonly dueMs: number };
let half: string;

async function archiveNow(history?: string): Promise<void> {
  const store = await openArchive(archive, { archiveKeyFile: broker.path('key') }, {});
  await archiveOf(await DirectorySource.open(new NodeDisk(), broker.path('data')), store, history);
  store.close();
}

beforeAll(async () => {
  broker = await SecureBroker.start();
  archive = broker.path('archive');
  await new NodeDisk().mkdir(archive);
  writeFileSync(broker.path('key'), 'k'.repeat(32));
  const [admin, producer, topic] = [broker.client.admin(), broker.client.producer({ compressType: 'none' }), 'orders'];
  await admin.createTopic(topic, { queues: 2, messageType: 'fifo' });
  await admin.createTopic('other', { queues: 1 });
  const send = (from: number): Promise<unknown> =>
    Promise.all(
      dense(60, from).map((n) =>
        producer.send({ topic, queue: queue(topic, n % 2), body: `${n}`.padEnd(30_000), tag: n < 100 ? 'old' : 'new' }),
      ),
    );
  await send(0);
  const dueMs = Date.now() + HOUR_MS;
  const [kept, cancelled] = await Promise.all(
    ['later', 'cancelled'].map((body) => producer.send({ topic, body, deliverAt: dueMs })),
  );
  later = { msgId: kept?.msgId ?? '', dueMs };
  await admin.cancelDelayed(cancelled?.msgId ?? '', topic);
  await producer.send({ topic, body: 'by level', delayTimeLevel: 18 });
  // The topic gets nothing in the second segment.
  for (let n = 0; n < 9; n++) await producer.send({ topic: 'other', body: new Uint8Array(4_000_000) });
  await send(60);
  await admin.resetOffset('billing', queue(topic, 0), 45);
  await admin.resetOffset('billing', queue(topic, 1), 60);
  const tills = broker.client.transactionProducer({ group: 'tills', checkLocalTransaction: async () => 'unknown' });
  half = (await tills.begin({ topic, body: 'half' })).msgId;
  orders = await broker.exported(topic);
  incarnation = String((await admin.topics([topic]))[0]?.topicId);
  await admin.deleteTopic(topic);
  await admin.createTopic(topic, { queues: 1 });
  await broker.client.producer().send({ topic, queue: queue(topic, 0), body: 'of the second topic' });
  await archiveNow();
}, SLOW.timeout);
afterAll(() => broker.stop());

const from = (): string[] => ['--from', archive, '--archive-key-file', broker.path('key')];
const replay = (...args: string[]): Promise<Ran> =>
  broker.cli('archive', 'replay', 'orders', ...from(), '--progress-file', broker.path('progress'), ...args);
const committed = (topic: string): Promise<(number | null)[]> =>
  Promise.all([0, 1].map((queueId) => broker.client.pullConsumer().committed('billing', queue(topic, queueId))));

test(
  'a name that several topics had needs a choice, and a topic with messages is not created again',
  SLOW,
  async () => {
    expect(await replay('--into', 'other')).toMatchObject({
      exit: 2,
      stderr: expect.stringMatching(`--incarnation ${incarnation} .*deleted`),
    });
    expect(await replay('--create', '--incarnation', incarnation)).toMatchObject({
      exit: 1,
      stderr: expect.stringContaining('exists and has messages'),
    });
    const untilMs = Math.max(...orders.map(({ storeTimeMs }) => storeTimeMs));
    expect(
      (await broker.exported('orders', ...from(), '--until', String(untilMs))).toSorted(
        (a, b) => a.queueId - b.queueId,
      ),
    ).toEqual(orders);
  },
);

test('a deleted topic comes back with its definition, messages, groups and delayed messages', SLOW, async () => {
  const ran = await replay(
    '--into',
    'back',
    '--incarnation',
    incarnation,
    '--create',
    '--groups',
    '--waiting',
    '--json',
  );
  expect(JSON.parse(ran.stdout)).toMatchObject({ messages: 120, waiting: 2, groups: ['billing'] });
  expect(ran.stderr).toContain(`1 open transaction is not replayed:\n  ${half} of tills`);
  const admin = broker.client.admin();
  expect(await admin.topics(['back'])).toMatchObject([{ messageType: 'fifo', perm: 6, queues: [{}, {}] }]);
  expect((await broker.exported('back')).map(portable)).toEqual(orders.map(portable));
  expect(await committed('back')).toEqual([45, 60]);
  const found = JSON.parse((await broker.cli('message', 'get', later.msgId, '--json')).stdout);
  expect(found).toMatchObject({ topic: 'back', pendingUntilMs: later.dueMs });
});

test('a finished replay is refused, unless it selects other messages or has --again', SLOW, async () => {
  await broker.client.admin().createTopic('twice', { queues: 2 });
  const args = ['--into', 'twice', '--incarnation', incarnation, '--filter'];
  expect((await replay(...args, 'new')).exit).toBe(0);
  expect(await replay(...args, 'new')).toMatchObject({ exit: 1, stderr: expect.stringContaining('add --again') });
  expect(await broker.exported('twice')).toHaveLength(20);

  await replay(...args, 'new', '--again');
  await replay(...args, 'old');
  expect(await broker.exported('twice')).toHaveLength(140);
});

test('with a filter, a group gets all messages that it had not consumed', SLOW, async () => {
  expect(
    (await replay('--into', 'some', '--incarnation', incarnation, '--create', '--groups', '--filter', 'new')).exit,
  ).toBe(0);
  expect(await broker.exported('some')).toHaveLength(20);
  expect(await committed('some')).toEqual([0, 10]);
});

test(
  'a replay skips segments without the topic, stops at a missing chunk, and continues without duplicates',
  SLOW,
  async () => {
    const folder = join(archive, 'shop/a/20270101-000000-00001');
    const chunkIn = (segment: number, at: number): string => {
      const path = join(folder, String(segment * 2 ** 24).padStart(16, '0'));
      return join(
        path,
        readdirSync(path)
          .filter((name) => name !== 'state')
          .sort()
          .at(at) as string,
      );
    };
    const hidden = [chunkIn(1, 0), chunkIn(2, 0)] as const;
    renameSync(hidden[0], broker.path('hidden-0'));
    const args = ['--into', 'resumed', '--incarnation', incarnation, '--create', '--groups'];
    // A first run that may not send leaves its choices in the progress file.
    await broker.client
      .admin()
      .users()
      .create('maker', {
        password: 'top secret',
        permissions: [{ resource: 'Topic:*', actions: ['Create', 'Update', 'Get'] }],
      });
    await broker.login('maker', 'maker', broker.path('password'));
    expect(await replay(...args, '--context', 'maker')).toMatchObject({
      exit: 1,
      stderr: expect.stringContaining('resumed cannot be read yet'),
    });
    renameSync(hidden[1], broker.path('hidden-1'));
    expect(await replay(...args)).toMatchObject({
      exit: 1,
      stderr: expect.stringMatching(/^[1-9]\d* messages are replayed[\s\S]*damaged or missing/m),
    });
    renameSync(broker.path('hidden-1'), hidden[1]);
    expect(await replay(...args)).toMatchObject({ exit: 0, stdout: expect.stringContaining('replayed 120 messages') });
    expect((await broker.exported('resumed')).map(portable)).toEqual(orders.map(portable));
    expect([await committed('resumed'), existsSync(broker.path('progress'))]).toEqual([[45, 60], false]);
    expect((await broker.cli('log', 'inspect', ...from().slice(1))).exit).toBe(1);
    renameSync(broker.path('hidden-0'), hidden[0]);
    expect(await broker.cli('log', 'inspect', ...from().slice(1))).toMatchObject({
      exit: 0,
      stdout: expect.stringContaining('2 snapshots agree'),
    });
  },
);

test('a wrong key is named, and one of several histories must be chosen', SLOW, async () => {
  expect((await broker.cli('log', 'inspect', archive)).stderr).toContain('is encrypted with another key');
  await archiveNow('20270102-000000-00001');
  const exporting = ['message', 'export', 'some', ...from()];
  expect(await broker.cli(...exporting)).toMatchObject({
    exit: 2,
    stderr: expect.stringContaining('choose one with --history'),
  });
  expect(await broker.exported('some', ...from(), '--history', '20270102-000000-00001')).toHaveLength(20);
});
