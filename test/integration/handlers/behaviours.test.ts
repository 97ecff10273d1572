/**
 * What handlers do, and what follows from it, on every kind of consumer. All kinds must agree, except where a row names
 * a difference. Each difference is released and intended.
 */
import { expect, test } from 'vitest';
import { z } from 'zod';
import {
  type ConsumeContext,
  defineTopic,
  type FailedAttempt,
  NonRetryableError,
  type ReceivedMessage,
} from '../../../src/index.ts';
import { type Cluster, simulate } from '../jobs/cluster.ts';
import { type Call, KINDS, type Kind, type Trait } from './kinds.ts';

interface Outcome {
  /** Each call with its messages and the attempt of the first, such as `abc1`. */
  readonly calls: string;
  /** The messages of each call of onError. */
  readonly errors: string;
  /** The dead letters. Broadcasting drops these messages instead. */
  readonly dead: string;
}

interface Scene {
  readonly context: ConsumeContext;
  /** The handler's own argument. */
  readonly list: ReceivedMessage[];
  readonly names: readonly string[];
  readonly isFirstCall: boolean;
  sleep(ms: number): Promise<void>;
}

interface Behaviour extends Outcome {
  readonly does: string;
  readonly handler: (scene: Scene) => unknown;
  /** One letter for each message. `X` does not match the schema. */
  readonly messages?: string;
  readonly maxAttempts?: number;
  /** The consumer closes during its first call, and another one starts. */
  readonly isDeployed?: boolean;
  /** Loops have no context, and return nothing. */
  readonly suitsLoops?: boolean;
  /** Workers over HTTP have no schema and no methods of messages, and nothing looks at what their handlers return. */
  readonly needsClient?: boolean;
  readonly differences?: readonly (Partial<Outcome> & { readonly with: readonly Trait[]; readonly because: string })[];
}

const TIME_LIMIT_MS = 10_000;
const TRIAL_MS = 40_000;

function fail(error: unknown = new Error('no')): never {
  throw error;
}
const setting = (fields: Partial<ConsumeContext>, then?: () => unknown) => (scene: Scene) =>
  Object.assign(scene.context, fields) && then?.();
const once = (handler: Behaviour['handler']) => (scene: Scene) => scene.isFirstCall && handler(scene);
/** One promise for each message. Those of the bad ones do something. */
const each = (bad: string, does: () => unknown) => (scene: Scene) =>
  scene.names.map(async (name) => bad.includes(name) && does());
/** The bad messages fail by their own method. */
const failing =
  (bad: string, error: unknown = new Error('no')) =>
  ({ list }: Pick<Scene, 'list'>) =>
    Promise.all(list.map((message) => workOn(message, bad, error).catch(message.fail)));
const acknowledging = (good: string, { list }: Scene) =>
  Promise.all(list.filter((message) => good.includes(message.json())).map(({ ack }) => ack()));

async function workOn(message: ReceivedMessage, bad: string, error: unknown): Promise<void> {
  if (bad.includes(message.json())) throw error;
}

/** The types of this project have no iterator helpers. */
const lazily = ({ list }: Scene) => (list.values() as unknown as unknown[]).map(String);

function circularList(): unknown[] {
  const list: unknown[] = [];
  list.push(list);
  return list;
}

const FINISHED = { calls: 'a1', errors: '', dead: '' };
const RETRIED = { calls: 'a1 a2', errors: 'a', dead: '' };
const SPENT = { calls: 'a1 a2 a3', errors: 'a a a', dead: 'a' };
const GIVEN_UP = { calls: 'a1', errors: 'a', dead: 'a' };

