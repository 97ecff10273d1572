import { create, fromBinary, type MessageShape, toBinary } from '@bufbuild/protobuf';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import { GatewayCluster } from '../../../../src/gateway/rocketmq/cluster.ts';
import { MAX_DELIVERIES } from '../../../../src/gateway/rocketmq/grpc/client-settings.ts';
import {
  ClientType,
  Code,
  MessageType,
  MessagingService,
  TransactionResolution,
} from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import type { MethodName } from '../../../../src/gateway/rocketmq/grpc/methods.ts';
import { Outbox } from '../../../../src/gateway/rocketmq/grpc/outbox.ts';
import { RocketMqService } from '../../../../src/gateway/rocketmq/grpc/service.ts';
import { duration, timestamp } from '../../../../src/gateway/rocketmq/grpc/times.ts';
import { ProducerGroups } from '../../../../src/gateway/rocketmq/producer-groups.ts';
import { Senders } from '../../../../src/gateway/rocketmq/senders.ts';
import { LedgerClient } from '../../../../src/index.ts';
import type { GrpcCall, GrpcMethod } from '../../../../src/io/grpc.ts';
import type { LedgerError } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

/**
 * One client behind a load balancer: each call reaches another gateway than the one before. The test advances the
 * gateways' time.
 */
type Reply<M extends MethodName> = MessageShape<(typeof MessagingService)['method'][M]['output']>;

/** From a delivery to its first renewal. */
const RENEWAL_MS = 45_000;
const POLL_MS = 10_000;

let broker: TestBroker;
let native: LedgerClient;
let a: Gateway;
let b: Gateway;
/** Of the present test: its topic, its consumer group and the id of its client. */
let name: string;
let tests = 0;

class Gateway {
  readonly clock = new ManualClock();
  readonly cluster = new GatewayCluster({ endpoints: broker.endpoint }, 'test');
  readonly service = new RocketMqService({
    senders: new Senders(),
    producerGroups: new ProducerGroups(this.clock),
    clock: this.clock,
    host: 'gateway',
    port: 1,
    maxBodyBytes: 1_024,
    clusterOf: async () => this.cluster,
  });
  /** What its requests to the leader have resulted in, by operation. */
  readonly #asked: [op: number, result: Promise<unknown>][] = [];

  constructor() {
    const { core } = this.cluster;
    const askLeader = core.askLeader.bind(core);
    core.askLeader = ((...given: Parameters<typeof core.askLeader>) => {
      const reply = askLeader(...given);
      this.#asked.push([
        given[1],
        reply.then(
          ({ body }) => body,
          ({ code }: LedgerError) => code,
        ),
      ]);
      return reply;
    }) as typeof core.askLeader;
  }

  /** Waits for the requests since the last call. @returns the results of those with this operation */
  results(op: number): Promise<unknown[]> {
    return Promise.all(this.#asked.splice(0).flatMap(([asked, result]) => (asked === op ? [result] : [])));
  }

  async renewalsIn(ms: number): Promise<unknown[]> {
    await this.clock.run(ms);
    const results = await this.results(Op.popRenew);
    await this.clock.run(0);
    return results;
  }

  async *stream<M extends MethodName>(
    method: M,
    requests: AsyncIterable<object> | readonly object[],
    more: Partial<GrpcCall> = {},
  ): AsyncGenerator<Reply<M>> {
    const { input, output, name: path } = MessagingService.method[method];
    const served = this.service.methods.get(`/${MessagingService.typeName}/${path}`) as GrpcMethod;
    const call: GrpcCall = {
      remoteAddress: '127.0.0.1:1',
      isEncrypted: false,
      timeoutMs: Number.POSITIVE_INFINITY,
      signal: new AbortController().signal,
      received: async () => true,
      metadata: (field) => (field === 'x-mq-client-id' ? name : undefined),
      ...more,
    };
    async function* encoded(): AsyncGenerator<Uint8Array> {
      for await (const request of requests) yield toBinary(input, create(input, request));
    }
    const answers =
      served.kind === 'stream' ? served.answer(encoded(), call) : [served.answer((await encoded().next()).value, call)];
    for await (const answer of answers) yield fromBinary(output, answer) as Reply<M>;
  }

  async ask<M extends MethodName>(method: M, request: object): Promise<Reply<M>> {
    return (await this.stream(method, [{ topic: { name }, group: { name }, ...request }]).next()).value;
  }

  /** Opens the telemetry stream, and reads the first answer. */
  async connect(settings: object, more: Partial<GrpcCall> = {}) {
    const requests = new Outbox<object>();
    requests.push({ command: { case: 'settings', value: settings } });
    const commands = this.stream('telemetry', requests, more);
    await commands.next();
    return { commands, end: () => requests.end() };
  }

  /** As a push consumer. */
  async receive(
    more: object = {},
  ): Promise<{ readonly text: string; readonly attempt?: number; readonly receiptHandle?: string }[]> {
    const messageQueue = { topic: { name }, id: 0, broker: { name: 'a' } };
    const request = {
      group: { name },
      messageQueue,
      autoRenew: true,
      batchSize: 32,
      longPollingTimeout: duration(POLL_MS),
      ...more,
    };
    const got = [];
    for await (const { content } of this.stream('receiveMessage', [request])) {
      if (content.case !== 'message') continue;
      const { deliveryAttempt: attempt = 0, receiptHandle = '' } = content.value.systemProperties ?? {};
      got.push({ text: Buffer.from(content.value.body).toString(), attempt, receiptHandle });
    }
    return got;
  }

  async ack(message: object | undefined): Promise<unknown> {
    return (await this.ask('ackMessage', { entries: [message] })).status?.code;
  }

  async send(text: string, fields: object = {}) {
    const message = { topic: { name }, body: Buffer.from(text), systemProperties: { messageId: text, ...fields } };
    const [entry] = (await this.ask('sendMessage', { messages: [message] })).entries;
    expect(entry?.status?.code).toBe(Code.OK);
    return entry;
  }
}

