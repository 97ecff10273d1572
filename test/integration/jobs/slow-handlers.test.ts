/** A handler keeps its message for as long as it runs, with default options: through close(), and through a rebalance. */
import { expect, test } from 'vitest';
import type { Handler, LedgerClient, ReceivedMessage } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { type Cluster, simulate } from './cluster.ts';

const MINUTE_MS = 60_000;
const never = () => new Promise<void>(() => {});
const quiet = { onError() {} };

/** The first call for each key takes `firstMs`, and later ones no time. */
function slowAtFirst(cluster: Cluster, firstMs: number, keyOf: (message: ReceivedMessage) => unknown = () => 0) {
  const seen = new Set();
  const writes: string[] = [];
  const handler = async (message: ReceivedMessage): Promise<void> => {
    const isFirst = !seen.has(keyOf(message));
    seen.add(keyOf(message));
    if (isFirst) await cluster.sleep(firstMs);
    writes.push(message.text());
  };
  return { handler, writes };
}

async function sendTo(client: LedgerClient, queueId: number, ...bodies: string[]): Promise<void> {
  const queue = { topic: 'orders', brokerName: 'a', queueId };
  for (const body of bodies) await client.producer().send({ topic: 'orders', body, queue });
}

const STREAM = { group: 'billing', topic: 'orders', consumeFromWhere: 'first', ...quiet } as const;

test.each(['handler', 'batchHandler'])("a closing worker's %s keeps a job of 16 minutes, and its key's order", (kind) =>
  simulate(1, ['a'], async (cluster) => {
    const { handler, writes } = slowAtFirst(cluster, 16 * MINUTE_MS);
    const work =
      kind === 'handler'
        ? handler
        : { batchHandler: (jobs: readonly ReceivedMessage[]) => Promise.all(jobs.map(handler)) };
    const old = cluster.client();
    const jobs = cluster.client().jobs('orders');
    await jobs.create();
    await old.jobs('orders').work(work as never, { ordered: 'key' });
    for (const body of ['paid', 'shipped']) await jobs.add(body, { orderingKey: 'o-1' });
    await cluster.sleep(1_000);

    await jobs.work(work as never, { ordered: 'key' });
    await old.close();
    expect(writes).toContain('paid');
    await jobs.idle();
    expect(writes).toEqual(['paid', 'shipped']);
    expect(cluster.warnings).toEqual([expect.stringContaining('has waited 20 s for its running handlers')]);
  }),
);

test('a job that ends during an outage, while its worker closes, is not repeated', () =>
  simulate(1, ['a'], async (cluster) => {
    const { handler, writes } = slowAtFirst(cluster, 5_000);
    const old = cluster.client();
    const jobs = cluster.client().jobs('orders');
    await jobs.create();
    await old.jobs('orders').work(handler, quiet);
    await jobs.add('paid');
    await cluster.sleep(1_000);

    cluster.kill('a');
    const closed = old.close();
    await cluster.sleep(40_000);
    cluster.start('a');
    await closed;
    await jobs.work(handler, quiet);
    await jobs.idle();
    expect(writes).toEqual(['paid']);
  }));

const CONSUMERS = {
  worker: (client: LedgerClient, handler: Handler, options: object) => client.jobs('orders').work(handler, options),
  stream: (client: LedgerClient, handler: Handler, options: object) =>
    client.consumer({ ...STREAM, handler, ...options }).start(),
};
const KINDS = ['worker', 'stream'] as const;

/** @returns the client of a consumer that has got one message */
async function consumeOne(
  cluster: Cluster,
  kind: (typeof KINDS)[number],
  handler: Handler,
  options: object,
  message = {},
): Promise<LedgerClient> {
  const client = cluster.client();
  await client.admin().createTopic('orders', { queues: 1 });
  await client.admin().createTopic('alerts', { queues: 1 });
  await client.producer().send({ topic: 'orders', body: 'paid', ...message });
  await cluster.sleep(100);
  await CONSUMERS[kind](client, handler, typeof options === 'function' ? options(client) : options);
  await cluster.sleep(1_000);
  return client;
}

