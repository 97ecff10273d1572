import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { AdminSession } from '../../../src/cli/connection/admin-session.ts';
import { ImportInput } from '../../../src/cli/messages/import-input.ts';
import { ImportRecord } from '../../../src/cli/messages/import-record.ts';
import { type Imported, importMessages, planImport } from '../../../src/cli/messages/importer.ts';
import type { Progress } from '../../../src/cli/output/output.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { dense, TestCluster } from '../e2e/test-cluster.ts';

const SLOW = { timeout: 180_000 };
const DAY_MS = 86_400_000;
let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start({}, { groups: 3, replicas: 1 });
}, SLOW.timeout);
afterAll(() => cluster.stop());

const linesOf = (count: number, length = 0): string =>
  dense(count)
    .map((n) => `{"body":"${String(n).padEnd(length)}"}\n`)
    .join('');
const piped = (topic: string, lines: string, ...flags: string[]): Promise<Ran> =>
  cli(['message', 'import', topic, '-', ...flags], { LEDGERMQ_ENDPOINT: cluster.local.endpoints.join() }, lines);

async function stored(topic: string): Promise<number> {
  await using client = cluster.client();
  const queues = (await client.admin().topics([topic])).flatMap((each) => each.queues);
  return queues.reduce((sum, { maxOffset }) => sum + maxOffset, 0);
}

/** Runs an import as the command does, and ends it after its first round. @param agoMs age of its start */
async function interrupted(topic: string, lines: string, agoMs = 0): Promise<Imported> {
  using session = await AdminSession.connect({ endpoints: cluster.local.endpoints });
  const planned = await planImport(session, topic, false);
  const plan = { ...planned.plan, startedMs: planned.plan.startedMs - agoMs };
  const input = new ImportInput('lines', () => [lines], plan);
  const { hash } = await input.check({ tick: () => {} } as unknown as Progress);
  const beginning = await new ImportRecord(session, [topic, false, hash]).begin({ ...planned, plan }, null, false);
  if (!('from' in beginning)) throw new Error('the import has finished before');

  const { promise, resolve } = Promise.withResolvers<Imported>();
  const stop = async (progress: Imported): Promise<void> => {
    resolve(progress);
    throw new Error('interrupted');
  };
  await expect(importMessages(session, beginning.from, input.messages(), stop)).rejects.toThrow('interrupted');
  return promise;
}

test(
  'a finished import stores nothing, also from a pipe and into more queues, unless it has --again',
  SLOW,
  async () => {
    const directory = mkdtempSync(join(tmpdir(), 'ledgermq-import-'));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const file = join(directory, 'orders.jsonl');
    const lines = linesOf(100_000);
    writeFileSync(file, lines);
    await cluster.json('topic', 'create', 'orders', '--queues', '2');

    expect(await cluster.json('message', 'import', 'orders', file)).toMatchObject({ messages: 100_000 });
    expect(await cluster.json('message', 'import', 'orders', file)).toMatchObject({ messages: 0 });
    await cluster.json('topic', 'update', 'orders', '--queues', '3');
    expect(await piped('orders', lines.replaceAll('\n', '\r\n'))).toMatchObject({
      exit: 0,
      stderr: expect.stringMatching(/nothing was sent.*add --again/),
    });
    expect(await stored('orders')).toBe(100_000);

    await piped('orders', lines, '--again');
    expect(await stored('orders')).toBe(200_000);
  },
);

test('a topic that is created again takes the same lines', SLOW, async () => {
  for (const _ of dense(2)) {
    await cluster.json('topic', 'create', 'reborn', '--queues', '1');
    await piped('reborn', linesOf(5));
    expect(await stored('reborn')).toBe(5);
    await cluster.json('topic', 'delete', 'reborn');
  }
});

test('an interrupted import continues without its progress file', SLOW, async () => {
  await cluster.json('topic', 'create', 'cut', '--queues', '2');
  const lines = linesOf(4_000, 1_000);
  const { messages } = await interrupted('cut', lines);
  expect([await stored('cut'), messages < 4_000]).toEqual([messages, true]);

  expect(await piped('cut', lines)).toMatchObject({ exit: 0 });
  expect(await stored('cut')).toBe(4_000);
});