beforeAll(async () => {
  broker = await startTestBroker();
  native = new LedgerClient({ endpoints: broker.endpoint });
});

afterAll(async () => {
  await native.close();
  await broker.stop();
});

beforeEach(async () => {
  name = `test-${tests++}`;
  [a, b] = [new Gateway(), new Gateway()];
  await Promise.all([a, b].map(({ cluster }) => cluster.core.router.findBrokerNames(POLL_MS)));
});

afterEach(async () => {
  for (const { service, cluster } of [a, b]) {
    service.close();
    cluster.close();
  }
});

/** Creates an ordered topic with these messages. */
async function ordered(...texts: readonly string[]): Promise<void> {
  await native.admin().createTopic(name, { queues: 1, messageType: 'fifo' });
  for (const text of texts) await a.send(text, { messageType: MessageType.FIFO, messageGroup: 'k' });
}
const normal = (): Promise<unknown> => native.admin().createTopic(name, { queues: 1 });
const RENEWED = [{ isRenewed: true }];

test('a renewed message is acknowledged through the other gateway, its queue continues, and the renewals end', async () => {
  await ordered('slow', 'next');
  const [slow] = await a.receive({ batchSize: 1 });
  await a.clock.run(RENEWAL_MS / 2);
  await a.ask('heartbeat', {});
  expect(await a.renewalsIn(RENEWAL_MS / 2)).toEqual(RENEWED);
  expect(await b.ack(slow)).toBe(Code.OK);
  expect(await b.receive()).toMatchObject([{ text: 'next' }]);
  expect(await a.renewalsIn(RENEWAL_MS)).toEqual(['RECEIPT_EXPIRED']);
  expect(await a.renewalsIn(RENEWAL_MS)).toEqual([]);
});

test('messages are renewed for a consumer whose heartbeats all reach the other gateway, but not without any', async () => {
  await ordered('slow');
  const [slow] = await a.receive();
  expect(await a.renewalsIn(RENEWAL_MS)).toEqual([{ isRenewed: false }]);
  await b.ask('heartbeat', {});
  await b.results(Op.popHeartbeat);
  // For longer than a gateway remembers a silent client.
  for (let renewals = 0; renewals < 5; renewals++)
    expect(await a.renewalsIn(renewals === 0 ? 5_000 : RENEWAL_MS)).toEqual(RENEWED);
  expect(await b.ack(slow)).toBe(Code.OK);
});

