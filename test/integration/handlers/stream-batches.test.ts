import { expect, test } from 'vitest';
import { consumerSettings } from '../../../src/client/consuming/consumer-settings.ts';
import type { ConsumerOptions } from '../../../src/index.ts';
import { simulate } from '../jobs/cluster.ts';

/** 25 messages arrive at intervals of 100 ms. @returns the batches of the five seconds from the first message on */
const batchesOf = (options: Partial<ConsumerOptions>) =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    await app.admin().createTopic('T', { queues: 1 });
    const sizes: number[] = [];
    await app
      .consumer({ group: 'g', topic: 'T', batchHandler: ({ length }) => sizes.push(length), ...options })
      .start();

    const producer = app.producer();
    for (let i = 0; i < 25; i++) await Promise.all([producer.send({ topic: 'T', body: 'x' }), sleep(100)]);
    await sleep(2_500);
    return sizes;
  });

test.each<[string, Partial<ConsumerOptions>, number[]]>([
  ['at once without batchWaitMs', { batchSize: 10 }, Array(25).fill(1)],
  ['when it is full', { batchSize: 10, batchWaitMs: 60_000 }, [10, 10]],
  ['when its first message has waited', { batchWaitMs: 750 }, [8, 8, 8, 1]],
  ['in the same way in an ordered stream', { batchSize: 10, batchWaitMs: 1_500, ordered: true }, [10, 10, 5]],
  ['when a prefetch limit keeps it from growing', { batchWaitMs: 60_000, prefetchMessagesPerQueue: 12 }, [12, 12]],
  ['with the messages that a rate allows during its wait', { batchWaitMs: 1_500, maxMessagesPerSecond: 4 }, [6, 6, 6]],
])('a batch begins %s', async (_, options, sizes) => {
  expect(await batchesOf(options)).toEqual(sizes);
});

test.each<[Partial<ConsumerOptions>, string]>([
  [{ handler: () => {}, batchWaitMs: 100 }, 'batchWaitMs needs a batchHandler'],
  [{ batchSize: 10 }, 'batchSize needs a batchHandler'],
  [{ batchHandler: () => {}, batchSize: 10, consumeMessageBatchMaxSize: 20 }, 'both set the size of a batch'],
])('the options %j are refused', (options, cause) => {
  expect(() => consumerSettings({ group: 'g', topic: 'T', ...options })).toThrow(cause);
});
