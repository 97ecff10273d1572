import { describe, expect, test, vi } from 'vitest';
import type { Consumer } from '../../../../src/client/consuming/consumer.ts';
import type { ReceivedMessage } from '../../../../src/client/messages/message.ts';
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

async function received(group: ScriptedGroup, messages: AsyncIterator<ReceivedMessage>): Promise<ReceivedMessage> {
  const next = messages.next();
  await group.clock.run(100);
  return (await next).value;
}

describe.each([false, true])('a loop (ordered: %s)', (ordered) => {
  test('commits a message at its ack(), and needs no further call of next()', async () => {
    const { group, consumer, committed } = await setup(3, { ordered });
    const { ack } = await received(group, consumer[Symbol.asyncIterator]());
    await group.clock.run(1_000);
    expect(committed()).toBe(0);

    await Promise.all([ack(), ack()]);
    await group.clock.run(1_000);
    expect(committed()).toBe(1);
  });

  test('that asks before an outcome ends with an error, and the next loop gets its message', async () => {
    const { group, consumer, committed } = await setup(3, { ordered });
    const messages = consumer[Symbol.asyncIterator]();
    const { msgId } = await received(group, messages);

    await expect(messages.next()).rejects.toMatchObject({
      code: 'BAD_REQUEST',
      message: expect.stringMatching(`${msgId}.*message\\.ack\\(\\).*batchHandler`),
    });
    expect(await messages.next()).toMatchObject({ done: true });
    expect(await received(group, consumer[Symbol.asyncIterator]())).toMatchObject({ msgId, reconsumeTimes: 0 });
    await group.clock.run(1_000);
    expect(committed()).toBe(0);
  });

  test.each([false, true])('whose calls of next() overlap gets no message (prefetched: %s)', async (isPrefetched) => {
    const { group, consumer } = await setup(3, { ordered });
    if (isPrefetched) {
      await (await received(group, consumer[Symbol.asyncIterator]())).ack();
    }
    const messages = consumer[Symbol.asyncIterator]();
    const calls = Promise.allSettled([messages.next(), messages.next()]);
    await group.clock.run(100);

    expect(await calls).toMatchObject([{ value: { done: true } }, { reason: { code: 'BAD_REQUEST' } }]);
    expect((await received(group, consumer[Symbol.asyncIterator]())).text()).toBe(isPrefetched ? 'm1' : 'm0');
  });

  test('that is left while it waits ends', async () => {
    const { group, consumer } = await setup(0, { ordered });
    const messages = consumer[Symbol.asyncIterator]();
    const next = messages.next();
    await group.clock.run(100);
    await messages.return?.();
    expect([await next, await messages.next()]).toMatchObject([{ done: true }, { done: true }]);
  });

  test('can acknowledge its message after it has ended', async () => {
    const { group, consumer, committed } = await setup(3, { ordered });
    const messages = consumer[Symbol.asyncIterator]();
    const message = await received(group, messages);
    await messages.return?.();
    await group.clock.run(1_000);

    await message.ack();
    expect((await received(group, consumer[Symbol.asyncIterator]())).text()).toBe('m1');
    await group.clock.run(1_000);
    expect(committed()).toBe(1);
  });

  test('cannot acknowledge a message that has gone to another loop', async () => {
    const { group, consumer, committed } = await setup(3, { ordered });
    const messages = consumer[Symbol.asyncIterator]();
    const message = await received(group, messages);
    message.body.fill(0);
    await messages.return?.();
    const again = await received(group, consumer[Symbol.asyncIterator]());

    await message.ack();
    await group.clock.run(1_000);
    expect([Buffer.from(again.body).toString(), committed()]).toEqual(['m0', 0]);
  });

  test('shares the messages with another one, which waits only for an order', async () => {
    const { group, consumer } = await setup(4, { ordered });
    const first = await received(group, consumer[Symbol.asyncIterator]());
    const seen: string[] = [];
    void consumer[Symbol.asyncIterator]()
      .next()
      .then(({ value }) => seen.push(value.text()));
    await group.clock.run(100);
    expect(seen).toEqual(ordered ? [] : ['m1']);

    await first.ack();
    await group.clock.run(100);
    expect(seen).toEqual(['m1']);
  });
});

test('an ordered loop that waits gets the message that another one leaves', async () => {
  const { group, consumer } = await setup(4, { ordered: true });
  const one = consumer[Symbol.asyncIterator]();
  await received(group, one);
  const next = consumer[Symbol.asyncIterator]().next();
  await group.clock.run(100);

  await one.return?.();
  await group.clock.run(100);
  expect((await next).value.text()).toBe('m0');
});

test('a call of next() fails with the start, and the next one tries again', async () => {
  const group = new ScriptedGroup();
  const nowhere = group.client({ endpoints: 'ws://nowhere:1' });
  const messages = nowhere.consumer({ group: 'cg', topics: ['t'], sessionTimeoutMs: 1_000 })[Symbol.asyncIterator]();
  for (let round = 0; round < 2; round++) {
    const failed = messages.next().catch(({ code }) => code);
    await group.clock.run(2_000);
    expect(await failed).toBe('NO_ROUTE');
  }
});

describe.each(['consumer', 'client'] as const)('close() of the %s', (closed) => {
  test('waits for the step of a loop that its caller has started, and commits it', async () => {
    const { group, committed, ...parts } = await setup(3);
    const step = Promise.withResolvers<void>();
    const loop = async () => {
      for await (const { ack } of parts.consumer) await step.promise.then(ack);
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
      for await (const { offset, ack } of parts.consumer) {
        if (offset === 1) {
          await step.promise;
          await parts[closed].close();
          onClosed(committed());
        }
        await ack();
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
  async function* passedOn() {
    for await (const message of consumer) yield message;
  }
  const loop = async () => {
    for await (const { offset, ack } of passedOn()) {
      if (offset === 1) onClosed(await consumer.close());
      await ack();
    }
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
      for await (const { offset, ack } of consumer) {
        if (offset === 0) void signal.promise.then(() => consumer.close()).then(onClosed);
        if (offset === lastOffset) await new Promise(() => signal.resolve());
        await ack();
      }
    };
    void loop();
    await group.clock.run(3_000);
    expect(onClosed).toHaveBeenCalledTimes(lastOffset === 0 ? 1 : 0);
  },
);
