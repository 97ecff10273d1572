import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { StateLimits } from '../../../src/broker/limits.ts';
import { type Message, NonRetryableError, type ReceivedMessage } from '../../../src/index.ts';
import { SecureBroker } from '../reader/secure-broker.ts';

const WAIT = { timeout: 60_000, interval: 10 };
const SLOW = { timeout: 120_000 };
const HOUR_MS = 3_600_000;

let broker: SecureBroker;
beforeAll(async () => {
  broker = await SecureBroker.start();
}, SLOW.timeout);
afterAll(() => broker.stop());

async function created(topic: string, queues = 4): Promise<string> {
  await broker.client.admin().createTopic(topic, { queues });
  return topic;
}

const bodiesOf = async (topic: string, ...flags: string[]): Promise<string[]> =>
  (await broker.exported(topic, ...flags)).map(({ body }) => body ?? '');

describe('deduplication, with users and TLS', SLOW, () => {
  test('of concurrent sends with one key the first call is stored, and every reader sees only that', async () => {
    const topic = await created('mails');
    const producer = broker.client.producer();
    const numbers = Array.from({ length: 600 }, (_, n) => n);
    const results = await Promise.all(
      numbers.map((n) =>
        producer.send({ topic, body: String(n), keys: [`k${n % 200}`], dedupKey: `order ${n % 200}` }),
      ),
    );
    expect(results.map(({ duplicate, offset }) => [duplicate, offset === null])).toEqual(
      numbers.map((n) => [n >= 200, n >= 200]),
    );
    const stored = numbers.slice(0, 200).map(String);
    expect((await bodiesOf(topic)).sort((a, b) => Number(a) - Number(b))).toEqual(stored);
    expect((await bodiesOf(topic, '--from', broker.path('data'))).sort((a, b) => Number(a) - Number(b))).toEqual(
      stored,
    );

    const admin = broker.client.admin();
    const { msgId } = results[7] ?? { msgId: '' };
    const message = await admin.message(msgId);
    expect([message.dedupKey, message.properties]).toEqual(['order 7', {}]);
    expect(await admin.dedupKey(topic, 'order 7')).toEqual({ msgId, untilMs: message.storeTimeMs + 300_000 });
    expect((await admin.queryMessages({ topic, key: 'k7' })).messages.map((each) => each.msgId)).toEqual([msgId]);
    await expect(admin.message(results[207]?.msgId ?? '')).rejects.toMatchObject({ code: 'MESSAGE_NOT_FOUND' });
    expect(await admin.dedupKey(topic, 'order 200')).toBeNull();
    await expect(admin.dedupKey('missing', 'k')).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  });

  test('messages with and without a key keep the order of their ordering key', async () => {
    const topic = await created('ordered');
    const producer = broker.client.producer();
    const numbers = Array.from({ length: 90 }, (_, n) => n);
    const keyOf = (n: number): object => (n % 3 === 0 ? {} : { dedupKey: `k${n - (n % 3)}` });
    const results = await Promise.all(
      numbers.map((n) => producer.send({ topic, body: String(n), orderingKey: 'o', ...keyOf(n) })),
    );
    expect(results.slice(0, 3).map(({ duplicate }) => duplicate)).toEqual([undefined, false, true]);
    expect(await bodiesOf(topic)).toEqual(numbers.filter((n) => n % 3 !== 2).map(String));
  });

  test('cancelling a delayed message does not free its key', async () => {
    const topic = await created('delayed');
    const producer = broker.client.producer();
    const { msgId, duplicate } = await producer.send({
      topic,
      body: 'a',
      dedupKey: 'k',
      deliverAt: Date.now() + HOUR_MS,
    });
    await broker.client.admin().cancelDelayed(msgId, topic);
    expect([duplicate, (await producer.send({ topic, body: 'b', dedupKey: 'k', delayMs: 5 })).duplicate]).toEqual([
      false,
      true,
    ]);
  });

  test('a message that has expired keeps its key', async () => {
    const topic = await created('codes');
    const producer = broker.client.producer();
    const code = { topic, body: 'code', dedupKey: 'k', ttlMs: 1, delayMs: 1 };
    await producer.send(code);
    const { promise: expired, resolve } = Promise.withResolvers<ReceivedMessage>();
    await using worker = broker.client.popConsumer({
      group: 'codes',
      topic,
      consumeFromWhere: 'first',
      handler: () => 'RECONSUME_LATER',
      onExpired: resolve,
      retryBackoffBaseMs: 10,
    });
    await worker.start();
    expect([(await expired).dedupKey, (await producer.send(code)).duplicate]).toEqual(['k', true]);
  });

  test('a key counts for all priorities, and its message goes to the queue of its own', async () => {
    await broker.client.admin().createTopic('urgent', { priorities: 4 });
    const send = (dedupKey: string, priority: number): Promise<unknown> =>
      broker.client.producer().send({ topic: 'urgent', body: 'x', dedupKey, priority });
    expect([await send('a', 3), await send('b', 1), await send('a', 0)]).toMatchObject([
      { queueId: 3, duplicate: false },
      { queueId: 1, duplicate: false },
      { duplicate: true },
    ]);
  });

  test('a replayed dead letter and an imported message are not dropped', async () => {
    const topic = await created('copies', 1);
    await broker.client.producer().send({ topic, body: 'job', dedupKey: 'k', dedupWindowMs: HOUR_MS });
    const file = broker.path('copies.jsonl');
    await broker.cli('message', 'export', topic, '--output', file);
    const keys: (string | undefined)[] = [];
    const handler = ({ message }: { message: ReceivedMessage }): void => {
      if (keys.push(message.dedupKey) === 1) throw new NonRetryableError('not yet');
    };
    await using worker = broker.client.popConsumer({
      group: 'g',
      topic,
      consumeFromWhere: 'first',
      onError: () => {},
      handler,
    });
    await worker.start();
    await vi.waitFor(async () => expect((await broker.cli('dlq', 'list', 'g')).stdout).toContain('not yet'), WAIT);
    expect(await broker.cli('dlq', 'replay', 'g', '--all')).toMatchObject({ exit: 0 });
    await vi.waitFor(() => expect(keys).toEqual(['k', undefined]), WAIT);
    expect(await broker.cli('message', 'import', topic, file)).toMatchObject({ exit: 0 });
    expect(await bodiesOf(topic)).toEqual(['job', 'job', 'job']);
  });

  test('a full table refuses a new key with the remedy, and other messages still pass', async () => {
    const topic = await created('full', 1);
    const producer = broker.client.producer({ retryTimesWhenSendFailed: 0 });
    await producer.send({ topic, body: 'a', dedupKey: 'a' });
    const { maxDedupKeys } = StateLimits;
    Object.assign(StateLimits, { maxDedupKeys: 1 });
    onTestFinished(() => void Object.assign(StateLimits, { maxDedupKeys }));
    const [refused, plain] = [producer.send({ topic, body: 'b', dedupKey: 'b' }), producer.send({ topic, body: 'c' })];
    await expect(refused).rejects.toThrow(/^RETRIES_EXHAUSTED.*TOO_MANY.*shorter dedupWindowMs/);
    expect(await plain).toMatchObject({ offset: 1 });
  });

  test.each<[Partial<Record<keyof Message, unknown>>, string]>([
    [{ dedupKey: '' }, 'dedupKey must have 1 to 256 bytes, not 0'],
    [{ dedupKey: 'ä'.repeat(129) }, 'not 258: use a hash'],
    [{ dedupKey: '\ud800' }, 'lone surrogate'],
    [{ dedupKey: 4711 }, 'dedupKey must be a string'],
    [{ dedupWindowMs: 5 }, 'dedupWindowMs needs a dedupKey'],
    [{ dedupKey: 'k', dedupWindowMs: 0 }, 'dedupWindowMs must be'],
    [{ dedupKey: 'k', dedupWindowMs: 8 * 24 * HOUR_MS }, 'dedupWindowMs must be'],
  ])('%j is refused', async (fields, text) => {
    await expect(broker.client.producer().send({ topic: 't', body: 'x', ...fields } as Message)).rejects.toThrow(text);
  });

  test('ways of sending that cannot deduplicate say so', async () => {
    const message = { topic: 't', body: 'x', dedupKey: 'k' };
    const producer = broker.client.producer();
    await expect(producer.sendBatch([{ topic: 't', body: 'x' }, message])).rejects.toThrow(
      'cannot be combined with sendBatch()',
    );
    expect(() => producer.sendOneWay(message)).toThrow('cannot be combined with sendOneWay()');
    await expect(producer.request(message as never)).rejects.toThrow('cannot be combined with request()');
    const tills = broker.client.transactionProducer({ group: 'tills', checkLocalTransaction: async () => 'unknown' });
    await expect(tills.begin(message)).rejects.toThrow('cannot be combined with a transaction');
  });

  test('the command line sends with a key, looks it up, and shows the use', async () => {
    const topic = await created('typed');
    const send = (...flags: string[]): ReturnType<SecureBroker['cli']> => broker.cli('send', topic, ...flags);
    const keyed = ['--body', 'x', '--dedup-key', 'a b', '--dedup-window', '1h'];
    const { msgId } = JSON.parse((await send(...keyed, '--json')).stdout);
    expect(await send(...keyed)).toMatchObject({ exit: 0, stdout: expect.stringMatching(/^duplicate/) });
    const until = new Date((await broker.client.admin().message(msgId)).storeTimeMs + HOUR_MS).toISOString();
    expect((await broker.cli('message', 'dedup-key', 'a b', '--topic', topic)).stdout).toBe(
      `taken by ${msgId} until ${until}\n`,
    );
    expect((await broker.cli('message', 'dedup-key', 'c', '--topic', topic)).stdout).toMatch(/^free/);
    expect((await broker.cli('message', 'get', msgId)).stdout).toMatch(/dedup key +a b/);
    expect((await broker.cli('topic', 'describe', topic)).stdout).toMatch(
      /deduplication: 1 of [\d,]+ keys, 1 duplicate dropped/,
    );
    expect((await send('--dedup-key', 'k')).stderr).toContain('needs --body');
    expect((await send('--body', 'x', '--dedup-window', '1h')).stderr).toContain('needs --dedup-key');
    expect((await send('--body', 'x', '--dedup-key', 'k', '--dedup-window', '8d')).stderr).toContain('from 1ms to 7d');
  });
});
