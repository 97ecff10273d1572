import { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { from } from 'rxjs';
import { describe, expect, onTestFinished, test } from 'vitest';
import { simulate } from '../../jobs/cluster.ts';

type Source = AsyncIterable<unknown>;

const WARNING = expect.stringMatching(/reads ahead from consumer group audit.*restart.*for await/);

const sink = () => new Writable({ objectMode: true, write: (_message, _encoding, done) => done() });

async function loop(source: Source): Promise<void> {
  for await (const _ of source);
}

async function* passOn(source: Source) {
  for await (const message of source) yield message;
}

async function* passOnLater(source: Source) {
  await Promise.resolve();
  yield* source;
}

const READ_AHEAD: Record<string, (source: Source) => unknown> = {
  'pipeline()': (source) => pipeline(source, sink()),
  'pipeline() into a web stream': (source) => pipeline(source, new WritableStream() as never),
  'pipeline() with generators': (source) => pipeline(source, passOn, passOn, passOn, passOn, sink()),
  'pipeline() with a generator that waits first': (source) => pipeline(source, passOnLater, sink()),
  'Readable.from()': (source) => Readable.from(source).pipe(sink()),
  'Readable.from() of a generator': (source) => Readable.from(passOn(source)).pipe(sink()),
  'ReadableStream.from()': (source) => ReadableStream.from(source).pipeTo(new WritableStream()),
  'ReadableStream.from() of a generator': (source) => ReadableStream.from(passOn(source)).pipeTo(new WritableStream()),
  RxJS: (source) => from(source).subscribe(),
  'RxJS with a generator': (source) => from(passOn(source)).subscribe(),
};

const PLAIN: Record<string, (source: Source) => unknown> = {
  'a loop': loop,
  'a loop over a generator': (source) => loop(passOn(passOnLater(source))),
  'a loop at the end of pipeline()': (source) => pipeline(source, passOn, loop),
  'a loop that a Node stream starts': (source) => Readable.from([source]).on('data', loop),
  'a loop that a web stream starts': (source) => new WritableStream({ write: loop }).getWriter().write(source),
  'a loop that an observable starts': (source) => from([source]).subscribe(loop),
};

const warningsOf = (read: (source: Source) => unknown) =>
  simulate(1, ['a'], async ({ client, sleep, warnings }) => {
    const app = client();
    await app.admin().createTopic('orders', { queues: 1 });
    read(app.consumer({ group: 'audit', topic: 'orders' }));
    await sleep(1_000);
    return warnings;
  });

describe('before the first message', () => {
  test.each(Object.entries(READ_AHEAD))('%s gets a warning', async (_, read) => {
    expect(await warningsOf(read)).toEqual([WARNING]);
  });

  test.each(Object.entries(PLAIN))('%s gets no warning', async (_, read) => {
    expect(await warningsOf(read)).toEqual([]);
  });

  test.each([{ stackTraceLimit: 0 }, { prepareStackTrace: () => 'hidden' }])(
    'the warning needs and changes no %o',
    async (own) => {
      const { stackTraceLimit, prepareStackTrace } = Error;
      onTestFinished(() => void Object.assign(Error, { stackTraceLimit, prepareStackTrace }));
      Object.assign(Error, own);

      expect(await warningsOf((source) => pipeline(source, sink()))).toEqual([WARNING]);
      expect([Error.stackTraceLimit, Error.prepareStackTrace]).toEqual(
        Object.values({ stackTraceLimit, prepareStackTrace, ...own }),
      );
    },
  );
});

test.each([
  ['Readable.from()', [WARNING]],
  ['a plain loop', []],
])('a failure behind %s adds no warning, and returns the unfinished message', (kind, expected) =>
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

test.each([0, 1])('a failed Node stream that has finished none of %i messages leaves them all in the lag', (messages) =>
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

    expect(warnings).toEqual([WARNING]);
    expect(await app.admin().backlog('audit')).toMatchObject({ lag: messages });
  }),
);