const OF_ANY_HANDLER: readonly Behaviour[] = [
  { does: 'returns', handler: () => {}, ...FINISHED, suitsLoops: true },
  { does: 'returns false', handler: () => false, ...FINISHED },
  { does: 'returns an error', handler: async () => new Error('a value'), ...FINISHED },
  { does: 'throws', handler: () => fail(), ...SPENT },
  { does: 'rejects with null', handler: async () => fail(null), ...SPENT },
  { does: 'returns RECONSUME_LATER', handler: async () => 'RECONSUME_LATER', ...SPENT, needsClient: true },
  { does: 'throws a NonRetryableError', handler: () => fail(new NonRetryableError('no')), ...GIVEN_UP },
  { does: 'asks for no further attempt', handler: setting({ delayLevelWhenNextConsume: -1 }, fail), ...GIVEN_UP },
  {
    does: 'asks for a long delay',
    handler: setting({ retryDelayMs: 0.75 * TRIAL_MS }, fail),
    ...RETRIED,
    errors: 'a a',
  },
  { does: 'acknowledges nothing', handler: setting({ ackIndex: -1 }), ...SPENT, needsClient: true },
  {
    does: 'sets ackIndex to undefined',
    handler: setting({ ackIndex: undefined as never }),
    ...FINISHED,
    needsClient: true,
  },
  {
    does: 'gets an invalid message',
    messages: 'Xa',
    handler: () => {},
    calls: 'a1',
    errors: 'X',
    dead: 'X',
    suitsLoops: true,
    needsClient: true,
  },
  {
    does: 'throws once',
    handler: once(() => fail()),
    ...RETRIED,
    suitsLoops: true,
    differences: [
      { with: ['loop'], because: 'an iterator cannot tell an exception from `break`', calls: 'a1 a1', errors: '' },
    ],
  },
  { does: 'sets ackIndex, and throws', handler: setting({ ackIndex: 0 }, fail), ...SPENT, needsClient: true },
  {
    does: 'calls ack(), and throws',
    needsClient: true,
    handler: ({ list }) => list[0]?.ack().then(() => fail()),
    ...FINISHED,
    errors: 'a',
    differences: [
      { with: ['stream'], because: 'onError names only the unfinished messages of a stream', errors: 'none' },
    ],
  },
  { does: 'calls fail()', handler: failing('a'), ...SPENT, needsClient: true },
  {
    does: 'calls fail() with a NonRetryableError',
    handler: failing('a', new NonRetryableError('no')),
    ...GIVEN_UP,
    needsClient: true,
  },
  {
    does: 'calls fail(), and then ack()',
    handler: (scene) => failing('a')(scene).then(() => scene.list[0]?.ack().catch(() => {})),
    ...SPENT,
    needsClient: true,
  },
  {
    does: 'calls fail(), and asks for a long delay',
    handler: (scene) => setting({ retryDelayMs: 0.75 * TRIAL_MS }, () => failing('a')(scene))(scene),
    ...RETRIED,
    errors: 'a a',
    needsClient: true,
  },
  {
    does: 'returns a rejected part of its work',
    handler: once(() => Promise.allSettled([Promise.reject(new Error('no'))])),
    ...RETRIED,
    needsClient: true,
  },
  {
    does: 'returns a list with a promise that is rejected later',
    handler: once(async ({ sleep }) => [sleep(1), [sleep(100).then(() => fail())]]),
    ...RETRIED,
    needsClient: true,
  },
  {
    does: 'returns a list with a NonRetryableError',
    handler: each('a', () => fail(new NonRetryableError('no'))),
    ...GIVEN_UP,
    needsClient: true,
  },
  { does: 'returns a circular list', handler: circularList, ...FINISHED, needsClient: true },
  { does: 'returns a generator', handler: () => (function* () {})(), ...SPENT, needsClient: true },
  { does: 'returns an async generator', handler: async () => (async function* () {})(), ...SPENT, needsClient: true },
  { does: 'returns a lazy iterator', handler: lazily, ...SPENT, needsClient: true },
  {
    does: 'exceeds its time limit',
    handler: once(({ sleep }) => sleep(2 * TIME_LIMIT_MS)),
    ...RETRIED,
    suitsLoops: true,
    differences: [
      {
        with: ['ordered', 'broadcasting', 'loop'],
        because: 'a retry in place would run beside the late call',
        ...FINISHED,
      },
      { with: ['http'], because: 'a worker that renews keeps its job', ...FINISHED },
    ],
  },
  {
    does: 'finishes during close()',
    isDeployed: true,
    handler: ({ sleep }) => sleep(3_000),
    ...FINISHED,
    suitsLoops: true,
  },
  {
    does: 'takes long during close()',
    isDeployed: true,
    handler: once(({ sleep }) => sleep(9_000)),
    ...FINISHED,
    suitsLoops: true,
  },
  {
    does: 'fails its last attempt during close()',
    isDeployed: true,
    maxAttempts: 1,
    handler: once(({ sleep }) => sleep(3_000).then(fail)),
    ...RETRIED,
    calls: 'a1 a1',
  },
  {
    does: 'fails an earlier attempt during close()',
    isDeployed: true,
    handler: once(({ sleep }) => sleep(3_000).then(fail)),
    ...RETRIED,
    calls: 'a1 a1',
    differences: [
      {
        with: ['stream'],
        because: 'a send-back counts the attempt, and lets the commit pass the message',
        calls: 'a1 a2',
      },
      { with: ['ordered', 'broadcasting'], because: 'these send nothing back', calls: 'a1 a1' },
    ],
  },
];

