import { expect, test } from 'vitest';
import type { LedgerClient, Message } from '../../../../src/index.ts';
import { type Cluster, simulate } from '../../jobs/cluster.ts';

type Reading = Pick<Message, 'topic' | 'body' | 'orderingKey' | 'properties'>;

const topic = 'readings';
const COUNT = 60;
/** Bodies whose batches share a frame, and one that gets its own. Together they need several parts of a bulk. */
const SIZES = [4, 5_000, 70_000];
const numbers = Array.from({ length: COUNT }, (_, n) => n);

/** One message, whose fields and buffers are overwritten for each number. */
function* refilled(): Generator<Reading> {
  const buffers = SIZES.map((sizeBytes) => Buffer.alloc(sizeBytes));
  const message = { topic, body: Buffer.alloc(0), orderingKey: '', properties: { n: '' } };
  for (const n of numbers) {
    message.body = (buffers[n % SIZES.length] as Buffer<ArrayBuffer>).fill(n);
    message.orderingKey = `key-${n}`;
    message.properties.n = String(n);
    yield message;
  }
  for (const buffer of buffers) buffer.fill(255);
}

const each = (send: (message: Reading) => unknown): Promise<unknown> => Promise.all(Array.from(refilled(), send));

const WAYS: Record<string, (app: LedgerClient) => Promise<unknown>> = {
  'send()': (app) => {
    const producer = app.producer();
    return each((message) => producer.send(message));
  },
  'send() into a full buffer': (app) => {
    const producer = app.producer({ maxBufferedBytes: 100_000 });
    return each((message) => producer.send(message));
  },
  'send() with a callback': (app) => each((message) => new Promise((done) => app.producer().send(message, done))),
  'sendOneWay()': (app) => each((message) => app.producer().sendOneWay(message)),
  'sendBatch()': (app) => each((message) => app.producer().sendBatch([message])),
  'sendMany()': (app) => app.producer().sendMany(refilled()),
  'request()': (app) => {
    const producer = app.producer();
    // Nothing replies.
    return each((message) => void producer.request(message, { timeoutMs: 60_000 }).catch(() => {}));
  },
  'add()': (app) => each(({ body, ...options }) => app.jobs(topic).add(body, options)),
  'addMany()': (app) => app.jobs(topic).addMany(refilled()),
  'sendInTransaction()': (app) => {
    const producer = app.transactionProducer({ group: 'meter', checkLocalTransaction: () => 'commit' });
    return each((message) => producer.sendInTransaction(message, () => 'commit'));
  },
};

async function stored(cluster: Cluster): Promise<object[]> {
  const got: object[] = [];
  const consumer = cluster.client().consumer({
    group: 'plot',
    topic,
    consumeFromWhere: 'first',
    handler: ({ body, orderingKey, queueId, properties }) => {
      got[Number(properties['n'])] = { bytes: [...new Set(body)], sizeBytes: body.length, orderingKey, queueId };
    },
  });
  await consumer.start();
  await cluster.sleep(2_000);
  return got;
}

test.each(Object.entries(WAYS))('%s stores each message as it was at its call', (_way, send) =>
  simulate(1, ['a'], async (cluster) => {
    const admin = cluster.client().admin();
    for (const name of [topic, `${topic}-replies`, 'fresh']) await admin.createTopic(name, { queues: 4 });
    const fresh = numbers.map((n) => ({ topic: 'fresh', body: '', orderingKey: `key-${n}` }));
    const places = await cluster.client().producer().sendMany(fresh);

    // A new client has no route, so its sends wait.
    await send(cluster.client());
    await cluster.sleep(1_000);

    expect(await stored(cluster)).toEqual(
      numbers.map((n) => ({
        bytes: [n],
        sizeBytes: SIZES[n % SIZES.length],
        orderingKey: `key-${n}`,
        queueId: places[n]?.queueId,
      })),
    );
  }),
);