test('one answer has the messages of all queues, and each queue is renewed, returned and acknowledged by itself', async () => {
  await native.admin().createTopic(name, { queues: 3 });
  for (const queueId of [0, 1, 2])
    await native.producer().send({ topic: name, body: `${queueId}`, queue: { topic: name, brokerName: 'a', queueId } });
  expect(await b.receive({ attemptId: 'lost' })).toHaveLength(3);
  const got = await a.receive({ attemptId: 'lost' });
  while (got.length < 3) got.push(...(await a.receive()));
  expect(new Set(got.map(({ text, attempt }) => `${text}: ${attempt}`))).toEqual(new Set(['0: 1', '1: 1', '2: 1']));
  for (const message of got) expect(await a.ack(message)).toBe(Code.OK);

  for (const queueId of [0, 1, 2])
    await native.producer().send({ topic: name, body: `${queueId}`, queue: { topic: name, brokerName: 'a', queueId } });
  const [first] = await a.receive();
  expect(await a.ack(first)).toBe(Code.OK);
  await a.clock.run(RENEWAL_MS / 2);
  await a.ask('heartbeat', {});
  expect(await a.renewalsIn(RENEWAL_MS / 2)).toEqual([...RENEWED, ...RENEWED]);
});

test('only the first heartbeat of a client whose stream ends at the other gateway is refused', async () => {
  const codes = [(await b.ask('heartbeat', {})).status?.code, (await b.ask('heartbeat', {})).status?.code];
  expect(codes).toEqual([Code.UNRECOGNIZED_CLIENT_TYPE, Code.OK]);
});

test('a receive that is repeated at the other gateway gets the messages of the lost answer', async () => {
  await ordered('0', '1');
  await a.receive({ attemptId: 'first' });
  expect(await b.receive({ attemptId: 'first' })).toMatchObject([
    { text: '0', attempt: 1 },
    { text: '1', attempt: 1 },
  ]);
  expect(await a.receive({ attemptId: 'second', longPollingTimeout: duration(0) })).toEqual([]);
});

test('an answer is not renewed if the stream of its consumer broke at the other gateway right after it', async () => {
  await ordered('lost');
  const broken = new AbortController();
  const pubSub = { case: 'subscription', value: { group: { name } } };
  const { commands, end } = await b.connect(
    { clientType: ClientType.PUSH_CONSUMER, pubSub },
    { signal: broken.signal },
  );
  await a.receive();
  broken.abort();
  end();
  await commands.next();
  await b.ask('heartbeat', {});
  await b.results(Op.popHeartbeat);
  // The leader's time stands still meanwhile, so the request must say that the answer is young.
  const { core } = a.cluster;
  const askLeader = core.askLeader;
  core.askLeader = ((to: string, op: typeof Op.popRenew, request: never) =>
    askLeader(to, op, { ...(request as object), ageMs: 5_000 } as never)) as typeof askLeader;
  expect(await a.renewalsIn(RENEWAL_MS)).toEqual(['RECEIPT_EXPIRED']);
});

test('a message that fails for the last time at the other gateway is a dead letter at once', async () => {
  await normal();
  await a.send('hopeless');
  for (let attempt = 1; attempt <= MAX_DELIVERIES; attempt++) {
    const [got] = await a.receive();
    expect(got).toMatchObject({ attempt });
    // Gateways of earlier releases take only this form.
    expect(got?.receiptHandle).toMatch(/^\S+ \d+ \d+ \d+$/);
    expect((await b.ask('changeInvisibleDuration', { ...got })).status?.code).toBe(Code.OK);
  }
  expect((await native.admin().deadLetters(name).list()).letters).toHaveLength(1);
});

test('a transaction is committed through the other gateway', async () => {
  await normal();
  const { transactionId } = (await a.send('paid', { messageType: MessageType.TRANSACTION })) ?? {};
  expect(
    (await b.ask('endTransaction', { transactionId, resolution: TransactionResolution.COMMIT })).status?.code,
  ).toBe(Code.OK);
  expect(await a.receive()).toMatchObject([{ text: 'paid' }]);
});

