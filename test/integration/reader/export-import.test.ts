import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Imported, importMessages, planImport } from '../../../src/cli/messages/importer.ts';
import {
  type ImportedMessage,
  type MessageLine,
  type Placed,
  parseLine,
} from '../../../src/cli/messages/message-line.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { dense, until } from '../e2e/test-cluster.ts';
import { linesIn, SecureBroker } from './secure-broker.ts';

const SLOW = { timeout: 120_000 };
let broker: SecureBroker;
beforeAll(async () => {
  broker = await SecureBroker.start();
}, SLOW.timeout);
afterAll(() => broker.stop());

const create = (topic: string, queues = 1): Promise<unknown> => broker.client.admin().createTopic(topic, { queues });
const portable = ({ topic: _, storeTimeMs: __, ...line }: MessageLine): object => line;

function saved(name: string, content: string | Uint8Array): string {
  writeFileSync(broker.path(name), content);
  return broker.path(name);
}

test(
  'an export names the delayed messages that it lacks, and one that was run early is not delayed again',
  SLOW,
  async () => {
    await create('leases');
    const leases = broker.client.jobs('leases');
    const deliverAt = Date.now() + 365 * 86_400_000;
    const early = await leases.add('early', { deliverAt });
    await leases.add('later', { deliverAt });
    await leases.runNow(early);

    const { stdout, stderr } = await broker.cli('message', 'export', 'leases');
    expect(stderr).toMatch(/leases also has 1 delayed message.*log salvage --topic leases/);
    expect(linesIn(stdout).map(({ body, deliverAtMs }) => [body, deliverAtMs])).toEqual([['early', undefined]]);
    const offline = await broker.cli('message', 'export', 'leases', '--from', broker.path('data'));
    expect(offline.stderr).toContain('may have delayed messages of leases');
  },
);

test('a removed job is in no export of a cluster or a directory, and in no salvage', SLOW, async () => {
  await create('erased');
  const queue = broker.client.jobs('erased');
  await queue.addMany(['al', 'ann', 'bob'].map((body) => ({ body, keys: [body] })));
  await queue.removeAll({ key: 'ann' });

  const dir = broker.path('data');
  const commands = [
    ['message', 'export', 'erased'],
    ['message', 'export', 'erased', '--from', dir],
    ['log', 'salvage', dir, '--topic', 'erased'],
  ];
  for (const command of commands) {
    const bodies = async (): Promise<unknown> => linesIn((await broker.cli(...command)).stdout).map(({ body }) => body);
    await expect.poll(bodies, { timeout: 20_000, message: command.join(' ') }).toEqual(['al', 'bob']);
  }
});

test(
  'export and import keep every field and byte, and a directory gives the same lines as its cluster',
  SLOW,
  async () => {
    await Promise.all([create('first', 3), create('second', 3)]);
    const [topic, producer] = ['first', broker.client.producer({ compressType: 'zstd' })];
    const properties = { b: '', 10: 'ten', näme: 'line\nbreak\u2028', ['__proto__']: 'own' };
    await producer.send({
      topic,
      body: '\ufeff{"n":12345678901234567890}\r\n',
      tag: 'paid',
      keys: ['k1', 'k2'],
      orderingKey: 'o',
      properties,
    });
    await producer.send({ topic, body: Uint8Array.from(dense(256)) });
    await producer.send({ topic, body: '' });
    await producer.send({ topic, body: new Uint8Array(4 * 1024 * 1024 - 100) });
    await Promise.all(dense(3_000).map((n) => producer.send({ topic, body: `${n}`.padEnd(500), keys: [`key-${n}`] })));
    await producer.send({ topic, body: 'delayed', delayMs: 20 });
    const tills = broker.client.transactionProducer({ group: 'tills', checkLocalTransaction: async () => 'unknown' });
    await (await tills.begin({ topic, body: 'committed' })).commit();
    await (await tills.begin({ topic, body: 'rolled back' })).rollback();
    const count = async (): Promise<number> =>
      (await broker.client.admin().topics([topic]))[0]?.queues.reduce((sum, queue) => sum + queue.maxOffset, 0) ?? 0;
    await until('the delayed message', async () => (await count()) === 3_006);

    const file = broker.path('first.jsonl');
    expect(await broker.cli('message', 'export', topic, '--output', file)).toMatchObject({ exit: 0, stdout: '' });
    const first = linesIn(readFileSync(file, 'utf8'));
    expect(first.find(({ tag }) => tag === 'paid')).toMatchObject({
      body: '\ufeff{"n":12345678901234567890}\r\n',
      properties,
    });
    expect(first.find(({ body }) => body === 'committed')?.systemProperties).toEqual({ PGROUP: 'tills' });
    expect(first.find(({ body }) => body === 'delayed')?.deliverAtMs).toBeGreaterThan(0);
    expect(await broker.cli('message', 'import', 'second', file)).toMatchObject({
      exit: 0,
      stdout: 'imported 3,006 messages into second\n',
    });
    expect((await broker.exported('second')).map(portable)).toEqual(first.map(portable));
    expect((await broker.client.admin().queryMessages({ topic: 'second', key: 'k2' })).messages).toHaveLength(1);

    const offline = await broker.exported(topic, '--from', broker.path('data'));
    expect(offline.toSorted((a, b) => a.queueId - b.queueId)).toEqual(first);
  },
);

