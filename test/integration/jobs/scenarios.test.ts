import { afterEach, expect, test, vi } from 'vitest';
import { StateLimits } from '../../../src/broker/limits.ts';
import type { LedgerClient, LedgerError, Message, PoppedMessage } from '../../../src/index.ts';
import { simulate } from './cluster.ts';

const PLACE = { group: 'g', topic: 'T' };
const send = (client: LedgerClient, count: number, fields: Partial<Message> = {}) =>
  client.producer().sendBatch(Array.from({ length: count }, () => ({ topic: 'T', body: 'x', ...fields })));

afterEach(() => vi.restoreAllMocks());

test('a worker with another filter starts, is told, and takes over when the old one closes while it is busy', () =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    const [ran, errors] = [[] as unknown[], new Set<string>()];
    await app.admin().createTopic('T');
    const old = app.popConsumer({ ...PLACE, filter: 'mail', concurrency: 1, handler: () => sleep(2_000) });
    await old.start();
    await send(app, 1, { tag: 'mail' });
    const onError = (error: unknown): void => void errors.add((error as LedgerError).code);
    await client()
      .popConsumer({ ...PLACE, filter: 'mail || text', handler: ({ tag }) => void ran.push(tag), onError })
      .start();
    await send(app, 1, { tag: 'text' });
    await sleep(1_000);
    expect([ran, [...errors]]).toEqual([[], ['GROUP_MODE_CONFLICT']]);
    await old.close();
    await sleep(5_000);
    expect(ran).toEqual(['text']);
  }));

test('a worker with another filter does not take over because it reaches a new leader first', () =>
  simulate(1, ['a'], async ({ client, sleep, kill, start }) => {
    const app = client();
    const ran: unknown[] = [];
    const onError = (): void => {};
    await app.admin().createTopic('T', { queues: 1 });
    const handler = ({ tag }: PoppedMessage): Promise<void> => sleep(ran.push(tag) === 1 ? 15_000 : 0);
    await app.popConsumer({ ...PLACE, filter: 'mail', concurrency: 1, handler, onError }).start();
    await client()
      .popConsumer({ ...PLACE, filter: 'text', handler, onError })
      .start();
    await send(app, 1, { tag: 'mail' });
    await sleep(500);
    kill('a');
    start('a');
    await send(app, 3, { tag: 'mail' });
    await sleep(60_000);
    expect(ran).toEqual(['mail', 'mail', 'mail', 'mail']);
  }));

test.each([
  ['consumer', {}],
  ['popConsumer', {}],
  ['popConsumer', { ordered: 'key' }],
] as const)('the messages that a filter skips are counted: %s %j', (kind, options) =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    await app.admin().createTopic('T', { queues: 1 });
    await app[kind]({ ...PLACE, ...(options as object), filter: 'a', handler: () => {} }).start();
    for (const tags of ['abab', 'bbb', 'aaaaaaab'])
      await app.producer().sendBatch([...tags].map((tag) => ({ topic: 'T', body: 'x', tag })));
    await sleep(1_000);
    expect(await app.admin().describeGroup('g')).toMatchObject([{ filtered: 6 }]);
  }),
);

test.each([false, 'key'] as const)(
  'a rate is spent on jobs that run while 100 times as many expire (ordered: %s)',
  (ordered) =>
    simulate(1, ['a'], async ({ client, sleep }) => {
      const app = client();
      const producer = app.producer();
      let ran = 0;
      await app.admin().createTopic('T', { queues: 1 });
      await app.admin().limitGroup('g', 'T', { messages: 10 });
      await app.popConsumer({ ...PLACE, ordered, handler: () => void ran++ }).start();
      for (let ms = 0; ms < 1_200; ms += 4) {
        for (let i = 0; i < 4; i++) void producer.send({ topic: 'T', body: 'x', ttlMs: 200 });
        await sleep(4);
      }
      expect(ran).toBeGreaterThanOrEqual(10);
      expect(ran).toBeLessThanOrEqual(14);
    }),
);

test.each([
  [false, false],
  [true, false],
  [false, true],
])('slow jobs of a busy topic leave a share to another (limited: %s, ordered: %s)', (isLimited, ordered) =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    const ran: string[] = [];
    for (const topic of ['T', 'quiet']) await app.admin().createTopic(topic);
    if (isLimited) await app.admin().limitGroup('g', 'quiet', { messages: 1, perMs: 7_000 });
    await send(app, 100);
    const handler = ({ topic }: { topic: string }): Promise<void> => sleep(ran.push(topic) && 5_000);
    await app
      .popConsumer({ group: 'g', topics: ['T', 'quiet'], concurrency: 1, maxMessages: 1, ordered, handler })
      .start();
    await sleep(2_000);
    await send(app, 3, { topic: 'quiet' });
    await sleep(35_000);
    expect(ran.filter((topic) => topic === 'quiet')).toHaveLength(3);
  }),
);

