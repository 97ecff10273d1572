import type { Ours } from '../ours.ts';
import type { Row } from '../row.ts';
import { bodyOf, drainRate, firstAttempts, numberOf, times } from '../work.ts';

/** A new topic with numbered messages. The even ones have the property `parity: 'even'`. */
export async function filledTopic(ours: Ours, messages: number): Promise<string> {
  const topic = ours.newName();
  await ours.client.admin().createTopic(topic, { queues: 8 });
  await using producer = ours.client.producer();
  const messageOf = (at: number) => ({
    topic,
    body: bodyOf(at),
    properties: { parity: at % 2 === 0 ? 'even' : 'odd' },
  });
  for (let from = 0; from < messages; from += 10_000)
    await Promise.all(times(Math.min(10_000, messages - from), (at) => producer.send(messageOf(from + at))));
  return topic;
}

async function started<Consumer extends { start(): Promise<void> }>(consumer: Consumer): Promise<Consumer> {
  await consumer.start();
  return consumer;
}

const readerOf = (topic: string) => ({ group: topic, topic, consumeFromWhere: 'first' }) as const;

export const PLAIN_STREAM: Row = {
  name: 'stream-plain',
  title: 'a consumer reads a stream',
  size: 100_000,
  async ours(ours, size) {
    const reader = readerOf(await filledTopic(ours, size));
    return drainRate(size, (done) =>
      started(ours.client.consumer({ ...reader, handler: (message) => done.add(numberOf(message.text())) })),
    );
  },
};

export const STREAM_ROWS: readonly Row[] = [
  PLAIN_STREAM,
  {
    name: 'stream-fails',
    title: 'each message fails once, and waits 1 ms',
    size: 20_000,
    plain: PLAIN_STREAM,
    async ours(ours, size) {
      const reader = readerOf(await filledTopic(ours, size));
      const mustFail = firstAttempts(size);
      return drainRate(size, (done) =>
        started(
          ours.client.consumer({
            ...reader,
            onError: () => {},
            handler: (message, context) => {
              const at = numberOf(message.text());
              if (!mustFail(at)) return done.add(at);
              context.retryDelayMs = 1;
              throw new Error('the service is down');
            },
          }),
        ),
      );
    },
  },
  {
    name: 'sql-filter',
    title: 'an SQL filter passes half of the messages; the rate counts all',
    size: 100_000,
    plain: PLAIN_STREAM,
    async ours(ours, size) {
      const reader = { ...readerOf(await filledTopic(ours, size)), sql: "parity = 'even'" };
      const passed = Math.ceil(size / 2);
      const rate = await drainRate(passed, (done) =>
        started(ours.client.consumer({ ...reader, handler: (message) => done.add(numberOf(message.text()) / 2) })),
      );
      return (rate * size) / passed;
    },
  },
];
