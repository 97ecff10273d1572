import { randomBytes } from 'node:crypto';
import { Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { Language } from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import { fitted } from '../../../../src/gateway/rocketmq/grpc/large-messages.ts';
import { startTestGateway, type TestGateway } from '../../../tools/support/gateway/test-gateway.ts';

const MAX_BYTES = 4 << 20;
let gateway: TestGateway;

beforeAll(async () => {
  gateway = await startTestGateway({ text: 1, noise: 1, almost: 1, small: 1, again: 1 });
});
afterAll(() => gateway.stop());

async function started<T extends Producer | SimpleConsumer>(client: T): Promise<T> {
  await client.startup();
  onTestFinished(() => client.shutdown());
  return client;
}

/**
 * Stores `large` between two small messages.
 * @returns the bodies that the client for Node.js gets, up to the last one
 */
async function receivedAround(topic: string, large: Buffer): Promise<Buffer[]> {
  const producer = gateway.native.producer();
  for (const body of ['first', large, 'last']) await producer.send({ topic, body });
  return receivedUpToLast(topic, topic);
}

async function receivedUpToLast(consumerGroup: string, topic: string): Promise<Buffer[]> {
  const options = { ...gateway.options, requestTimeout: 20_000, consumerGroup, subscriptions: new Map([[topic, '*']]) };
  const consumer = await started(new SimpleConsumer(options));
  const bodies: Buffer[] = [];
  while (bodies.at(-1)?.toString() !== 'last') {
    for (const message of await consumer.receive()) {
      expect(message.corrupted).toBeFalsy();
      bodies.push(message.body);
      await consumer.ack(message);
    }
  }
  return bodies;
}

async function reasonsOf(group: string): Promise<unknown[]> {
  const reasons: unknown[] = [];
  for await (const { reason } of gateway.native.admin().deadLetters(group)) reasons.push(reason);
  return reasons;
}

test.each([
  ['a body of 4 MiB that can be compressed', 'text', () => Buffer.alloc(MAX_BYTES, 'text')],
  ['any body that just fits into an answer', 'almost', () => randomBytes(MAX_BYTES - 512)],
])('%s arrives between its neighbours', async (_, topic, make) => {
  const large = make();
  const bodies = await receivedAround(topic, large);
  expect(bodies.map((body) => (body.equals(large) ? 'large' : body.toString()))).toEqual(['first', 'large', 'last']);
});

test('a message that the client cannot receive becomes a dead letter that says why, and its neighbours arrive', async () => {
  expect((await receivedAround('noise', randomBytes(MAX_BYTES))).map(String)).toEqual(['first', 'last']);
  const reason = expect.stringMatching(/cannot receive a message of more than 4194304 bytes/);
  await expect.poll(() => reasonsOf('noise'), { timeout: 20_000 }).toEqual([reason]);
});

test('a group that reads its own dead letters skips one that is too large, and does not store it again', async () => {
  const popper = gateway.native.popConsumer({ group: 'again', topic: 'again', consumeFromWhere: 'first' });
  for (const body of [randomBytes(MAX_BYTES), 'last']) {
    await gateway.native.producer().send({ topic: 'again', body });
    const [popped] = await popper.pop(1);
    await popped?.deadLetter();
  }
  expect((await receivedUpToLast('again', '%DLQ%again')).map(String)).toEqual(['last']);
  expect(await reasonsOf('again')).toHaveLength(2);
});

test('the client for Rust gets no compressed body, and clients without a limit get the body as it is', async () => {
  const message = { body: Buffer.alloc(MAX_BYTES), systemProperties: {} };
  expect(await fitted(message, Language.RUST)).toBe(null);
  expect((await fitted(message, Language.JAVA)) === message).toBe(true);
});

test('a producer receives the limit of the broker', async () => {
  const producer = await started(new Producer({ ...(await gateway.another(2_048)), topics: ['small'] }));
  await producer.send({ topic: 'small', body: Buffer.alloc(2_048) });
  await expect(producer.send({ topic: 'small', body: Buffer.alloc(2_049) })).rejects.toThrow('max size=2048 bytes');
});
