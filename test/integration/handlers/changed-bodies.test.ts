/** Retries in place after a handler has read the body, has written into it, or has given its memory away. */
import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { openCore } from '../../../src/client/open-core.ts';
import type { ReceivedMessage } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { type Cluster, simulate } from '../jobs/cluster.ts';

const STREAM = { group: 'g', topic: 'T', ordered: true, consumeFromWhere: 'first', sessionTimeoutMs: 60_000 } as const;
const BROADCASTING = { ...STREAM, ordered: false, messageModel: 'broadcasting' } as const;
/** Such bodies are compressed, so their memory is not that of the simulated network. */
const LARGE_BYTES = 100_000;

async function send({ client }: Cluster, bodies: readonly string[]) {
  const app = client();
  await app.admin().createTopic('T', { queues: 1 });
  await app.producer().sendBatch(bodies.map((body) => ({ topic: 'T', body })));
  return app;
}

test('first attempts get views of the received bytes', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = await send(cluster, ['a', 'b']);
    const buffers = new Set<ArrayBufferLike>();
    await app.consumer({ ...STREAM, handler: ({ body }) => void buffers.add(body.buffer) }).start();
    await cluster.sleep(1_000);
    expect(buffers.size).toBe(1);
  }));

test.each([
  ['has only read the body needs no broker', false, ['sent', 'sent']],
  ['has changed the body waits for the broker', true, ['sent']],
])('the retry of a handler that %s', (_, isChanging, duringOutage) =>
  simulate(1, ['a'], async (cluster) => {
    const app = await send(cluster, ['sent']);
    const seen: string[] = [];
    const handler = ({ body }: ReceivedMessage): void => {
      if (seen.push(Buffer.from(body).toString()) > 1) return;
      if (isChanging) body.reverse();
      cluster.kill('a');
      throw new Error('no');
    };
    await app.consumer({ ...STREAM, handler, onError: () => {} }).start();
    await cluster.sleep(8_000);
    expect(seen).toEqual(duringOutage);

    cluster.start('a');
    await cluster.sleep(10_000);
    expect(seen).toEqual(['sent', 'sent']);
    expect(await app.admin().lag('g')).toBe(0);
  }),
);

test('a changed message does not fall behind the others that its loop has left', () =>
  simulate(1, ['a'], async (cluster) => {
    const consumer = (await send(cluster, ['a', 'b'])).consumer(STREAM);
    const first = consumer[Symbol.asyncIterator]();
    const [{ value }] = await Promise.all([first.next(), first.next()]);
    value.body.fill(0);
    await first.return?.();

    const seen: string[] = [];
    for await (const message of consumer) if (seen.push(message.text()) === 2) break;
    expect(seen).toEqual(['a', 'b']);
  }));

test("the pull of a changed message leaves the broker's record of the group's filter", () =>
  simulate(1, ['a'], async (cluster) => {
    const app = await send(cluster, []);
    await app.producer().send({ topic: 'T', body: 'sent', tag: 'paid' });
    const seen: string[] = [];
    const handler = (message: ReceivedMessage): void => {
      if (seen.push(message.text()) > 1) return;
      message.body.reverse();
      throw new Error('no');
    };

    await app.consumer({ ...STREAM, filter: 'paid', handler, onError: () => {} }).start();
    await cluster.sleep(4_000);
    const { body } = await openCore(cluster.options, 'test').askLeader('a', Op.diagnose, {});
    expect([seen, body.filters]).toMatchObject([['sent', 'sent'], [{ group: 'g', hasMatched: true }]]);
  }));

test('changed messages that fail together are pulled together', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = await send(cluster, Array(200).fill('sent'));
    cluster.setRoundTrip('a', 100);
    const retried: string[] = [];
    const handler = (message: ReceivedMessage): void => {
      if (message.reconsumeTimes > 0) return void retried.push(message.text());
      message.body.reverse();
      throw new Error('no');
    };

    await app
      .consumer({ ...BROADCASTING, maxAttempts: 2, retryBackoffBaseMs: 100, handler, onError: () => {} })
      .start();
    await cluster.sleep(5_000);
    expect(retried).toEqual(Array(200).fill('sent'));
  }));

test.each([
  ['fails', ['a', 'a', 'b']],
  ['succeeds', ['a', 'b']],
])('a handler that transfers the memory of its batch, and %s, gets all messages', (ending, expected) =>
  simulate(1, ['a'], async (cluster) => {
    const app = await send(
      cluster,
      ['a', 'b'].map((name) => name.padEnd(LARGE_BYTES)),
    );
    const seen: string[] = [];
    const handler = (message: ReceivedMessage): void => {
      if (seen.push(message.text().trim()) > 1) return;
      structuredClone(message.body, { transfer: [message.body.buffer as ArrayBuffer] });
      if (ending === 'fails') throw new Error('no');
    };

    await app.consumer({ ...STREAM, handler, onError: () => {} }).start();
    await cluster.sleep(10_000);
    expect(seen).toEqual(expected);
    expect(await app.admin().lag('g')).toBe(0);
  }),
);

test('a slow handler that has transferred its message is reported with its id', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = await send(cluster, ['a']);
    const ids: string[] = [];
    const handler = (message: ReceivedMessage): Promise<void> => {
      message.detach();
      structuredClone(message.body, { transfer: [message.body.buffer as ArrayBuffer] });
      return cluster.sleep(2_000);
    };

    await app.consumer({ ...STREAM, handler, onSlowHandler: ({ msgIds }) => ids.push(...msgIds) }).start();
    await cluster.sleep(5_000);
    expect(ids).toEqual([(await app.admin().message({ topic: 'T', brokerName: 'a', queueId: 0, offset: 0 })).msgId]);
  }));

test('messages that their handler has detached count as held only until they are finished', () =>
  simulate(1, ['a'], async (cluster) => {
    const consumer = (await send(cluster, ['a', 'b', 'c'])).consumer({
      ...STREAM,
      handler: (message) => message.detach(),
    });
    await consumer.start();
    await cluster.sleep(8_000);
    expect([await cluster.client().admin().lag('g'), consumer.heldBytes]).toEqual([0, 0]);
  }));

test('a message that retention has deleted is retried as it is, with a report that it may have changed', () => {
  const run = async (cluster: Cluster): Promise<void> => {
    const app = await send(cluster, ['a', 'b']);
    const seen: string[] = [];
    const errors: string[] = [];
    const handler = async (message: ReceivedMessage): Promise<void> => {
      if (seen.push(message.text()) > 1) return;
      void message.body;
      message.detach();
      while ((await app.pullConsumer().range(message.queue)).minOffset === 0) {
        await app.producer().send({ topic: 'filler', body: randomBytes(2 ** 20) });
        await cluster.sleep(5_000);
      }
      throw new Error('no');
    };

    // Retention keeps no backlog for a broadcasting consumer.
    const options = {
      ...BROADCASTING,
      ordered: true,
      onError: (error: unknown) => errors.push(String(error)),
    } as const;
    await app.admin().createTopic('filler');
    await app.consumer({ ...options, handler }).start();
    while (!seen.includes('b')) await cluster.sleep(1_000);

    expect(seen).toEqual(['a', 'a', 'b']);
    expect(errors).toEqual(['Error: no', expect.stringContaining('the brokers have deleted it')]);
  };
  return simulate(1, ['a'], run, { retentionBytes: 32 * 2 ** 20 });
});
