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
  /** Workers over HTTP have no schema, no `ackIndex`, and none of RocketMQ's words. */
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
  { does: 'acknowledges nothing', handler: setting({ ackIndex: -1 }), ...SPENT, errors: '', needsClient: true },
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
  {
    does: 'acknowledges, and throws',
    needsClient: true,
    handler: setting({ ackIndex: 0 }, fail),
    ...FINISHED,
    errors: 'a',
    differences: [
      { with: ['stream'], because: 'onError names only the unfinished messages of a stream', errors: 'none' },
    ],
  },
  {
    does: 'returns a rejected part of its work',
    handler: once(() => Promise.allSettled([Promise.reject(new Error('no'))])),
    ...FINISHED,
    differences: [{ with: ['batch'], because: 'the list of a batch has an element for each message', ...RETRIED }],
  },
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
    does: 'outlasts close()',
    isDeployed: true,
    handler: once(({ sleep }) => sleep(9_000)),
    ...FINISHED,
    calls: 'a1 a1',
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
const EITHER_ORDER = { with: ['worker'], because: 'the results of a sorted list may have either order' } as const;
/** For a handler that has read and then sorted its list, so that `b` stands in the place of another message. */
const retriedInPlaceOf = (other: string) => {
  const both = ['b', other].sort().join('');
  return {
    ...B_RETRIED,
    differences: [...B_RETRIED.differences, { ...EITHER_ORDER, calls: `abcd1 ${both}2`, errors: both }],
  };
};
// biome-ignore lint/suspicious/noThenProperty: the queries of database clients have one
const asQuery = (promise: Promise<unknown>) => ({ then: promise.then.bind(promise) });
const refusingB = ({ names }: Scene) => names.includes('b') && fail();
const settling = (messages: readonly ReceivedMessage[]) =>
  Promise.allSettled(namesOf(messages).map(async (name) => name === 'b' && fail()));
const cleared = (list: unknown[], work: Promise<unknown>) => work.finally(() => Object.assign(list, { length: 0 }));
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
  {
    does: 'returns Promise.allSettled()',
    handler: once((scene) => Promise.allSettled(each('b', fail)(scene))),
    ...B_RETRIED,
  },
  { does: 'returns a list of promises', handler: once(each('b', fail)), ...B_RETRIED },
  {
    does: 'returns a list of lazy queries',
    handler: once((scene) => each('b', fail)(scene).map(asQuery)),
    ...B_RETRIED,
  },
  {
    does: 'asks for one retry in a list',
    handler: once((scene) => Promise.all(each('b', () => 'RECONSUME_LATER')(scene))),
    ...B_RETRIED,
  },
  {
    does: 'asks for a retry in a list of another length',
    handler: once(() => ['SUCCESS', 'RECONSUME_LATER']),
    ...ALL_RETRIED,
  },
  { does: 'reverses its list', handler: once(({ list }) => settling(list.reverse())), ...retriedInPlaceOf('c') },
  { does: 'empties its list', handler: once(({ list }) => settling(list.splice(0))), ...B_RETRIED },
  {
    does: 'reverses and empties its list',
    handler: once(({ list }) => settling(list.reverse().splice(0))),
    ...retriedInPlaceOf('c'),
  },
  { does: 'clears its list', handler: once(({ list }) => cleared(list, settling(list))), ...B_RETRIED },
  {
    does: 'reverses and clears its list',
    handler: once(({ list }) => cleared(list, settling(list.reverse()))),
    ...retriedInPlaceOf('c'),
  },
  {
    does: 'sorts, takes a chunk, and reverses the rest',
    handler: once(({ list }) => settling([...list.reverse().splice(0, 2), ...list.reverse()])),
    ...retriedInPlaceOf('d'),
  },
  {
    does: 'replaces its messages with their results',
    handler: once(async ({ list }) => Object.assign(list, await settling(list))),
    ...B_RETRIED,
  },
  {
    does: 'reverses its list as a library does, and takes chunks',
    handler: once(({ list }) => settling([Array.prototype.reverse.call(list).shift(), ...list.splice(0)])),
    ...retriedInPlaceOf('c'),
  },
  {
    does: 'removes a message as a library does, and works on it first',
    handler: once(({ list }) => settling([...Array.prototype.splice.call(list, 1, 1), ...list])),
    ...ALL_RETRIED,
  },
  {
    does: 'takes from the end of its list',
    handler: once(({ list }) => settling([...list.splice(-1), ...list])),
    ...ALL_RETRIED,
  },
  {
    does: 'empties its list from the end',
    handler: once(({ list }) => settling([...list].flatMap(() => list.pop() ?? []))),
    ...ALL_RETRIED,
  },
  ...Object.entries({
    'removes a message as a library does, and takes chunks': (list) => [
      Array.prototype.splice.call(list, 2, 1),
      list.splice(0),
    ],
    'removes a message as a library does, and reverses the rest': (list) => [
      Array.prototype.splice.call(list, 2, 1),
      list.reverse(),
    ],
    'puts a message back at the end of its list, and takes chunks': (list) => [
      list.push(...list.splice(0, 1)),
      list.splice(0),
    ],
  } satisfies Record<string, (list: unknown[]) => unknown>).map(([does, change]) => ({
    does,
    handler: once(({ list }) => settling([...list]).finally(() => change(list))),
    ...ALL_RETRIED,
  })),
  {
    does: 'shortens its list, and swaps the rest',
    handler: once(({ list }) =>
      settling([list.shift(), ...Object.assign(list, list.toReversed())] as ReceivedMessage[]),
    ),
    ...ALL_RETRIED,
  },
  {
    does: 'moves a message to the end of its list, and acknowledges the others',
    handler: once((scene) => scene.list.push(...scene.list.splice(1, 1)) && setting({ ackIndex: 2 }, fail)(scene)),
    ...retriedInPlaceOf('d'),
  },
  {
    does: 'reverses its list, acknowledges a part, and exceeds its time limit',
    handler: once(
      (scene) => scene.list.reverse() && setting({ ackIndex: 1 }, () => scene.sleep(2 * TIME_LIMIT_MS))(scene),
    ),
    calls: 'abcd1 ab2',
    errors: 'ab',
    dead: '',
    differences: [
      { with: ['ordered', 'broadcasting'], because: 'they have no time limit', errors: '' },
      { with: ['ordered'], because: 'no message may finish before a failed one', calls: 'abcd1 abcd2' },
      { ...EITHER_ORDER, calls: 'abcd1 abcd2', errors: 'abcd' },
    ],
  },
  {
    does: 'gives two messages up',
    handler: each('bd', () => fail(new NonRetryableError('no'))),
    calls: 'abcd1',
    errors: 'bd',
    dead: 'bd',
  },
  {
    does: 'gives the batch up',
    handler: () => fail(new NonRetryableError('no')),
    calls: 'abcd1',
    errors: 'abcd',
    dead: 'abcd',
  },
  {
    does: 'acknowledges a part, and throws',
    handler: once(setting({ ackIndex: 1 }, fail)),
    calls: 'abcd1 cd2',
    errors: 'cd',
    dead: '',
  },
  {
    does: 'acknowledges a part, and exceeds its time limit',
    handler: once((scene) => setting({ ackIndex: 1 }, () => scene.sleep(2 * TIME_LIMIT_MS))(scene)),
    calls: 'abcd1 cd2',
    errors: 'cd',
    dead: '',
    differences: [{ with: ['ordered', 'broadcasting'], because: 'they have no time limit', errors: '' }],
  },
  {
    does: 'always rejects one promise',
    handler: each('b', fail),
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
