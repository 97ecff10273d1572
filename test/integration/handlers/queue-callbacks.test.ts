import { expect, test } from 'vitest';
import type { Consumer, ConsumerOptions, MessageQueue } from '../../../src/index.ts';
import { type Cluster, simulate } from '../jobs/cluster.ts';

interface Scene extends Cluster {
  /** What has happened to each queue, without immediate repetitions. */
  histories(): string[];
  join(name: string, options?: Partial<ConsumerOptions>): Promise<Consumer>;
}

/** Two queues in each broker group have a backlog. Handlers and callbacks take a while. */
const withStream = (brokerNames: readonly string[], run: (scene: Scene) => Promise<void>) =>
  simulate(1, brokerNames, async (cluster) => {
    const { client, sleep } = cluster;
    const app = client();
    await app.admin().createTopic('T', { queues: 2 });
    const producer = app.producer();
    const queues = await app.pullConsumer().queues('T');
    await Promise.all(
      queues.map((queue) => producer.sendBatch(Array.from({ length: 500 }, () => ({ topic: 'T', queue, body: 'x' })))),
    );

    const events = new Map<string, string[]>();
    const note = (event: string, { topic, brokerName, queueId }: MessageQueue) => {
      const key = `${topic} ${brokerName} ${queueId}`;
      if (events.get(key)?.at(-1) !== event) events.set(key, [...(events.get(key) ?? []), event]);
    };
    // An overlap shows, because each step is noted at its begin and at its end.
    const step = async (event: string, own: readonly MessageQueue[], ms: number) => {
      for (const queue of own) note(event, queue);
      await sleep(ms);
      for (const queue of own) note(event, queue);
    };
    const join = async (name: string, options = {}) => {
      const consumer = client().consumer({
        group: 'g',
        topic: 'T',
        ordered: true,
        consumeFromWhere: 'first',
        onAssigned: (own) => step(`${name} gets`, own, 700),
        onRevoked: (own, { isLost }) => step(`${name} ${isLost ? 'loses' : 'gives'}`, own, 700),
        handler: (_, { queue }) => step(`${name} runs`, [queue], 300),
        ...options,
      });
      await consumer.start();
      await sleep(8_000);
      return consumer;
    };
    await run({ ...cluster, join, histories: () => [...events.values()].map((history) => history.join(', ')) });
  });

const X = 'x gets, x runs, x gives';

test('each owner prepares a queue before its first message, and gives it up before the next owner gets it', () =>
  withStream(['a', 'b', 'c'], async ({ join, sleep, histories }) => {
    const x = await join('x');
    const y = await join('y');
    expect(histories().filter((history) => history.includes('y runs')).length).toBeGreaterThanOrEqual(3);

    await x.close();
    await sleep(5_000);
    await y.close();
    expect(histories()).toEqual(Array(6).fill(`${X}, y gets, y runs, y gives`));
  }));

test('a broadcasting consumer gets all queues', () =>
  withStream(['a'], async ({ join, histories }) => {
    await (await join('x', { messageModel: 'broadcasting' })).close();
    expect(histories()).toEqual([X, X]);
  }));

test('the queues of a deleted topic are lost', () =>
  withStream(['a'], async ({ client, join, sleep, histories }) => {
    const x = await join('x', { handler: () => {}, onError: () => {} });
    await client().admin().deleteTopic('T');
    await sleep(10_000);
    await x.close();
    expect(histories()).toEqual(Array(2).fill('x gets, x loses'));
  }));

test('with releaseTimeoutMs, a slow onRevoked does not stop the handover, is reported, and ends before the queue is assigned again', () =>
  withStream(['a'], async ({ join, sleep, histories }) => {
    const errors: string[] = [];
    const slow = Promise.withResolvers<void>();
    const onError = (error: unknown) => errors.push(String(error));
    await join('x', { onRevoked: () => slow.promise, onError, releaseTimeoutMs: 5_000 });
    await (await join('y')).close();
    await sleep(3_000);
    expect(histories()).toContain('x gets, x runs, y gets, y runs, y gives');
    expect(errors).toEqual([expect.stringContaining('onRevoked has run for 10 s')]);

    slow.resolve();
    await sleep(3_000);
    expect(histories()).toContain('x gets, x runs, y gets, y runs, y gives, x gets, x runs');
  }));

test('an onRevoked that had to wait until the queue had moved calls it lost', () =>
  withStream(['a'], async ({ join, sleep, histories }) => {
    await join('x', { onAssigned: () => sleep(20_000), onError: () => {}, releaseTimeoutMs: 5_000 });
    await join('y', { handler: () => {} });
    await sleep(8_000);
    expect(histories()).toContain('y gets, x loses');
  }));

test('the errors of both callbacks go to onError, and no message starts before onAssigned has succeeded', () =>
  withStream(['a'], async ({ join }) => {
    const events: unknown[] = [];
    const x = await join('x', {
      onAssigned: (queues) => (events.length < 2 ? Promise.reject('first') : events.push(`${queues.length} loaded`)),
      onRevoked: () => Promise.reject('second'),
      handler: () => void events.push('runs'),
      onError: (error) => events.push(error),
    });
    await x.close();
    expect(events).toEqual(['first', 'first', '2 loaded', ...Array(1_000).fill('runs'), 'second']);
  }));

test('an onAssigned that keeps failing holds up no handover, and is repeated only while the queue is owned', () =>
  withStream(['a'], async ({ join, sleep, histories }) => {
    const sizes: number[] = [];
    const onAssigned = (queues: readonly MessageQueue[]) => Promise.reject(sizes.push(queues.length));
    const x = await join('x', { onAssigned, onError: () => {} });
    await join('y');
    expect([sizes[0], sizes.at(-1), histories()]).toEqual([2, 1, ['x gives, y gets, y runs']]);

    await x.close();
    const calls = sizes.length;
    await sleep(5_000);
    expect(sizes).toHaveLength(calls);
  }));

test.each(['onAssigned', 'onRevoked'] as const)('%s can await close(), which does not wait for its caller', (name) =>
  withStream(['a'], async ({ join, sleep }) => {
    const started = Promise.withResolvers<Consumer>();
    const first = Promise.withResolvers<string>();
    const closing = async () => {
      const consumer = await started.promise;
      void sleep(1_000).then(() => first.resolve('waiting'));
      await consumer.close();
      first.resolve('closed');
    };
    started.resolve(await join('x', { [name]: closing }));
    await join('y');
    expect(await first.promise).toBe('closed');
  }),
);
