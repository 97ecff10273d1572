import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { PopSource } from '../../../../src/client/pop/pop-source.ts';
import { GatewayCluster } from '../../../../src/gateway/rocketmq/cluster.ts';
import type { ClientCall } from '../../../../src/gateway/rocketmq/grpc/client-call.ts';
import { MAX_DELIVERIES } from '../../../../src/gateway/rocketmq/grpc/client-settings.ts';
import {
  AckMessageRequestSchema,
  ChangeInvisibleDurationRequestSchema,
  Code,
  ForwardMessageToDeadLetterQueueRequestSchema,
  ReceiveMessageRequestSchema,
  SettingsSchema,
} from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import { Receiving } from '../../../../src/gateway/rocketmq/grpc/receiving.ts';
import { duration } from '../../../../src/gateway/rocketmq/grpc/times.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

/**
 * The methods themselves, against a real broker: what a client does when its connection breaks is easier to say here.
 */
const POLL_MS = 10_000;

let broker: TestBroker;
let native: LedgerClient;
let cluster: GatewayCluster;
let receiving: Receiving;

beforeAll(async () => {
  broker = await startTestBroker();
  native = new LedgerClient({ endpoints: broker.endpoint });
  cluster = new GatewayCluster({ endpoints: broker.endpoint }, 'test');
  receiving = new Receiving(nodeIo().clock);
});

afterAll(async () => {
  receiving.close();
  cluster.close();
  await native.close();
  await broker.stop();
});

interface TestCall {
  readonly call: ClientCall;
  /** The connection breaks, or the client gives up. */
  readonly abort: () => void;
}

function callOf(clientId = 'client', isReceived = true): TestCall {
  const [ended, gone] = [new AbortController(), new AbortController()];
  const client = { clientId, settings: null, heardMs: 0, gone: gone.signal, command: () => false };
  const bare = {
    remoteAddress: '127.0.0.1:1',
    isEncrypted: false,
    timeoutMs: POLL_MS + 3_000,
    metadata: () => undefined,
  };
  const received = async (): Promise<boolean> => isReceived;
  return { call: { ...bare, received, signal: ended.signal, client, cluster }, abort: () => ended.abort() };
}

interface Got {
  readonly text: string;
  readonly attempt: number;
  readonly handle: string;
}

interface Place {
  readonly topic: string;
  readonly group?: string;
  readonly queueId?: number;
}
const named = ({ topic, group = 'g' }: Place) => ({ group: { name: group }, topic: { name: topic } });

function requestOf(place: Place, more: MessageInitShape<typeof ReceiveMessageRequestSchema> = {}) {
  const { group, topic } = named(place);
  const messageQueue = { topic, id: place.queueId ?? -1, broker: { name: 'a' } };
  const poll = { autoRenew: true, batchSize: 32, longPollingTimeout: duration(POLL_MS) };
  return create(ReceiveMessageRequestSchema, { group, messageQueue, ...poll, ...(more as object) });
}

async function receive(place: Place, more: object = {}, { call }: TestCall = callOf()): Promise<Got[]> {
  const got: Got[] = [];
  for await (const { content } of receiving.receiveMessage(requestOf(place, more), call)) {
    if (content?.case !== 'message') continue;
    const { body = new Uint8Array(), systemProperties: system } = content.value;
    got.push({
      text: Buffer.from(body).toString(),
      attempt: system?.deliveryAttempt ?? 0,
      handle: system?.receiptHandle ?? '',
    });
  }
  return got;
}