test('two runs at once store each message once', SLOW, async () => {
  await cluster.json('topic', 'create', 'both', '--queues', '2');
  const lines = linesOf(4_000, 1_000);
  expect(await Promise.all([piped('both', lines), piped('both', lines)])).toMatchObject([{ exit: 0 }, { exit: 0 }]);
  expect(await stored('both')).toBe(4_000);
});

test.for([
  ['after a day', 'late', DAY_MS, '2'],
  ['after a change of the queues', 'grown', 0, '3'],
] as const)(
  'an interrupted import is refused %s, without its progress file',
  SLOW,
  async ([, topic, agoMs, queues]) => {
    await cluster.json('topic', 'create', topic, '--queues', '2');
    const lines = linesOf(4_000, 1_000);
    const { messages } = await interrupted(topic, lines, agoMs);
    await cluster.json('topic', 'update', topic, '--queues', queues);

    expect(await piped(topic, lines)).toMatchObject({ exit: 1, stderr: expect.stringContaining('did not finish') });
    expect(await stored(topic)).toBe(messages);
  },
);

test('a progress file is continued for a day after its last round, and later only with --again', SLOW, async () => {
  await cluster.json('topic', 'create', 'stale', '--queues', '2');
  const recent = await interrupted('stale', linesOf(4_000, 1_000), 2 * DAY_MS);
  const stale = { ...recent, storedMs: Date.now() - DAY_MS };

  using session = await AdminSession.connect({ endpoints: cluster.local.endpoints });
  const planned = await planImport(session, 'stale', false);
  const record = new ImportRecord(session, 'input');
  expect(await record.begin(planned, recent, false)).toMatchObject({ from: recent });
  await expect(record.begin(planned, stale, false)).rejects.toThrow(/could be stored twice.*--again/);
  expect(await record.begin(planned, stale, true)).toMatchObject({ from: stale });
});

test('the progress of a deleted topic does not skip lines for the next one of its name', SLOW, async () => {
  await cluster.json('topic', 'create', 'gone', '--queues', '2');
  const saved = await interrupted('gone', linesOf(4_000, 1_000));
  await cluster.json('topic', 'delete', 'gone');
  await cluster.json('topic', 'create', 'gone', '--queues', '2');

  using session = await AdminSession.connect({ endpoints: cluster.local.endpoints });
  const beginning = new ImportRecord(session, 'input').begin(await planImport(session, 'gone', false), saved, false);
  await expect(beginning).rejects.toThrow('belongs to another topic');
});

const line = (brokerName: string, deliverAtMs: number): string =>
  `${JSON.stringify({ brokerName, queueId: 0, offset: null, body: 'pay', deliverAtMs })}\n`;

test('salvaged delayed messages are refused while they wait in a drained broker group', SLOW, async () => {
  await cluster.json('topic', 'create', 'reminders', '--group', 'a,c', '--queues', '1');
  const waiting = line('c', Date.now() + DAY_MS);
  await cluster.json('cluster', 'drain', 'c');
  onTestFinished(async () => void (await cluster.json('cluster', 'drain', 'c', '--undo')));

  expect(await piped('reminders', waiting)).toMatchObject({
    exit: 1,
    stderr: expect.stringMatching(/nothing was sent.*cluster remove c.*--again/s),
  });
  expect(await piped('reminders', line('a', Date.now() + DAY_MS) + waiting)).toMatchObject({ exit: 1 });
  expect(await piped('reminders', waiting, '--again')).toMatchObject({ exit: 0 });
  expect(await piped('reminders', line('c', Date.now() - DAY_MS))).toMatchObject({ exit: 0 });
  expect(await piped('reminders', line('a', Date.now() + DAY_MS))).toMatchObject({ exit: 0 });
});

test('salvaged delayed messages of a lost broker group are imported after its forced removal', SLOW, async () => {
  const own = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => own.stop());
  const env = { LEDGERMQ_ENDPOINT: own.local.endpoints.join() };
  const waiting = line('b', Date.now() + DAY_MS);
  const imported = (): Promise<Ran> => cli(['message', 'import', 'reminders', '-'], env, waiting);
  await own.json('topic', 'create', 'reminders', '--group', 'a,b', '--queues', '1');
  await own.json('cluster', 'drain', 'b');
  await own.local.killGroup('b');

  expect(await imported()).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('If b is lost, run `ledgermq cluster remove b --force` first'),
  });
  await own.json('cluster', 'remove', 'b', '--force');
  expect(await imported()).toMatchObject({ exit: 0, stdout: 'imported 1 message into reminders\n' });
});