test('a transaction is checked over a stream whose gateway gets no call of the producer for minutes', async () => {
  await normal();
  const { commands } = await a.connect({ pubSub: { case: 'publishing', value: { topics: [{ name }] } } });
  await a.clock.run(600_000);
  expect(a.service.clients.publishersOf(name, a.cluster)).toHaveLength(1);
  expect(a.cluster.neededMs).toBe(a.clock.monotonicMs());
  const sent = await b.send('open', {
    messageType: MessageType.TRANSACTION,
    orphanedTransactionRecoveryDuration: duration(1_000),
  });
  expect((await commands.next()).value?.command.value).toMatchObject({ transactionId: sent?.transactionId });
});

test('a delayed message is recalled through the other gateway', async () => {
  await normal();
  const later = { messageType: MessageType.DELAY, deliveryTimestamp: timestamp(Date.now() + 3_600_000) };
  const { recallHandle } = (await a.send('later', later)) ?? {};
  expect(await b.ask('recallMessage', { recallHandle })).toMatchObject({
    status: { code: Code.OK },
    messageId: 'later',
  });
});

test('a transactional message keeps its delivery time, and is recalled after its commit', async () => {
  await normal();
  const later = { messageType: MessageType.TRANSACTION, deliveryTimestamp: timestamp(Date.now() + 3_600_000) };
  const { transactionId, recallHandle } = (await a.send('later', later)) ?? {};
  expect(
    (await b.ask('endTransaction', { transactionId, resolution: TransactionResolution.COMMIT })).status?.code,
  ).toBe(Code.OK);
  expect(await b.ask('recallMessage', { recallHandle })).toMatchObject({
    status: { code: Code.OK },
    messageId: 'later',
  });
});

test('a client that drops early settings gets them again, though it gets its routes from the other gateway', async () => {
  const fields: Readonly<Record<string, string>> = {
    'x-mq-client-id': name,
    'x-mq-language': 'HTTP',
    'x-mq-client-version': '1.0.8',
  };
  const { commands, end } = await a.connect({}, { metadata: (field) => fields[field] });
  await a.clock.run(1_000);
  end();
  expect((await commands.next()).value?.command.case).toBe('settings');
});

test('a repeated send is stored once by one gateway, and again by the other one', async () => {
  await normal();
  const offsets = [];
  for (const gateway of [a, a, b, b]) offsets.push((await gateway.send('once'))?.offset);
  expect(offsets).toEqual([0n, 0n, 1n, 1n]);
});

test('jobs with keepResult finish at either gateway, also with a changed handle, and a job waits for them', async () => {
  await normal();
  const jobs = native.jobs(name, { keepResult: true });
  const parts = await jobs.addMany([{ body: 'here' }, { body: 'there' }]);
  const last = await jobs.add('last', { after: parts });
  const got = await a.receive();
  expect(got.map(({ text }) => text)).toEqual(['here', 'there']);
  expect([await a.ack(got[0]), await b.ack(got[1])]).toEqual([Code.OK, Code.OK]);

  const invisibleDuration = duration(60_000);
  const [waited] = await a.receive({ autoRenew: false, invisibleDuration });
  expect(waited).toMatchObject({ text: 'last', attempt: 1 });
  const { receiptHandle } = await b.ask('changeInvisibleDuration', { ...waited, invisibleDuration });
  expect(await a.ack({ receiptHandle })).toBe(Code.OK);
  for (const job of [...parts, last]) expect(await jobs.outcome(job)).toMatchObject({ state: 'finished' });
});

test('a job that waits holds up its ordered queue, and can be read as a dead letter if its part is removed', async () => {
  await ordered();
  const parts = native.jobs(`${name}-parts`, { keepResult: true });
  await native.admin().createTopic(parts.name);
  const part = await parts.add('part');
  const jobs = [{ body: 'first' }, { body: 'waiting', after: [part] }, { body: 'last' }];
  await native.jobs(name).addMany(jobs.map((job) => ({ ...job, orderingKey: 'k' })));
  const got = await a.receive();
  expect(got).toMatchObject([{ text: 'first' }]);
  await a.ack(got[0]);

  await parts.remove(part);
  expect(await a.receive()).toMatchObject([{ text: 'last', attempt: 1 }]);
  const messageQueue = { topic: { name: `%DLQ%${name}` }, id: 0, broker: { name: 'a' } };
  expect(await a.receive({ messageQueue })).toMatchObject([{ text: 'waiting' }]);
});