test.each(KINDS.flatMap((kind) => ['consumeTimeoutMs', 'releaseTimeoutMs'].map((option) => [kind, option] as const)))(
  'close() of a %s with a hung handler ends after %s',
  (kind, option) =>
    simulate(1, ['a'], async (cluster) => {
      const client = await consumeOne(cluster, kind, never, { ...quiet, [option]: MINUTE_MS });
      const beganMs = cluster.nowMs();
      await client.close();
      expect((cluster.nowMs() - beganMs) / MINUTE_MS).toBeCloseTo(1, 1);
    }),
);

test.each(KINDS.flatMap((kind) => ['onError', 'onExpired'].map((listener) => [kind, listener] as const)))(
  'close() of a %s waits for %s, which can still send',
  (kind, listener) =>
    simulate(1, ['a'], async (cluster) => {
      const sent: unknown[] = [];
      const options = (client: LedgerClient) => ({
        maxAttempts: 1,
        async [listener]() {
          await cluster.sleep(8_000);
          sent.push(await client.producer().send({ topic: 'alerts', body: 'look' }));
        },
      });
      const fail = () => Promise.reject(new Error('declined'));
      const client = await consumeOne(cluster, kind, fail, options, listener === 'onExpired' ? { ttlMs: 1 } : {});
      await client.close();
      expect(sent).toHaveLength(1);
    }),
);

test.each(KINDS.flatMap((kind) => [0, 2_000].map((delayMs) => [kind, delayMs] as const)))(
  'onError of a %s can await close() after %i ms',
  (kind, delayMs) =>
    simulate(1, ['a'], async (cluster) => {
      const closed = Promise.withResolvers();
      const options = (client: LedgerClient) => ({
        maxAttempts: 1,
        async onError() {
          if (delayMs > 0) await cluster.sleep(delayMs);
          await client.close();
          closed.resolve('closed');
        },
      });
      const client = await consumeOne(cluster, kind, () => Promise.reject(new Error('declined')), options);
      await client.close();
      expect(await closed.promise).toBe('closed');
    }),
);

test('a queue of an ordered stream moves when its handler has ended, also across a new leader', () =>
  simulate(1, ['a'], async (cluster) => {
    const { handler, writes } = slowAtFirst(cluster, 2 * MINUTE_MS, ({ queueId }) => queueId);
    const client = cluster.client();
    await client.admin().createTopic('orders', { queues: 2 });
    for (const queueId of [0, 1]) await sendTo(client, queueId, `paid ${queueId}`, `shipped ${queueId}`);
    await client.consumer({ ...STREAM, ordered: true, handler }).start();
    await cluster.sleep(1_000);

    const second = cluster.client().consumer({ ...STREAM, ordered: true, handler });
    await second.start();
    await cluster.sleep(30_000);
    cluster.kill('a');
    cluster.start('a');
    await cluster.sleep(30_000);
    expect(writes).toEqual([]);

    await cluster.sleep(MINUTE_MS + 5_000);
    for (const id of [0, 1])
      expect(writes.filter((text) => text.endsWith(`${id}`))).toEqual([`paid ${id}`, `shipped ${id}`]);
    expect(second.assignment.filter(({ topic }) => topic === 'orders')).toHaveLength(1);
  }));