const ALL_FINISHED = { calls: 'abcd1', errors: '', dead: '' };
const B_RETRIED = {
  calls: 'abcd1 b2',
  errors: 'b',
  dead: '',
  differences: [{ with: ['ordered'], because: 'no message may finish before a failed one', calls: 'abcd1 bcd2' }],
} as const;
// biome-ignore lint/suspicious/noThenProperty: the queries of database clients have one
const asQuery = (promise: Promise<unknown>) => ({ then: promise.then.bind(promise) });
const refusingB = ({ names }: Scene) => names.includes('b') && fail();
const settling = (messages: readonly ReceivedMessage[]) =>
  Promise.allSettled(namesOf(messages).map(async (name) => name === 'b' && fail()));
/** What handlers do to their list. @returns the messages in the order of the work */
const ARRANGEMENTS: Record<string, (list: ReceivedMessage[]) => ReceivedMessage[]> = {
  'reads its list': (list) => list,
  'reverses its list': (list) => list.reverse(),
  'reverses a copy': (list) => list.toReversed(),
  'empties its list from the end': (list) => [...list].flatMap(() => list.pop() ?? []),
  'leaves a message out': (list) => list.slice(1),
};
const ALL_RETRIED = { calls: 'abcd1 abcd2', errors: 'abcd', dead: '' };