test('times and filters select the same messages in a cluster and in a directory', SLOW, async () => {
  await create('timed');
  const producer = broker.client.producer();
  const times: number[] = [];
  for (let n = 0; times.length < 4; n++) {
    const { msgId } = await producer.send({
      topic: 'timed',
      body: String(n),
      tag: n % 2 === 0 ? 'even' : 'odd',
      properties: { n: String(n) },
    });
    const { storeTimeMs } = await broker.client.admin().message(msgId);
    if (storeTimeMs !== times.at(-1)) times.push(storeTimeMs);
  }
  const whole = await broker.exported('timed');
  const [, since = 0, until = 0] = times;
  for (const from of [[], ['--from', broker.path('data')]]) {
    const within = await broker.exported('timed', '--since', String(since), '--until', String(until), ...from);
    expect(within).toEqual(whole.filter(({ storeTimeMs }) => storeTimeMs >= since && storeTimeMs <= until));
    expect(await broker.exported('timed', '--filter', 'odd', ...from)).toEqual(
      whole.filter(({ tag }) => tag === 'odd'),
    );
    expect(await broker.exported('timed', '--filter', 'n < 2', ...from)).toEqual(whole.slice(0, 2));
  }
});

test('files are read as editors save them, and a fault is found before anything is sent', SLOW, async () => {
  await create('saved');
  const text = '\r\n{"body":"één"}\r\n  \r\n{"body":"😀","tag":null}';
  for (const content of [text, `\ufeff${text}`])
    expect((await broker.cli('message', 'import', 'saved', saved('in', content), '--again')).exit).toBe(0);
  expect((await cli(['message', 'import', 'saved', '-', '--again'], broker.env, text)).exit).toBe(0);
  for (const content of [Buffer.from(`\ufeff${text}`, 'utf16le'), Buffer.from(text, 'utf16le').swap16()])
    for (const command of ['message import saved', 'send saved --file'])
      expect(await broker.cli(...command.split(' '), saved('in', content))).toMatchObject({
        exit: 1,
        stderr: expect.stringMatching(/nothing was sent[\s\S]*line 1 is not UTF-8 text; save it as UTF-8/),
      });
  const faulty = saved('faulty', `${`{"body":"${'x'.repeat(1_000)}"}\n`.repeat(3_000)}\n{"body":"x","tags":"a"}\n`);
  expect(await broker.cli('message', 'import', 'saved', faulty)).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('faulty, line 3002: tags:'),
  });
  const lines = await broker.exported('saved');
  expect(lines.map(({ body }) => body).join()).toBe(
    dense(3)
      .map(() => 'één,😀')
      .join(),
  );
  expect(new Set(lines.map(({ msgId }) => msgId)).size).toBe(6);
});

test(
  'all bad lines are named before the first is sent, also from a pipe and if only the topic refuses them',
  SLOW,
  async () => {
    await broker.client.admin().createTopic('ranked', { priorities: 2 });
    const text = `${`{"body":"${'x'.repeat(1_000)}"}\n`.repeat(3_000)}{"body":"x","priority":2}\n{"body":1}\n`;
    expect(await cli(['message', 'import', 'ranked', '-'], broker.env, text)).toMatchObject({
      exit: 1,
      stderr: expect.stringMatching(/line 3001: .*not 2.*\n.*line 3002: body/),
    });
    expect(await broker.exported('ranked')).toEqual([]);
  },
);

