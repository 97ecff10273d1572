/** Loops over a consumer, and the readers of Node.js and RxJS that call its iterator. */
import { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { concatMap, from, lastValueFrom } from 'rxjs';
import { describe, expect, test } from 'vitest';
import { type LedgerClient, NonRetryableError, type ReceivedMessage } from '../../../../src/index.ts';
import { type Cluster, simulate } from '../../jobs/cluster.ts';

type Source = AsyncIterable<ReceivedMessage>;
type Write = (message: ReceivedMessage) => Promise<void>;
type Reader = (source: Source, write: Write) => Promise<unknown>;

const AUDIT = { group: 'audit', topic: 'orders', consumeFromWhere: 'first' } as const;
const BODIES = Array.from({ length: 40 }, (_, at) => String(at));

const sink = (write: Write) =>
  new Writable({ objectMode: true, write: (message, _encoding, done) => void write(message).then(() => done()) });

async function loop(source: Source, write: Write): Promise<void> {
  for await (const message of source) await write(message);
}

async function* passOn(source: Source) {
  for await (const message of source) yield message;
}

const READING_AHEAD: Record<string, Reader> = {
  'a loop that collects rows': async (source, write) => {
    const rows: ReceivedMessage[] = [];
    for await (const message of source) if (rows.push(message) === 10) await Promise.all(rows.splice(0).map(write));
  },
  'a loop that does not await its writes': async (source, write) => {
    for await (const message of source) void write(message);
  },
  'two loops over one iterator': (source, write) => {
    const iterator = source[Symbol.asyncIterator]();
    const shared = { [Symbol.asyncIterator]: () => iterator };
    return Promise.all([loop(shared, write), loop(shared, write)]);
  },
  'pipeline()': (source, write) => pipeline(source, sink(write)),
  'pipeline() with generators': (source, write) => pipeline(source, passOn, passOn, sink(write)),
  'Readable.from()': (source, write) => pipeline(Readable.from(source), sink(write)),
  'a web stream': (source, write) =>
    ReadableStream.from(source).pipeTo(new WritableStream({ write }, { highWaterMark: 8 })),
  RxJS: (source, write) => lastValueFrom(from(source).pipe(concatMap(write))),
};

const ONE_AT_A_TIME: Record<string, Reader> = {
  'a loop': loop,
  'a loop over generators': (source, write) => loop(passOn(passOn(source)), write),
  'a loop at the end of pipeline()': (source, write) => pipeline(source, passOn, (last) => loop(last, write)),
  'three loops': (source, write) => Promise.all([1, 2, 3].map(() => loop(source, write))),
};

async function withOrders({ client }: Cluster, bodies = BODIES): Promise<LedgerClient> {
  const app = client();
  await app.admin().createTopic('orders', { queues: 1 });
  await app.producer().sendBatch(bodies.map((body) => ({ topic: 'orders', body })));
  return app;
}

test.each(Object.entries(READING_AHEAD))('%s is refused, and its restart loses nothing', (_, read) =>
  simulate(1, ['a'], async (cluster) => {
    const app = await withOrders(cluster);
    const consumer = app.consumer(AUDIT);
    let written = 0;
    const writeSlowly: Write = async ({ ack }) => {
      await cluster.sleep(1_000);
      written++;
      await ack();
    };
    await consumer.start();

    await expect(read(consumer, writeSlowly)).rejects.toThrow('message.ack()');
    await consumer.close();

    expect([await app.admin().lag('audit'), cluster.warnings]).toEqual([BODIES.length - written, []]);
  }),
);

test.each(Object.entries(ONE_AT_A_TIME))('%s finishes what it acknowledges', (_, read) =>
  simulate(1, ['a'], async (cluster) => {
    const app = await withOrders(cluster);
    const consumer = app.consumer({ ...AUDIT, ordered: true });
    const rows: string[] = [];
    const reading = read(consumer, async (message) => {
      await cluster.sleep(10);
      rows.push(message.text());
      await message.ack();
    });

    await cluster.sleep(5_000);
    await Promise.all([consumer.close(), reading]);

    expect([rows, await app.admin().lag('audit'), cluster.warnings]).toEqual([BODIES, 0, []]);
  }),
);

describe.each([false, true])('fail() in a loop (ordered: %s)', (ordered) => {
  test.each([
    ['an error', new Error('no'), ordered ? 'a1 a2 b1' : 'a1 b1 a2'],
    ['a NonRetryableError', new NonRetryableError('no'), 'a1 b1'],
  ])('with %s is like the throw of a handler', (_, error, expected) =>
    simulate(1, ['a'], async (cluster) => {
      const app = await withOrders(cluster, ['a', 'b']);
      const errors = new Set<unknown>();
      const consumer = app.consumer({ ...AUDIT, ordered, maxAttempts: 2, onError: (each) => errors.add(each) });
      const calls: string[] = [];
      void loop(consumer, async (message) => {
        calls.push(`${message.text()}${message.reconsumeTimes + 1}`);
        if (message.text() === 'a') message.fail(error);
        else await message.ack();
      });
      await cluster.sleep(60_000);

      const { letters } = await app.admin().deadLetters('audit').list();
      expect([calls.join(' '), [...errors]]).toEqual([expected, [error]]);
      expect(letters.map(({ message, reason }) => [message.text(), reason])).toEqual([
        ['a', expect.stringContaining('no')],
      ]);
      expect(await app.admin().lag('audit')).toBe(0);
    }),
  );
});
