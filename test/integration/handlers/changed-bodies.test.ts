/** A program may do with `body` what it likes: that neither shows nor harms another message, or a later attempt. */
import { describe, expect, test } from 'vitest';
import type { LedgerClient, ReceivedMessage } from '../../../src/index.ts';
import { type Cluster, simulate } from '../jobs/cluster.ts';

const STREAM = { group: 'g', topic: 'T', ordered: true, consumeFromWhere: 'first', sessionTimeoutMs: 60_000 } as const;
const QUEUE = { topic: 'T', brokerName: 'a', queueId: 0 };

const BODIES = {
  small: ['a', 'b', 'c'],
  compressed: ['a', 'b', 'c'].map((name) => name.repeat(100_000)),
};

const CHANGES: Record<string, (body: Uint8Array) => unknown> = {
  'overwrites the body': (body) => body.fill(0),
  'overwrites its whole buffer': (body) => new Uint8Array(body.buffer).fill(0),
  'transfers its buffer': (body) => structuredClone(body, { transfer: [body.buffer as ArrayBuffer] }),
};

const bufferText = (bytes: Uint8Array): string => Buffer.from(bytes.buffer).toString();

async function send({ client }: Cluster, bodies: readonly string[]): Promise<LedgerClient> {
  const app = client();
  await app.admin().createTopic('T', { queues: 1 });
  await app.producer().sendBatch(bodies.map((body) => ({ topic: 'T', body, keys: ['k'] })));
  return app;
}

/** The messages that a consumer gives to its handler, or to onError. */
async function collected(
  { sleep }: Cluster,
  start: (take: (message: ReceivedMessage) => void) => Promise<unknown>,
): Promise<ReceivedMessage[]> {
  const messages: ReceivedMessage[] = [];
  await start((message) => void messages.push(message));
  await sleep(2_000);
  return messages.sort((a, b) => a.offset - b.offset);
}

function refuse(): never {
  throw new Error('no');
}

async function deadLetters(app: LedgerClient): Promise<ReceivedMessage[]> {
  const { letters } = await app.admin().deadLetters('g').list();
  return letters.map(({ message }) => message);
}

const SOURCES: Record<string, (app: LedgerClient, cluster: Cluster) => Promise<readonly ReceivedMessage[]>> = {
  "a stream's handler": (app, cluster) => collected(cluster, (handler) => app.consumer({ ...STREAM, handler }).start()),
  "a worker's handler": (app, cluster) =>
    collected(cluster, (handler) =>
      app.popConsumer({ group: 'g', topic: 'T', consumeFromWhere: 'first', handler }).start(),
    ),
  onError: (app, cluster) =>
    collected(cluster, (take) =>
      app
        .consumer({
          ...STREAM,
          maxAttempts: 1,
          handler: refuse,
          onError: (_, failed) => failed && take(failed.message),
        })
        .start(),
    ),
  'a pull': async (app) => (await app.pullConsumer().pull(QUEUE, 0)).messages,
  'admin.message()': (app) => Promise.all([0, 1, 2].map((offset) => app.admin().message({ ...QUEUE, offset }))),
  'the dead letters': async (app, { sleep }) => {
    await app.consumer({ ...STREAM, maxAttempts: 1, handler: refuse, onError: () => {} }).start();
    await sleep(2_000);
    return deadLetters(app);
  },
};

describe.each(Object.entries(BODIES))('%s bodies', (_, bodies) => {
  test.each(Object.entries(SOURCES))('from %s have buffers of their own', (_, read) =>
    simulate(1, ['a'], async (cluster) => {
      const messages = await read(await send(cluster, bodies), cluster);
      expect(messages.map(({ body }) => bufferText(body))).toEqual(bodies);
    }),
  );

  test.each(Object.entries(CHANGES))('stay as they were sent for everything else, if a handler %s', (_, change) =>
    simulate(1, ['a'], async (cluster) => {
      const app = await send(cluster, bodies);
      const attempts: string[] = [];
      const reported: unknown[] = [];
      const handler = ({ body }: ReceivedMessage): void => {
        attempts.push(bufferText(body));
        change(body);
        refuse();
      };

      await app
        .consumer({ ...STREAM, maxAttempts: 2, handler, onError: (_, failed) => reported.push(failed?.message.text()) })
        .start();
      await cluster.sleep(20_000);

      const twice = bodies.flatMap((body) => [body, body]);
      expect([attempts, reported]).toEqual([twice, twice]);
      expect((await deadLetters(app)).map((letter) => letter.text())).toEqual(bodies);
    }),
  );
});

test('each read of a body gives the same copy, also after detach()', () =>
  simulate(1, ['a'], async (cluster) => {
    const { messages } = await (await send(cluster, ['a', 'b'])).pullConsumer().pull(QUEUE, 0);
    const message = messages[1] as ReceivedMessage;
    message.body[0] = 0x7a;
    message.detach();
    expect([bufferText(message.body), message.text()]).toEqual(['z', 'b']);
  }));

test('the start of a listed job has a buffer of its own', () =>
  simulate(1, ['a'], async ({ client }) => {
    const queue = client().jobs('mails');
    await queue.create({ queues: 1 });
    await queue.addMany(BODIES.small.map((body) => ({ body })));
    const { jobs } = await queue.list({ state: 'waiting' });
    expect(jobs.map(({ bodyStart }) => bufferText(bodyStart))).toEqual(BODIES.small);
  }));

test('the retry of a handler that has changed the body needs no broker', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = await send(cluster, ['sent']);
    const seen: string[] = [];
    const handler = ({ body }: ReceivedMessage): void => {
      if (seen.push(bufferText(body)) > 1) return;
      body.reverse();
      cluster.kill('a');
      refuse();
    };
    await app.consumer({ ...STREAM, handler, onError: () => {} }).start();
    await cluster.sleep(8_000);
    expect(seen).toEqual(['sent', 'sent']);
  }));

test('messages that their handler has detached count as held only until they are finished', () =>
  simulate(1, ['a'], async (cluster) => {
    const consumer = (await send(cluster, BODIES.small)).consumer({
      ...STREAM,
      handler: (message) => message.detach(),
    });
    await consumer.start();
    await cluster.sleep(8_000);
    expect([await cluster.client().admin().lag('g'), consumer.heldBytes]).toEqual([0, 0]);
  }));
