import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { simulate } from '../../jobs/cluster.ts';

test.each([
  ['Readable.from()', [expect.stringMatching(/consumer group audit.*read ahead.*for await/)]],
  ['a plain loop', []],
])('a failure behind %s warns if messages were read ahead', (kind, expected) =>
  simulate(1, ['a'], async ({ client, sleep, warnings }) => {
    const app = client();
    await app.admin().createTopic('orders', { queues: 1 });
    await app.producer().sendBatch(['1', '2', '3', '4'].map((body) => ({ topic: 'orders', body })));
    const consumer = app.consumer({ group: 'audit', topic: 'orders' });
    const read = async () => {
      for await (const _ of kind === 'a plain loop' ? consumer : Readable.from(consumer)) {
        await sleep(1_000);
        throw new Error('disk full');
      }
    };

    await expect(read()).rejects.toThrow('disk full');
    await sleep(1_000);

    expect(warnings).toEqual(expected);
    const { value } = await consumer[Symbol.asyncIterator]().next();
    expect(value.text()).toBe(kind === 'a plain loop' ? '1' : '2');
  }),
);

test.each([0, 1])('a failed Node stream that has finished none of %i messages gives no advice to replay', (messages) =>
  simulate(1, ['a'], async ({ client, sleep, warnings }) => {
    const app = client();
    await app.admin().createTopic('orders', { queues: 1 });
    if (messages > 0) await app.producer().send({ topic: 'orders', body: '1' });
    const consumer = app.consumer({ group: 'audit', topic: 'orders' });
    const stream = Readable.from(consumer, { highWaterMark: 1 }).on('error', () => {});
    stream.read();
    await sleep(1_000);
    expect(stream.readableLength).toBe(messages);

    stream.destroy(new Error('aborted'));
    await sleep(1_000);

    expect(warnings).toEqual([]);
    expect(await app.admin().backlog('audit')).toMatchObject({ lag: messages });
  }),
);
