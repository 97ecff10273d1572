import { describe, expect, test, vi } from 'vitest';
import type { Consumer } from '../../../../src/client/consuming/consumer.ts';
import type { ReceivedMessage } from '../../../../src/client/message.ts';
import type { ConsumerOptions } from '../../../../src/client/options.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

const numbered = (count: number, from = 0): string[] => Array.from({ length: count }, (_, i) => `m${from + i}`);

/** A consumer, not started yet, of one queue with `count` messages, and the offset that its group has committed. */
async function setup(count: number, options: Partial<ConsumerOptions> = {}) {
  const group = new ScriptedGroup();
  const queues = [{ topic: 't', queueId: 0, committedOffset: 0, epoch: 1 }];
  group.assignment = { group: 'cg', member: '', epoch: 1, queues, revoking: [] };
  const client = group.client();
  const producer = client.producer();
  for (const body of numbered(count)) void producer.send({ topic: 't', body });
  await group.clock.run(50);
  const consumer: Consumer = client.consumer({ group: 'cg', topics: ['t'], ...options });
  return { group, client, consumer, committed: () => group.committed.get(0) ?? 0 };
}
const textOf = ({ value }: IteratorResult<ReceivedMessage>): string | undefined => value?.text();

describe('iteration', () => {
  test.each([false, true])(
    'calls of next() that overlap: each has its message, in order, and none is acknowledged unseen (ordered: %s)',
    async (ordered) => {
      const { group, consumer, committed } = await setup(10, { ordered });
      const messages = consumer[Symbol.asyncIterator]();
      for (let round = 0; round < 5; round++) {
        const calls = Promise.all([messages.next(), messages.next()]);
        await group.clock.run(500);
        expect((await calls).map(textOf)).toEqual(numbered(2, 2 * round));
        expect(committed()).toBe(2 * round);
      }
      void messages.next();
      void messages.next();
      await group.clock.run(500);
      expect(committed()).toBe(10);
    },
  );

  test('a caller that is some calls ahead: what it has not come to is not acknowledged, and the bounds of prefetching never stop it', async () => {
    const { group, consumer, committed } = await setup(200, {
      prefetchMessagesPerQueue: 8,
      pullBatchSize: 4,
      commitIntervalMs: 10,
    });
    const messages = consumer[Symbol.asyncIterator]();
    const ahead = Array.from({ length: 4 }, () => messages.next());
    const seen: (string | undefined)[] = [];
    for (let i = 0; i < 200; i++) {
      await group.clock.run(20);
      expect(committed()).toBe(i);
      seen.push(textOf(await (ahead.shift() as Promise<IteratorResult<ReceivedMessage>>)));
      ahead.push(messages.next());
    }
    expect(seen).toEqual(numbered(200));
  });

  test('left while calls wait: they end, later ones too, and the next loop begins with what was at hand', async () => {
    const { group, consumer } = await setup(2);
    const messages = consumer[Symbol.asyncIterator]();
    const calls = [messages.next(), messages.next(), messages.next()];
    await group.clock.run(100);
    await messages.return?.();
    expect((await Promise.all([...calls, messages.next()])).map(({ done }) => done)).toEqual([
      false,
      false,
      true,
      true,
    ]);
    const next = consumer[Symbol.asyncIterator]();
    const again = Promise.all([next.next(), next.next()]);
    await group.clock.run(100);
    expect((await again).map(textOf)).toEqual(numbered(2));
  });

  test('in order, the messages of a queue are in one loop at a time', async () => {
    const { group, consumer } = await setup(4, { ordered: true });
    const [one, other] = [consumer[Symbol.asyncIterator](), consumer[Symbol.asyncIterator]()];
    const first = [one.next(), one.next()];
    await group.clock.run(100);
    expect((await Promise.all(first)).map(textOf)).toEqual(numbered(2));
    const seen: (string | undefined)[] = [];
    void other.next().then((result) => seen.push(textOf(result)));
    await group.clock.run(100);
    expect(seen).toEqual([]);
    await one.return?.();
    await group.clock.run(100);
    expect(seen).toEqual(['m0']);
  });

  test('calls that wait for one start fail with it, and the next one tries again', async () => {
    const group = new ScriptedGroup();
    const nowhere = group.client({ endpoints: 'ws://nowhere:1' });
    const messages = nowhere.consumer({ group: 'cg', topics: ['t'], sessionTimeoutMs: 1_000 })[Symbol.asyncIterator]();
    for (let round = 0; round < 2; round++) {
      const failed = Promise.allSettled([messages.next(), messages.next()]);
      await group.clock.run(2_000);
      expect((await failed).map(({ status }) => status)).toEqual(['rejected', 'rejected']);
    }
  });
});

describe.each(['consumer', 'client'] as const)('close() of the %s', (closed) => {
  test('waits for the step of a loop that its caller has started, and commits it', async () => {
    const { group, committed, ...parts } = await setup(3);
    const step = Promise.withResolvers<void>();
    const loop = async () => {
      for await (const _ of parts.consumer) await step.promise;
    };
    void loop();
    await group.clock.run(100);

    const onClosed = vi.fn();
    void parts[closed].close().then(onClosed);
    await group.clock.run(3_000);
    expect(onClosed).not.toHaveBeenCalled();

    step.resolve();
    await group.clock.run(500);
    expect([onClosed.mock.calls.length, committed()]).toEqual([1, 1]);
  });

  test.each([false, true])('does not wait for a loop that awaits it (closing already: %s)', async (isClosing) => {
    const { group, committed, ...parts } = await setup(3, { releaseTimeoutMs: 60_000 });
    const step = Promise.withResolvers<void>();
    const onClosed = vi.fn();
    const loop = async () => {
      for await (const { offset } of parts.consumer) {
        if (offset === 0) continue;
        await step.promise;
        await parts[closed].close();
        onClosed(committed());
      }
    };
    void loop();
    await group.clock.run(50);

    if (isClosing) void parts[closed].close();
    step.resolve();
    await group.clock.run(500);
    expect(onClosed.mock.calls).toEqual([[1]]);
  });
});

test('close() does not wait for a loop that awaits it behind a generator', async () => {
  const { group, consumer } = await setup(3);
  const onClosed = vi.fn();
  async function* offsets() {
    for await (const { offset } of consumer) yield offset;
  }
  const loop = async () => {
    for await (const offset of offsets()) if (offset === 1) onClosed(await consumer.close());
  };
  void loop();
  await group.clock.run(500);
  expect(onClosed).toHaveBeenCalled();
});

test.each([0, 1])(
  'a close() that step 0 has prepared, called during step %i, waits only for another step',
  async (lastOffset) => {
    const { group, consumer } = await setup(3);
    const signal = Promise.withResolvers<void>();
    const onClosed = vi.fn();
    const loop = async () => {
      for await (const { offset } of consumer) {
        if (offset === 0) void signal.promise.then(() => consumer.close()).then(onClosed);
        if (offset === lastOffset) await new Promise(() => signal.resolve());
      }
    };
    void loop();
    await group.clock.run(3_000);
    expect(onClosed).toHaveBeenCalledTimes(lastOffset === 0 ? 1 : 0);
  },
);