test('--new-ids replaces both ids of a message', SLOW, async () => {
  await create('ids');
  const ids = { msgId: '1'.repeat(16) + '0'.repeat(16), uniqueKey: 'A'.repeat(34) };
  const file = saved('ids', JSON.stringify({ ...ids, body: 'x' }));
  for (const flags of [[], ['--new-ids']]) await broker.cli('message', 'import', 'ids', file, ...flags);
  const [same, other] = await broker.exported('ids');
  expect(same).toMatchObject(ids);
  expect([other?.msgId === ids.msgId, other?.uniqueKey]).toEqual([false, undefined]);
  expect((await broker.cli('message', 'get', ids.uniqueKey, '--topic', 'ids')).exit).toBe(0);
});

test('an import that continues from any earlier progress stores nothing twice', SLOW, async () => {
  await create('again', 2);
  using session = await broker.session();
  // Ids that are not consecutive make more batches for a queue than a broker remembers.
  async function* input(failAt = Infinity): AsyncGenerator<Placed<ImportedMessage>> {
    for (let n = 1; n <= 250; n++) {
      if (n === failAt) throw new Error('interrupted');
      const line = {
        body: `${n}`.padEnd(20_000),
        queueId: n < 60 ? n % 2 : 0,
        msgId: String(2 * n)
          .padStart(32, '0')
          .replace(/^0/, '1'),
      };
      yield { value: parseLine(JSON.stringify(line), 0) as ImportedMessage, cursor: [n] };
    }
  }
  const saves: Imported[] = [await planImport(session, 'again', false)];
  await expect(
    importMessages(session, saves[0] as Imported, input(180), async (now) => void saves.push(now)),
  ).rejects.toThrow('interrupted');
  expect(saves).toHaveLength(4);
  for (const from of saves) expect((await importMessages(session, from, input(), async () => {})).messages).toBe(250);
  const numbers = (await broker.exported('again')).map(({ body }) => Number(body));
  expect(numbers).toEqual([
    ...dense(250, 1).filter((n) => n >= 60 || n % 2 === 0),
    ...dense(59, 1).filter((n) => n % 2 === 1),
  ]);
});

test('an import needs the permission to send, and no other', SLOW, async () => {
  await create('guarded');
  const users = broker.client.admin().users();
  await users.create('loader', { password: 'pw', permissions: [{ resource: 'Topic:guarded', actions: ['Sub'] }] });
  await broker.login('loader', 'loader', saved('loader-password', 'pw'));
  const importing = ['message', 'import', 'guarded', saved('guarded', '{"body":"x"}'), '--context', 'loader'];
  expect(await broker.cli(...importing)).toMatchObject({ exit: 1, stderr: expect.stringContaining('NO_PERMISSION') });

  await users.update('loader', { permissions: [{ resource: 'Topic:guarded', actions: ['Pub'] }] });
  expect(await broker.cli(...importing)).toMatchObject({ exit: 0 });
  expect(await broker.exported('guarded')).toHaveLength(1);
});

test('a refused import names the cause, and the same command continues it', SLOW, async () => {
  await create('closed');
  await broker.cli('topic', 'update', 'closed', '--perm', 'r');
  const file = saved('closed', '{"body":"x"}');
  const importing = ['message', 'import', 'closed', file];
  expect(await broker.cli(...importing)).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('repeat the command to continue'),
  });
  expect((await broker.cli(...importing, '--new-ids')).stderr).toContain('belongs to an interrupted import');

  await broker.cli('topic', 'update', 'closed', '--perm', 'rw');
  expect(await broker.cli(...importing)).toMatchObject({ exit: 0, stderr: expect.stringContaining('continuing') });
  expect(existsSync(`${file}.progress`)).toBe(false);
  expect(await broker.exported('closed')).toHaveLength(1);
});

test('an import waits for its quota', SLOW, async () => {
  await create('slow%orders');
  await broker.client.admin().setQuota({ namespace: 'slow' }, { messagesPerSecond: 100 });
  const lines = dense(130).map((n) => JSON.stringify({ body: String(n), bornTimeMs: 2 ** 40 - n }));
  expect((await broker.cli('message', 'import', 'slow%orders', saved('slow', lines.join('\n')))).exit).toBe(0);
  expect((await broker.exported('slow%orders')).map(({ body }) => Number(body))).toEqual(dense(130));
});