const ack = async (place: Place, handles: readonly string[], { call }: TestCall = callOf()): Promise<unknown> => {
  const entries = handles.map((receiptHandle) => ({ receiptHandle }));
  return (await receiving.ackMessage(create(AckMessageRequestSchema, { ...named(place), entries }), call)).status?.code;
};
const fail = async (place: Place, receiptHandle: string): Promise<unknown> => {
  const request = create(ChangeInvisibleDurationRequestSchema, {
    ...named(place),
    receiptHandle,
    invisibleDuration: duration(0),
  });
  return (await receiving.changeInvisibleDuration(request, callOf().call)).status?.code;
};
const giveUp = async (place: Place, receiptHandle: string): Promise<unknown> => {
  const request = create(ForwardMessageToDeadLetterQueueRequestSchema, {
    ...named(place),
    receiptHandle,
    deliveryAttempt: 9,
  });
  return (await receiving.forwardMessageToDeadLetterQueue(request, callOf().call)).status?.code;
};
async function deadLettersOf(group: string): Promise<(readonly [attempts: number, text: string])[]> {
  const letters: (readonly [number, string])[] = [];
  for await (const { attempts, message } of native.admin().deadLetters(group)) letters.push([attempts, message.text()]);
  return letters;
}
const texts = (got: readonly Got[]): string[] => got.map(({ text }) => text);

async function ordered(topic: string, count: number): Promise<void> {
  await native.admin().createTopic(topic, { queues: 1, messageType: 'fifo' });
  await fill(topic, count);
}
async function fill(topic: string, count: number): Promise<void> {
  const producer = native.producer();
  for (let i = 0; i < count; i++) await producer.send({ topic, orderingKey: 'k', body: `${i}` });
}

// Otherwise a queue in order would stand still as long as its consumer lives, since the server renews the time of these
// messages.
test('a receive that is repeated under its attempt id gets the same messages again', async () => {
  const place = { topic: 'repeated', queueId: 0 };
  await ordered(place.topic, 3);
  const first = await receive(place, { attemptId: 'a' });
  expect(texts(first)).toEqual(['0', '1', '2']);
  const again = await receive(place, { attemptId: 'a' });
  expect(again.map(({ text, attempt }) => [text, attempt])).toEqual(first.map(({ text }) => [text, 1]));
  // Another attempt must wait for them.
  expect(await receive(place, { attemptId: 'b', longPollingTimeout: duration(0) })).toEqual([]);
  expect(
    await ack(
      place,
      again.map(({ handle }) => handle),
    ),
  ).toBe(Code.OK);
});

// Not every client repeats its attempt id then.
test('an answer that is lost with its connection returns its messages', async () => {
  const place = { topic: 'lost', queueId: 0 };
  await ordered(place.topic, 3);
  expect(await receive(place, { attemptId: 'a' }, callOf('client', false))).toHaveLength(3);
  expect((await receive(place, { attemptId: 'b' })).map(({ text, attempt }) => [text, attempt])).toEqual(
    [0, 1, 2].map((i) => [`${i}`, 1]),
  );
});

test.each(['before there is a message', 'while the messages are sent'])(
  'a client that gives up %s keeps none',
  async (when) => {
    const place = { topic: `gone-${when.length}` };
    await native.admin().createTopic(place.topic, { queues: 1 });
    // The group begins before the messages are sent.
    await receive(place, { longPollingTimeout: duration(0) });
    const gone = callOf('gone');
    const answers = receiving.receiveMessage(requestOf(place), gone.call);
    if (when.startsWith('before')) {
      const answered = answers.next();
      gone.abort();
      await fill(place.topic, 3);
      expect((await answered).value?.content?.value).toMatchObject({ code: Code.MESSAGE_NOT_FOUND });
    } else {
      await fill(place.topic, 3);
      expect((await answers.next()).value?.content?.value).toMatchObject({ code: Code.OK });
      await answers.next();
      gone.abort();
      await answers.return(undefined);
    }
    const got: Got[] = [];
    while (got.length < 3) got.push(...(await receive(place)));
    expect(got.map(({ text, attempt }) => [text, attempt])).toEqual([0, 1, 2].map((i) => [`${i}`, 1]));
  },
);

