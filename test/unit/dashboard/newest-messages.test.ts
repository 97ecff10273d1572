import { expect, test } from 'vitest';
import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { MessageQueue } from '../../../src/client/messages/message-queue.ts';
import type { Cluster } from '../../../src/dashboard/cluster.ts';
import type { TopicState } from '../../../src/dashboard/readings/lists.ts';
import { type NewestMessages, newestMessages } from '../../../src/dashboard/search/newest-messages.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { BrokerGroups } from '../../tools/support/broker-groups.ts';

const MB = 1_000_000;

/**
 * A topic with one queue for each list of store times, spread over the broker groups a and b. Holes in a list are gaps.
 */
class Queues {
  readonly topic: TopicState;
  readBytes = 0;
  /** A broker group that gives the ranges of its queues, and then no messages. */
  lost = '';
  readonly #times: ReadonlyMap<string, readonly number[]>;
  readonly #messageBytes: number;

  constructor(times: readonly (readonly number[])[], messageBytes: number) {
    const places = times.map((_, at) => ({ brokerName: at % 2 === 0 ? 'a' : 'b', queueId: at }));
    this.#times = new Map(
      places.map((place, at) => [`${place.brokerName}/${place.queueId}`, times[at] as readonly number[]]),
    );
    this.#messageBytes = messageBytes;
    const parts = ['a', 'b'].map((describedBy) => ({
      describedBy,
      queues: places.filter(({ brokerName }) => brokerName === describedBy),
    }));
    this.topic = { topic: 'orders', parts } as unknown as TopicState;
  }

  async page(cursor: string | null): Promise<{ times: number[]; next: string | null; failed: string[] }> {
    const { messages, next, failed } = await newestMessages(this.#cluster(), this.topic, null, cursor);
    return {
      times: messages.map(({ storeTimeMs }) => storeTimeMs),
      next,
      failed: failed.map(({ brokerName }) => brokerName),
    };
  }

  /** The messages of each page. */
  async pages(): Promise<(readonly ReceivedMessage[])[]> {
    const pages: (readonly ReceivedMessage[])[] = [];
    let cursor: string | null = null;
    do {
      const { messages, next }: NewestMessages = await newestMessages(this.#cluster(), this.topic, null, cursor);
      // It is part of an address, and proxies refuse long ones.
      expect(next?.length ?? 0).toBeLessThan(100);
      pages.push(messages);
      cursor = next;
    } while (cursor !== null);
    return pages;
  }

  #cluster(): Cluster {
    const timesOf = ({ brokerName, queueId }: MessageQueue): readonly number[] =>
      this.#times.get(`${brokerName}/${queueId}`) ?? [];
    const messages = {
      range: async (queue: MessageQueue, timeMs: number) => {
        const times = timesOf(queue);
        const [timeOffset = times.length] = Object.entries(times).find(([, each]) => each >= timeMs) ?? [];
        return { minOffset: 0, maxOffset: times.length, timeOffset: Number(timeOffset) };
      },
      pull: async (queue: MessageQueue, offset: number, { maxMessages }: { maxMessages: number }) => {
        if (queue.brokerName === this.lost) throw new LedgerError('NO_ROUTE');
        // An answer has at most three messages, as with large ones.
        const found = Object.keys(timesOf(queue))
          .map(Number)
          .filter((at) => at >= offset)
          .slice(0, Math.min(3, maxMessages));
        this.readBytes += found.length * this.#messageBytes;
        return {
          messages: found.map((at) => ({
            ...queue,
            storeTimeMs: timesOf(queue)[at],
            offset: at,
            sizeBytes: this.#messageBytes,
          })),
          nextOffset: (found.at(-1) ?? timesOf(queue).length - 1) + 1,
        };
      },
    };
    return { messages, port: new BrokerGroups().port() } as unknown as Cluster;
  }
}

test('the pages have every message once, newest first, although most are in one queue', async () => {
  const busy = Array.from({ length: 130 }, (_, at) => 1_000 + 10 * at);
  const queues = new Queues([busy, [5, 1_755, 2_291], [], [1_001, 2_295]], 100);
  const seen: number[] = [];
  let cursor: string | null = null;
  do {
    const { times, next }: { times: number[]; next: string | null } = await queues.page(cursor);
    expect(times.length).toBe(Math.min(50, 135 - seen.length));
    seen.push(...times);
    cursor = next;
  } while (cursor !== null);
  expect(seen).toEqual([...busy, 5, 1_755, 2_291, 1_001, 2_295].sort((a, b) => b - a));
});

test.each([
  ['small', 100],
  ['large', 4 * MB],
])('the pages have each %s message of 300 queues once, although many share their time', async (_, bytes) => {
  const few = Array.from({ length: 299 }, (_, queue) => Array.from({ length: queue % 3 }, (_, at) => at + (queue % 5)));
  const times = [...few, Array.from({ length: 140 }, (_, at) => (at < 70 ? 3 : at))];

  const messages = (await new Queues(times, bytes).pages()).flat();
  expect(messages.map(({ storeTimeMs }) => storeTimeMs)).toEqual(times.flat().sort((a, b) => b - a));
  expect(new Set(messages.map(({ queueId, offset }) => `${queueId}/${offset}`)).size).toBe(messages.length);
});

test('a topic with too many queues to read is refused', async () => {
  const queues = new Queues(
    Array.from({ length: 4_097 }, () => [1]),
    100,
  );
  await expect(queues.page(null)).rejects.toThrow('has 4,097 queues');
});

test('large messages are read only as far as the page shows them', async () => {
  const queues = new Queues(
    Array.from({ length: 24 }, (_, queue) => Array.from({ length: 100 }, (_, at) => 100 * at + queue)),
    MB,
  );
  expect((await queues.page(null)).times.length).toBe(50);
  expect(queues.readBytes).toBeLessThanOrEqual(100 * MB);
});

test('a broker group that stops answering is named, and the page has the messages of the other', async () => {
  const queues = new Queues(
    [
      [1, 3],
      [2, 4],
    ],
    100,
  );
  queues.lost = 'b';
  expect(await queues.page(null)).toEqual({ times: [3, 1], next: null, failed: ['b'] });
});

test('the pages continue over gaps of millions of offsets', async () => {
  const offsets = [3, 900_000, ...Array.from({ length: 120 }, (_, at) => 2_000_000 + at), 5_000_000, 9_000_000];
  const times: number[] = [];
  for (const offset of offsets) times[offset] = offset;
  const queues = new Queues([times], 100);

  const first = await queues.page(null);
  const second = await queues.page(first.next);
  const third = await queues.page(second.next);
  expect([[...first.times, ...second.times, ...third.times], third.next]).toEqual([offsets.toReversed(), null]);
});
