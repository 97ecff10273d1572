/** Programs that users write. The tests put them into projects that have installed the package. */

/**
 * Sends a large message plainly and compressed, and receives both. It prints `2 intact` or why it refuses a
 * certificate, and ends.
 */
export const ROUND_TRIP = `
import { FileOffsetStore, LedgerClient } from 'ledgermq';

async function main() {
  const topic = 'trip-' + process.pid;
  const body = 'abc'.repeat(100_000);
  const warn = (text) => {
    if (!text.includes('certificate')) return;
    console.log(text);
    process.exit();
  };
  const client = new LedgerClient({ endpoints: process.env.ENDPOINT, logger: { warn } });
  for (const compressType of ['none', 'zstd']) await client.producer({ compressType }).send({ topic, body, orderingKey: 'k' });
  const offsets = { messageModel: 'broadcasting', instanceName: 'one', offsetStore: new FileOffsetStore('offsets') };
  const texts = [];
  for await (const message of client.consumer({ group: topic, topics: [topic], consumeFromWhere: 'first', ...offsets })) {
    await message.ack();
    if (texts.push(message.text()) === 2) break;
  }
  await client.close();
  console.log(texts.filter((text) => text === body).length + ' intact');
}
main();
`;

/** Uses all three entry points. It is type-checked as it stands, then run, and must end by itself. */
export const TYPED = `
import { LedgerClient, type SendResult } from 'ledgermq';
import { startServer } from 'ledgermq/server';
import { startTestBroker, type TestBroker } from 'ledgermq/testing';

const broker: TestBroker = await startTestBroker({ topics: { orders: 2 } });
const client = new LedgerClient({ endpoints: broker.endpoint });
const result: SendResult = await client.producer().send({ topic: 'orders', body: 'packed', orderingKey: 'k' });
const consumer = client.consumer({ group: 'billing', topics: ['orders'], consumeFromWhere: 'first' });
let text = '';
for await (const message of consumer) {
  text = message.text();
  // @ts-expect-error: internal members are not part of the types
  void [message.place, message.arrival, consumer.pushed];
  break;
}
await client.close();
await broker.stop();
console.log(JSON.stringify({ offset: result.offset, text, server: typeof startServer }));
`;

/** Only type-checked. */
export const INSTANTS = `
import type { ConsumeFromWhere, PointInTime } from 'ledgermq';

export const time: PointInTime = Temporal.Now.instant();
export const start: ConsumeFromWhere = Temporal.Now.instant();
// @ts-expect-error: it is no point in time
export const plain: PointInTime = Temporal.Now.plainDateTimeISO();
`;

/** Jest runs it in a context of its own, whose Error, Promise and Array are not those of Node's modules. */
export const JEST_TEST = `
const { LedgerClient, LedgerError } = require('ledgermq');
const { startTestBroker } = require('ledgermq/testing');

test('sends and receives', async () => {
  const broker = await startTestBroker({ topics: { orders: 1 } });
  const client = new LedgerClient({ endpoints: broker.endpoint });
  const producer = client.producer({ compressType: 'zstd' });
  const bodies = ['text', Buffer.alloc(9000, 'b'), new TextEncoder().encode('bytes')];
  for (const body of bodies) await producer.send({ topic: 'orders', body, properties: { kind: 'test' } });
  await expect(producer.send({ topic: 'no such name', body: '' })).rejects.toBeInstanceOf(LedgerError);
  const texts = [];
  for await (const message of client.consumer({ group: 'billing', topics: ['orders'], consumeFromWhere: 'first' })) {
    await message.ack();
    if (texts.push(message.text()) === bodies.length) break;
  }
  expect(texts).toStrictEqual(['text', 'b'.repeat(9000), 'bytes']);
  await client.close();
  await broker.stop();
}, 60_000);
`;

/** @param when whether the fakes are installed before or after the package is loaded */
export const jestTestWithFakeTimers = (when: 'before' | 'after'): string => `
${when === 'before' ? 'jest.useFakeTimers({ now: 0 });' : ''}
const { LedgerClient } = require('ledgermq');
const { startTestBroker } = require('ledgermq/testing');

test('a delayed job runs and is retried', async () => {
  jest.useFakeTimers({ now: 0 });
  const broker = await startTestBroker();
  const client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  const mails = client.jobs('mails', { keepResult: true });
  await mails.work((_job, { attempt }) => (attempt === 1 ? Promise.reject(new Error('no')) : 'sent'), { retryBackoffBaseMs: 10 });
  expect((await mails.outcome(await mails.add('ann', { delayMs: 10 }))).result).toBe('sent');
  await client.close();
  await broker.stop();
}, 60_000);
`;