test('after its last attempt a message is a dead letter at once', async () => {
  const place = { topic: 'failing', group: 'failing' };
  await native.admin().createTopic(place.topic, { queues: 1 });
  await fill(place.topic, 1);
  for (let attempt = 1; attempt <= MAX_DELIVERIES; attempt++) {
    const [got] = await receive(place);
    expect(got).toMatchObject({ text: '0', attempt });
    expect(await fail(place, got?.handle ?? '')).toBe(Code.OK);
  }
  expect(await deadLettersOf('failing')).toEqual([[MAX_DELIVERIES, '0']]);
  // RocketMQ's consumers can read them, too.
  expect(texts(await receive({ topic: '%DLQ%failing', group: 'undertaker' }))).toEqual(['0']);
});

test("the settings of a group replace a push consumer's delay and limit, and its dead letters can be awaited before the first", async () => {
  const place = { topic: 'steered', group: 'steered' };
  await native.admin().createTopic(place.topic, { queues: 1 });
  await native.admin().setGroupSettings(place.group, { maxAttempts: 2, retryDelaysMs: [1] });
  const letters = { topic: '%DLQ%steered', group: 'undertaker' };
  expect(await receive(letters, { longPollingTimeout: duration(0) })).toEqual([]);
  await fill(place.topic, 1);
  for (const attempt of [1, 2]) {
    const [got] = await receive(place);
    expect(got).toMatchObject({ attempt });
    const change = { ...named(place), receiptHandle: got?.handle ?? '', invisibleDuration: duration(3_600_000) };
    await receiving.changeInvisibleDuration(create(ChangeInvisibleDurationRequestSchema, change), callOf().call);
  }
  expect(await deadLettersOf('steered')).toEqual([[2, '0']]);
  expect(texts(await receive(letters))).toEqual(['0']);
});

test.each([
  ['normal', ['a1', 'b1']],
  // Such a consumer retries by itself, and handles nothing else of the answer meanwhile.
  ['fifo', ['a1']],
] as const)(
  "with a group's order by key, a message of a %s topic holds up only its message group",
  async (messageType, firstTexts) => {
    const place = { topic: `keyed-${messageType}`, group: `keyed-${messageType}`, queueId: 0 };
    await native.admin().createTopic(place.topic, { queues: 1, messageType });
    await native.admin().setGroupSettings(place.group, { order: 'key' });
    for (const body of ['a1', 'a2', 'b1', 'b2'])
      await native.producer().send({ topic: place.topic, body, orderingKey: body.charAt(0) });
    const got = await receive(place);
    expect(texts(got)).toEqual(firstTexts);
    if (got.length === 1) got.push(...(await receive(place)));
    await ack(place, [got[1]?.handle ?? '']);
    expect(texts(await receive(place))).toEqual(['b2']);
    await giveUp(place, got[0]?.handle ?? '');
    expect(texts(await receive(place))).toEqual(['a2']);
  },
);

test('a message that its consumer gives up does not stop the queue, and repeating that does no harm', async () => {
  const place = { topic: 'given-up', group: 'given-up', queueId: 0 };
  await ordered(place.topic, 3);
  const [first, second] = (await receive(place, { batchSize: 2 })) as [Got, Got];
  const next = receive(place);
  expect(await giveUp(place, first.handle)).toBe(Code.OK);
  expect(await giveUp(place, first.handle)).toBe(Code.OK);
  expect(await ack(place, [first.handle])).toBe(Code.INVALID_RECEIPT_HANDLE);
  expect(await ack(place, [second.handle])).toBe(Code.OK);
  expect(texts(await next)).toEqual(['2']);
  expect(await deadLettersOf('given-up')).toEqual([[9, '0']]);
});

test('messages that the filter rejects do not cost a pop each', async () => {
  const place = { topic: 'filtered', group: 'filtered' };
  await native.admin().createTopic(place.topic, { queues: 1 });
  const filterExpression = { type: 1, expression: 'wanted || also' };
  await receive(place, { filterExpression, longPollingTimeout: duration(0) });
  const { core } = cluster;
  const askLeader = core.askLeader.bind(core);
  let pops = 0;
  core.askLeader = ((...given: Parameters<typeof core.askLeader>) => {
    if (given[1] === Op.pop) pops++;
    return askLeader(...given);
  }) as typeof core.askLeader;
  const beganMs = performance.now();
  const received = receive(place, { filterExpression });
  const producer = native.producer();
  for (let i = 0; i < 100; i++) await producer.send({ topic: place.topic, tag: 'other', body: 'x' });
  await producer.send({ topic: place.topic, tag: 'also', body: 'found' });
  expect(texts(await received)).toEqual(['found']);
  core.askLeader = askLeader;
  expect(pops).toBeLessThanOrEqual(2 + (performance.now() - beganMs) / 50);
});