const OF_BATCHES: readonly Behaviour[] = [
  {
    does: 'returns rows with a status',
    handler: ({ names }) => names.map((id) => ({ id, status: 'rejected' })),
    ...ALL_FINISHED,
  },
  {
    does: 'returns a status for each row',
    handler: () => ['SUCCESS', 'FAILURE', 'SUCCESS', 'SUCCESS'],
    ...ALL_FINISHED,
  },
  { does: 'returns other work that has succeeded', handler: () => Promise.allSettled([1]), ...ALL_FINISHED },
  {
    does: 'returns other work that has failed',
    handler: once(() => Promise.allSettled([Promise.reject(new Error('no'))])),
    calls: 'abcd1 abcd2',
    errors: 'abcd',
    dead: '',
  },
  ...Object.entries(ARRANGEMENTS).flatMap(([does, arrange]) => [
    {
      does: `${does}, and calls fail()`,
      handler: once(({ list }) => failing('b')({ list: arrange(list) })),
      ...B_RETRIED,
    },
    {
      does: `${does}, and returns Promise.allSettled()`,
      handler: once(({ list }) => settling(arrange(list))),
      ...ALL_RETRIED,
    },
  ]),
  {
    does: 'returns Promise.allSettled() for each chunk',
    handler: once(async ({ list }) => [await settling(list.slice(0, 2)), await settling(list.slice(2))]),
    ...ALL_RETRIED,
  },
  { does: 'returns a list of promises', handler: once(each('b', fail)), ...ALL_RETRIED },
  {
    does: 'returns a list of lazy queries',
    handler: once((scene) => each('b', fail)(scene).map(asQuery)),
    ...ALL_RETRIED,
  },
  { does: 'asks for a retry in a list', handler: once(() => ['SUCCESS', 'RECONSUME_LATER']), ...ALL_RETRIED },
  {
    does: 'gives two messages up',
    handler: failing('bd', new NonRetryableError('no')),
    calls: 'abcd1',
    errors: 'bd',
    dead: 'bd',
  },
  {
    does: 'returns a list with a NonRetryableError, which is final only for a message that runs alone',
    maxAttempts: 2,
    handler: each('b', () => fail(new NonRetryableError('no'))),
    calls: 'abcd1 a2 b2 c2 d2',
    errors: 'abcd b',
    dead: 'b',
  },
  {
    does: 'gives one message up, and throws',
    handler: once((scene) => failing('a', new NonRetryableError('no'))(scene).then(() => fail())),
    calls: 'abcd1 bcd2',
    errors: 'abcd',
    dead: 'a',
  },
  {
    does: 'gives the batch up',
    handler: () => fail(new NonRetryableError('no')),
    calls: 'abcd1',
    errors: 'abcd',
    dead: 'abcd',
  },
  { does: 'sets ackIndex to its last index', handler: setting({ ackIndex: 3 }), ...ALL_FINISHED },
  { does: 'sets a lower ackIndex', handler: once(setting({ ackIndex: 2 })), ...ALL_RETRIED },
  { does: 'sets ackIndex, and throws', handler: once(setting({ ackIndex: 3 }, fail)), ...ALL_RETRIED },
  {
    does: 'acknowledges a part, and throws',
    handler: once((scene) => acknowledging('ab', scene).then(() => fail())),
    calls: 'abcd1 cd2',
    errors: 'cd',
    dead: '',
  },
  {
    does: 'acknowledges all but one, and throws',
    handler: once((scene) => acknowledging('acd', scene).then(() => fail())),
    ...B_RETRIED,
  },
  {
    does: 'acknowledges a part, and exceeds its time limit',
    handler: once((scene) => acknowledging('ab', scene).then(() => scene.sleep(2 * TIME_LIMIT_MS))),
    calls: 'abcd1 cd2',
    errors: 'cd',
    dead: '',
    differences: [{ with: ['ordered', 'broadcasting'], because: 'they have no time limit', ...ALL_FINISHED }],
  },
  {
    does: 'gives one message up, and exceeds its time limit',
    handler: once((scene) =>
      failing('a', new NonRetryableError('no'))(scene).then(() => scene.sleep(2 * TIME_LIMIT_MS)),
    ),
    calls: 'abcd1 bcd2',
    errors: 'abcd',
    dead: 'a',
    differences: [
      { with: ['ordered', 'broadcasting'], because: 'they have no time limit', calls: 'abcd1', errors: 'a' },
    ],
  },
  {
    does: 'always fails one message',
    handler: failing('b'),
    calls: 'abcd1 b2 b3',
    errors: 'b b b',
    dead: 'b',
    differences: [
      { with: ['ordered'], because: 'no message may finish before a failed one', calls: 'abcd1 bcd2 b3 cd1' },
    ],
  },
  {
    does: 'throws for one bad row',
    messages: 'abcdefgh',
    maxAttempts: 6,
    handler: refusingB,
    calls: 'abcdefgh1 abcdefgh2 abcd3 efgh3 ab4 cd4 a5 b5 b6',
    errors: 'abcdefgh abcdefgh abcd ab b b',
    dead: 'b',
    differences: [
      {
        with: ['ordered'],
        because: 'each part waits for those before it',
        calls: 'abcdefgh1 abcdefgh2 abcd3 ab4 a5 b5 b6 cd4 efgh3',
      },
    ],
  },
  {
    does: 'throws for one bad row, with two attempts',
    maxAttempts: 2,
    handler: refusingB,
    calls: 'abcd1 a2 b2 c2 d2',
    errors: 'abcd b',
    dead: 'b',
  },
];

