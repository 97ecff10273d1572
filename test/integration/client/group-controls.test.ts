import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { type CommonConsumerOptions, type Handler, LedgerClient } from '../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';

const WAIT = { timeout: 30_000, interval: 20 };
const HOUR_MS = 3_600_000;

let broker: TestBroker;
let client: LedgerClient;
let topics = 0;
beforeAll(async () => {
  broker = await startTestBroker();
  client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
});
afterAll(async () => {
  await client.close();
  await broker.stop();
});

/** A topic of one queue with these messages, and a group of the same name. */
async function topicWith(...bodies: string[]): Promise<{ topic: string; group: string; consumeFromWhere: 'first' }> {
  const topic = `t${topics++}`;
  await client.admin().createTopic(topic, { queues: 1 });
  await client.producer().sendBatch(bodies.map((body) => ({ topic, body })));
  return { topic, group: topic, consumeFromWhere: 'first' };
}

/** The leader answers requests of a connection in order, so its earlier pushes have arrived afterwards. */
async function roundTrips(group: string): Promise<void> {
  for (let i = 0; i < 3; i++) await client.admin().groupControls(group);
}

describe.each(['consumer', 'popConsumer'] as const)('%s', (kind) => {
  async function start(
    options: CommonConsumerOptions & { consumeFromWhere: 'first'; handler: Handler },
  ): Promise<void> {
    const consumer = client[kind]({ onError: () => undefined, ...options });
    onTestFinished(() => consumer.close());
    await consumer.start();
  }

  test.each([
    [1, false],
    [50, false],
    [50, true],
  ])(
    'follows the limit and the delays of its group, not its own %i attempts (ordered: %s)',
    async (maxAttempts, ordered) => {
      const place = await topicWith('bad');
      await client.admin().setGroupSettings(place.group, { maxAttempts: 3, retryDelaysMs: [1, 20] });
      const lasts: unknown[] = [];
      const own = { maxAttempts, ordered, retryBackoffBaseMs: HOUR_MS, retryJitter: false };
      await start({
        ...place,
        ...own,
        handler: () => Promise.reject(new Error('no')),
        onError: (_, failed) => lasts.push(failed?.isLastAttempt),
      });
      const listed = async () => (await client.admin().deadLetters(place.group).list()).letters;
      await vi.waitFor(async () => expect(await listed()).toMatchObject([{ attempts: 3, reason: 'Error: no' }]), WAIT);
      expect(lasts).toEqual([false, false, true]);
    },
  );

  test('handles messages in order if its group says so', async () => {
    const place = await topicWith('a', 'b', 'c');
    await client.admin().setGroupSettings(place.group, { order: 'queue', retryDelaysMs: [30] });
    const calls: string[] = [];
    const handler: Handler = async (message, { attempt }) => {
      calls.push(message.text());
      if (message.text() === 'a' && attempt === 1) throw new Error('once');
    };
    await start({ ...place, concurrency: 8, handler });
    await vi.waitFor(() => expect(calls).toEqual(['a', 'a', 'b', 'c']), WAIT);
  });

  test('starts no prefetched message while its group is paused, and counts no attempt', async () => {
    const place = await topicWith('a', 'b', 'c');
    const running = Promise.withResolvers<void>();
    const calls: string[] = [];
    const handler: Handler = (message, { attempt }) => {
      calls.push(`${message.text()}${attempt}`);
      return running.promise;
    };
    await start({ ...place, ordered: true, handler });
    await vi.waitFor(() => expect(calls).toEqual(['a1']), WAIT);
    await client.admin().pauseGroup(place.group);
    await roundTrips(place.group);
    running.resolve();
    await vi.waitFor(async () => expect(await client.admin().lag(place.group)).toBeLessThan(3), WAIT);
    expect(calls).toEqual(['a1']);
    await client.admin().resumeGroup(place.group);
    await vi.waitFor(() => expect(calls).toEqual(['a1', 'b1', 'c1']), WAIT);
  });
});

test('backOff() pauses the group and returns the message without an attempt', async () => {
  const place = await topicWith('a');
  const attempts: number[] = [];
  const errors: unknown[] = [];
  await using consumer = client.popConsumer({
    ...place,
    onError: (error) => errors.push(error),
    handler: ({ backOff }, { attempt }) => (attempts.push(attempt) === 1 ? backOff(24 * HOUR_MS + 0.5) : undefined),
  });
  await consumer.start();
  const pauseOf = async () => (await client.admin().groupControls(place.group)).groups[0]?.pause;
  await vi.waitFor(async () => expect(await pauseOf()).toMatchObject({ isBackOff: true }), WAIT);
  expect((await pauseOf())?.leftMs).toBeGreaterThan(23 * HOUR_MS);
  await roundTrips(place.group);
  expect(attempts).toEqual([1]);
  await client.admin().resumeGroup(place.group);
  await vi.waitFor(async () => expect(await client.admin().lag(place.group)).toBe(0), WAIT);
  expect([attempts, errors]).toEqual([[1, 1], []]);
});

test('a concurrency holds over all consumers, and a message that waits for its retry takes no place', async () => {
  const place = await topicWith('bad', 'bad', ...Array<string>(40).fill('good'));
  await client.admin().limitGroup(place.group, place.topic, { concurrency: 2 });
  const count = { running: 0, most: 0, done: 0 };
  const handler: Handler = async (message) => {
    if (message.text() === 'bad') throw new Error('no');
    count.most = Math.max(count.most, ++count.running);
    await roundTrips(place.group);
    count.running--;
    count.done++;
  };
  const options = {
    ...place,
    handler,
    concurrency: 8,
    retryBackoffBaseMs: HOUR_MS,
    retryJitter: false,
    onError: () => undefined,
  };
  await using one = client.popConsumer(options);
  await using two = client.popConsumer(options);
  await Promise.all([one.start(), two.start()]);
  await vi.waitFor(() => expect(count.done).toBe(40), WAIT);
  expect(count.most).toBe(2);
});

test('mistakes are refused with their remedy', async () => {
  const { topic, group } = await topicWith('a');
  const admin = client.admin();
  await expect(admin.setGroupSettings(group, { retryMaxTimes: 3 } as never)).rejects.toThrow('use maxAttempts');
  await expect(admin.setGroupSettings(group, { retryDelaysMs: [] })).rejects.toThrow('1 to 32 delays');
  await expect(admin.pauseGroup('')).rejects.toThrow('BAD_NAME');
  await expect(admin.limitGroup(group, topic, {})).rejects.toThrow('removeGroupLimit()');
  await expect(admin.limitGroup(group, topic, { perMs: 5, concurrency: 1 })).rejects.toThrow('perMs needs messages');
  await expect(admin.limitGroup(group, 'missing', { messages: 1 })).rejects.toThrow('TOPIC_NOT_FOUND');
});