/**
 * Prints, for each entry point, the names that `require` and `import` both give with the same value, and all names of
 * each.
 */
export const BOTH_WAYS = `
import { createRequire } from 'node:module';

const found = {};
for (const name of ['ledgermq', 'ledgermq/server', 'ledgermq/testing']) {
  const [imported, required] = [await import(name), createRequire(import.meta.url)(name)];
  const same = Object.keys(imported).filter((key) => imported[key] === required[key]);
  found[name] = { same, imported: Object.keys(imported), required: Object.keys(required).sort() };
}
console.log(JSON.stringify(found));
`;

/** Prints the files that the client loads. */
export const LOADED_FILES = `
const { LedgerClient } = require('ledgermq');

new LedgerClient({ endpoints: process.env.ENDPOINT }).close().then(() => console.log(JSON.stringify(Object.keys(require.cache))));
`;

/** Prints the stack of an error that the client throws. */
export const STACK = `
const client = new (require('ledgermq').LedgerClient)({ endpoints: process.env.ENDPOINT });
client.close().then(() => client.jobs('mails')).catch((error) => console.log(error.stack));
`;

/** Only compiled. Each line depends on a detail of inference or assignability. */
export const HABITS = `
import type * as mq from 'ledgermq';
import { defineJobs } from 'ledgermq';

declare const client: mq.LedgerClient, options: mq.ConsumerOptions, failed: mq.FailedAttempt;
declare const message: mq.ReceivedMessage, context: mq.ConsumeContext;
const place = { group: 'g', topics: ['t'] };

const handler: mq.MessageHandler | undefined = options.handler;
const result: mq.HandlerResult = options.handler?.(message, context);
options.onError?.(new Error('down'), failed);
client.consumer({ ...place, onError: (error: unknown, hint?: { tags?: string }) => {} });
client.consumer({ ...place, onError: (error) => {}, handler: (message) => message.text() });
client.consumer({ ...place, onError: (error, failed) => failed?.attempt.toFixed(), handler: (_, { attempt }) => attempt + 1 });
client.consumer({ ...place, handler: () => new Promise((resolve) => resolve()) });
client.consumer({ ...place, handler: async () => new Promise((resolve) => resolve()) });
const listeners: mq.WithListeners<mq.ConsumerOptions> = { ...place, handler: (message) => 'CONSUME_SUCCESS' };

declare const mails: mq.JobQueue, page: mq.JobPage, added: mq.AddedJob;
const fake: Partial<mq.JobQueue> = {
  list: async () => page,
  add: async (body: mq.JobBody, options?: mq.AddOptions) => added,
  state: async (job: mq.JobId) => null,
  outcome: (job: mq.AddedJob | string) => mails.outcome(job),
};
declare const older: Omit<mq.TaggedJobQueue<{ welcome: {} }>, 'create'>;
const whole: mq.TaggedJobQueue<{ welcome: {} }> = older;
client.jobs(defineJobs<{ welcome: {} }>('mails')).create({ queues: 1 });
const wrapper: Pick<mq.TaggedJobQueue<{ welcome: {} }>, 'list'> = { list: async (query) => mails.list({ ...query, limit: 10 }) };
`;

/** Only compiled. */
export const TYPED_WORKER = `
import * as mq from 'ledgermq';
import pg from 'pg';
import { z } from 'zod';

declare const client: mq.LedgerClient;
const place = { group: 'g', topic: mq.defineTopic('t', z.object({ id: z.string() })) };
const store = new mq.PostgresMarks(new pg.Pool());

client.popConsumer({
  ...place,
  handler: mq.idempotentInTransaction({ store, key: ({ data }) => data.id }, async ({ data }, tx) => (await tx.query('', [data.id])).rows),
  onError: (error, failed) => failed?.message.data.id,
});
client.consumer({ ...place, handler: mq.idempotent({ store: new mq.MemoryMarks(), key: ({ data }) => data.id }, ({ data }) => data.id) });
// @ts-expect-error: the schema has no such field
client.consumer({ ...place, onError: (error, failed) => failed?.message.data.total });
const producer = client.databaseProducer({ group: 'g', store: new mq.PostgresOutcomes(new pg.Pool()) });
const sent = await producer.sendInTransaction({ topic: place.topic, body: { id: '' } }, (tx) => tx.query<{ n: number }>(''));
sent.result.rows[0].n.toFixed();
`;