const namesOf = (messages: readonly ReceivedMessage[]): string[] => messages.map((message) => message.json() as string);

async function outcomeOf(behaviour: Behaviour, kind: Kind, { client, sleep, nowMs }: Cluster): Promise<Outcome> {
  const { handler, messages = 'a', maxAttempts = 3, isDeployed } = behaviour;
  const app = client();
  await app.admin().createTopic(kind.name, { queues: 1 });
  await app.producer().sendBatch([...messages].map((name) => ({ topic: kind.name, body: JSON.stringify(name) })));

  const calls: string[] = [];
  const called = Promise.withResolvers<void>();
  const call: Call = (received, context) => {
    const names = namesOf(received);
    calls.push(`${names.join('')}${(received[0] as ReceivedMessage).reconsumeTimes + 1}`);
    called.resolve();
    return handler({ list: received as ReceivedMessage[], names, context, sleep, isFirstCall: calls.length === 1 });
  };
  // A worker reports each job of a batch, and a stream each error. So the reports of one moment count as one.
  const errors = new Map<number, string>();
  const onError = (_: unknown, failed?: FailedAttempt) =>
    errors.set(
      nowMs(),
      (errors.get(nowMs()) ?? '') + (failed === undefined ? 'none' : namesOf(failed.messages).join('')),
    );

  const topic = defineTopic(kind.name, z.string().regex(/[a-z]/));
  const options = {
    maxAttempts,
    onError,
    consumeTimeoutMs: TIME_LIMIT_MS,
    retryBackoffCapMs: 1_000,
    retryJitter: false,
  };
  const consumer = await kind.start(app, topic, call, options);
  if (isDeployed) {
    await called.promise;
    await sleep(1_000);
    await consumer.close();
    await kind.start(app, topic, call, options);
  }
  await sleep(TRIAL_MS);

  const { letters } = await app.admin().deadLetters(kind.name).list();
  const dead = namesOf(letters.map(({ message }) => message)).sort((a, b) => a.localeCompare(b));
  return { calls: calls.join(' '), errors: [...errors.values()].join(' '), dead: dead.join('') };
}

function expectedOf(behaviour: Behaviour, { traits }: Kind): Outcome {
  const differences =
    behaviour.differences?.filter((difference) => difference.with.some((trait) => traits.includes(trait))) ?? [];
  const { calls, errors, dead } = Object.assign({}, behaviour, ...differences);
  return { calls, errors, dead: traits.includes('broadcasting') ? '' : dead };
}

async function check(behaviour: Behaviour, kinds: readonly Kind[]): Promise<void> {
  const outcomes = await simulate(1, ['a'], (cluster) =>
    Promise.all(kinds.map((kind) => outcomeOf(behaviour, kind, cluster))),
  );
  const byName = (all: readonly Outcome[]) =>
    Object.fromEntries(all.map((outcome, i) => [kinds[i]?.name, JSON.stringify(outcome)]));
  expect(byName(outcomes)).toEqual(byName(kinds.map((kind) => expectedOf(behaviour, kind))));
}

for (const behaviour of OF_ANY_HANDLER) {
  const kinds = KINDS.filter(
    ({ traits }) =>
      (behaviour.suitsLoops || !traits.includes('loop')) && !(behaviour.needsClient && traits.includes('http')),
  );
  test(`a handler that ${behaviour.does}`, () => check(behaviour, kinds));
}

for (const behaviour of OF_BATCHES) {
  const kinds = KINDS.filter(({ traits }) => traits.includes('batch'));
  test(`a batchHandler that ${behaviour.does}`, () => check({ messages: 'abcd', ...behaviour }, kinds));
}