test('expired jobs do not use up the share of their topic', () =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    const ran: string[] = [];
    for (const topic of ['T', 'stale']) await app.admin().createTopic(topic, { queues: 1 });
    await send(app, 100);
    await send(app, 30, { topic: 'stale', ttlMs: 1 });
    await send(app, 1, { topic: 'stale' });
    await sleep(100);
    await app
      .popConsumer({
        group: 'g',
        topics: ['T', 'stale'],
        concurrency: 1,
        handler: ({ topic }) => sleep(ran.push(topic) && 2_000),
      })
      .start();
    await sleep(9_000);
    expect(ran).toContain('stale');
  }));

test('a worker goes on with one broker group when the other dies with a backlog', () =>
  simulate(1, ['a', 'b'], async ({ client, sleep, kill }) => {
    const app = client();
    let ran = 0;
    for (const topic of ['a', 'b']) {
      await app.admin().createTopic(topic, {}, [topic]);
      await send(app, 100, { topic });
    }
    await app
      .popConsumer({ group: 'g', topics: ['a', 'b'], concurrency: 1, handler: () => sleep(++ran && 200) })
      .start();
    await sleep(1_000);
    kill('b');
    await sleep(4_000);
    expect(ran).toBeGreaterThan(20);
  }));

test('a worker hears when waiting retries stop its topic', () =>
  simulate(1, ['a'], async ({ client, sleep, warnings }) => {
    vi.spyOn(StateLimits as { maxPopRetries: number }, 'maxPopRetries', 'get').mockReturnValue(5);
    vi.spyOn(StateLimits as { popCheckpointFloor: number }, 'popCheckpointFloor', 'get').mockReturnValue(1);
    const app = client();
    await app.admin().createTopic('T', { queues: 1 });
    await app.admin().setGroupSettings('g', { retryDelaysMs: [3_600_000] });
    await send(app, 500);
    await app.popConsumer({ ...PLACE, concurrency: 1, handler: () => Promise.reject(new Error('down')) }).start();
    await sleep(5_000);
    expect(warnings.join()).toContain('5 messages of T wait for a retry');
  }));

test('a limit on a topic in two broker groups names the step to an undivided one', () =>
  simulate(1, ['a', 'b'], async ({ client, warnings }) => {
    const admin = client().admin();
    await admin.createTopic('T');
    await admin.createTopic('one', {}, ['a']);
    await admin.limitGroup('g', 'one', { messages: 10, concurrency: 1 });
    await admin.limitGroup('g', 'T', { messages: 10 });
    expect(warnings).toEqual([expect.stringMatching(/topic T .* 1\/2 of the limit.*--group a/)]);
    expect(await admin.limitGroup('g', 'T', { concurrency: 1 }).catch(String)).toContain('--group a');
  }));

test('a pause is not confirmed without a broker group that gossip has forgotten', () =>
  simulate(1, ['a', 'b'], async ({ client, sleep, kill, start }) => {
    await client().admin().createTopic('T');
    kill('b');
    kill('a');
    start('a');
    await sleep(3_000);
    expect(await client().admin().pauseGroup('g').catch(String)).toMatch(/broker group b: .* in effect at a/);
  }));

test('backOff() is not confirmed without a broker group that gossip has forgotten', () =>
  simulate(1, ['a', 'b'], async ({ client, sleep, kill, start }) => {
    await client().admin().createTopic('T');
    kill('b');
    kill('a');
    start('a');
    await sleep(3_000);
    const app = client();
    await send(app, 1);
    const { promise, resolve } = Promise.withResolvers<unknown>();
    const handler = ({ backOff }: PoppedMessage): Promise<void> => backOff(60_000).then(resolve, resolve);
    void app.popConsumer({ ...PLACE, consumeFromWhere: 'first', handler, onError: () => {} }).start();
    expect(String(await promise)).toMatch(/broker group b: .* in effect at a/);
  }));

test('pop() serves the other broker groups while one is down, and is empty only when all have answered', () =>
  simulate(1, ['a', 'b'], async ({ client, sleep, kill, start }) => {
    const app = client();
    await app.admin().createTopic('T');
    await Promise.all(Array.from({ length: 64 }, (_, i) => send(app, 1, { orderingKey: `key-${i}` })));
    const errors = new Set<string>();
    const worker = app.popConsumer({
      ...PLACE,
      consumeFromWhere: 'first',
      onError: (error) => errors.add((error as LedgerError).code),
    });
    let done = 0;
    const drain = async (): Promise<void> => {
      for (let jobs = await worker.pop(8, 1_000); jobs.length > 0; jobs = await worker.pop(8, 1_000))
        done += (await Promise.all(jobs.map((job) => job.ack()))).length;
    };
    kill('b');
    await expect(drain()).rejects.toThrow(/NO_ROUTE|CONNECTION_LOST/);
    expect([done > 0 && done < 64, errors.size > 0]).toEqual([true, true]);
    start('b');
    await sleep(3_000);
    await drain();
    expect(done).toBe(64);
    kill('a');
    kill('b');
    await expect(worker.pop()).rejects.toThrow(/NO_ROUTE|CONNECTION_LOST/);
  }));