test('a message that is renewed for one user is not settled with its permissions by another one', async () => {
  const place = { topic: 'owned' };
  await fill(place.topic, 1);
  const [got] = await receive(place);
  const { call, abort } = callOf();
  // This user can do nothing.
  const other = new GatewayCluster({ endpoints: broker.endpoint }, 'test', 'other');
  other.close();
  expect(await ack(place, [got?.handle ?? ''], { call: { ...call, cluster: other }, abort })).toBe(
    Code.INTERNAL_SERVER_ERROR,
  );
  expect(await ack(place, [got?.handle ?? ''])).toBe(Code.OK);
});

test('push and simple consumers are listed with their messages in progress', async () => {
  const place = { topic: 'listed', group: 'listed' };
  await native.admin().createTopic(place.topic, { queues: 1 });
  await fill(place.topic, 3);
  const [pushed] = await receive(place, { batchSize: 2 }, callOf('push@1'));
  await receive(place, { autoRenew: false, invisibleDuration: duration(60_000) }, callOf('simple@1'));
  await ack(place, [pushed?.handle ?? '']);
  const [description] = await native.admin().describeGroup(place.group);
  expect(description?.pop).toMatchObject({
    consumers: [
      { consumer: 'push@1', kind: 'push', address: '127.0.0.1:1', inProgress: 1, acknowledged: 1 },
      { consumer: 'simple@1', kind: 'simple', inProgress: 1 },
    ],
    messages: [{ consumer: 'push@1' }, { consumer: 'simple@1' }],
  });
});

test('an acknowledgement that follows a failed request for a dead letter makes that dead letter', async () => {
  const place = { topic: 'outage', group: 'outage', queueId: 0 };
  await ordered(place.topic, 2);
  const handles = (await receive(place)).map(({ handle }) => handle);
  const outage = vi.spyOn(cluster.core, 'askLeader').mockRejectedValueOnce(new LedgerError('NO_ROUTE'));
  expect(await giveUp(place, handles[0] as string)).toBe(Code.INTERNAL_SERVER_ERROR);
  outage.mockRestore();
  expect(await ack(place, handles)).toBe(Code.OK);
  expect(await deadLettersOf(place.group)).toEqual([[9, '0']]);
});

test.each([
  {
    client: 'names the time of its poll',
    more: { longPollingTimeout: duration(5_000) },
    timeoutMs: 8_000,
    waitMs: 5_000,
  },
  { client: 'sends only its deadline', timeoutMs: 8_000, waitMs: 6_500 },
  { client: 'has a longer request timeout', timeoutMs: 15_000, requestMs: 10_000, waitMs: 10_000 },
  { client: 'has a distant deadline', timeoutMs: 60_000, waitMs: 20_000 },
])('a poll leaves time for its answer if the client $client', async ({ more, timeoutMs, requestMs, waitMs }) => {
  const topic = `margin-${waitMs}`;
  await native.admin().createTopic(topic, { queues: 1 });
  await native.producer().send({ topic, body: 'x' });
  const { call } = callOf();
  const settings = requestMs === undefined ? null : create(SettingsSchema, { requestTimeout: duration(requestMs) });
  const standing = new Receiving(new ManualClock());
  using pop = vi.spyOn(PopSource.prototype, 'pop');
  const request = requestOf({ topic }, { longPollingTimeout: undefined, ...more });
  await standing.receiveMessage(request, { ...call, timeoutMs, client: { ...call.client, settings } }).next();
  standing.close();
  expect(pop.mock.calls[0]?.[1]).toBe(waitMs);
});