test('a closing stream hands its idle queues to a new member, also those that it has just got', () =>
  simulate(1, ['a'], async (cluster) => {
    const options = { ...STREAM, ordered: true, allocateMessageQueueStrategy: 'averagely' } as const;
    const client = cluster.client();
    await client.admin().createTopic('orders', { queues: 8 });
    const { handler, writes } = slowAtFirst(cluster, MINUTE_MS);
    const slow = client.consumer({ ...options, handler });
    const quick = client.consumer({ ...options, handler });
    await Promise.all([slow.start(), quick.start()]);
    await cluster.sleep(1_000);
    const busy = slow.assignment.find(({ topic }) => topic === 'orders')?.queueId as number;
    await sendTo(client, busy, 'paid', 'shipped');
    await cluster.sleep(1_000);

    const closed = slow.close();
    await quick.close();
    const next = Array.from({ length: 7 }, () => client.consumer({ ...options, handler }));
    await Promise.all(next.map((consumer) => consumer.start()));
    await cluster.sleep(5_000);
    const moved = next.flatMap(({ assignment }) => assignment.filter(({ topic }) => topic === 'orders'));
    expect(moved.length).toBeGreaterThanOrEqual(6);
    expect(moved.map(({ queueId }) => queueId)).not.toContain(busy);

    await closed;
    await cluster.sleep(2_000);
    expect(writes).toEqual(['paid', 'shipped']);
  }));

test('the queue of an owner that dies while it releases moves after the session', () =>
  simulate(1, ['a'], async (cluster) => {
    const client = cluster.client();
    await client.admin().createTopic('orders', { queues: 2 });
    for (const queueId of [0, 1]) await sendTo(client, queueId, `paid ${queueId}`);
    const kill = Promise.withResolvers<() => void>();
    cluster.spawn('old', async (own, killIt) => {
      await own.consumer({ ...STREAM, handler: never }).start();
      kill.resolve(killIt);
    });
    await cluster.sleep(1_000);

    const writes: string[] = [];
    await client.consumer({ ...STREAM, handler: (message) => void writes.push(message.text()) }).start();
    await cluster.sleep(30_000);
    expect(writes).toEqual([]);
    (await kill.promise)();
    await cluster.sleep(15_000);
    expect(writes.sort()).toEqual(['paid 0', 'paid 1']);
  }));

test.each(KINDS)('close() of a %s ends although onError awaits a stored promise of it', (kind) =>
  simulate(1, ['a'], async (cluster) => {
    let closing: Promise<void> | undefined;
    const onError = () => cluster.sleep(2_000).then(() => closing);
    const client = await consumeOne(cluster, kind, () => Promise.reject(new Error('declined')), { onError });
    closing = client.close();
    await closing;
    expect(cluster.warnings).toEqual([expect.stringContaining('20 s for a call of onError')]);
  }),
);

test.each(KINDS)('without brokers, close() of a %s ends within two minutes of its hung handler', (kind) =>
  simulate(1, ['a'], async (cluster) => {
    const options = { ...quiet, consumeTimeoutMs: 10_000, ...(kind === 'worker' && { invisibleMs: 60 * MINUTE_MS }) };
    const client = await consumeOne(cluster, kind, never, options);
    cluster.kill('a');
    const beganMs = cluster.nowMs();
    await client.close();
    expect(cluster.nowMs() - beganMs).toBeLessThan(10_000 + 2 * MINUTE_MS);
  }),
);

test.each(['closes', 'hands its queues over'])(
  'a stream that %s keeps its running messages when the end of a seal gives it new epochs',
  (what) =>
    simulate(1, ['a'], async (cluster) => {
      const { handler, writes } = slowAtFirst(cluster, MINUTE_MS, ({ queueId }) => queueId);
      const client = cluster.client();
      await client.admin().createTopic('orders', { queues: 2 });
      const options = { ...STREAM, ordered: true, handler };
      for (const queueId of [0, 1]) await sendTo(client, queueId, `paid ${queueId}`);
      const first = client.consumer(options);
      await first.start();
      await cluster.sleep(1_000);

      const closed = what === 'closes' ? first.close() : null;
      await client.consumer(options).start();
      await client.admin().updateTopic('orders', { queues: 4 });
      const { body } = await client.jobs('orders').core.askLeader('a', Op.groupEndWait, { group: STREAM.group });
      expect(body.topics).toEqual(['orders']);
      await closed;
      await cluster.sleep(2 * MINUTE_MS);
      expect(writes.sort()).toEqual(['paid 0', 'paid 1']);
    }),
);
