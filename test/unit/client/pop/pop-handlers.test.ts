import { describe, expect, test } from 'vitest';
import { AHEAD_MS } from '../../../../src/client/pop/fetch-ahead.ts';
import { PopConsumer } from '../../../../src/client/pop/pop-consumer.ts';
import type {
  ConsumeContext,
  FailedAttempt,
  PopConsumerOptions,
  PoppedMessage,
  SlowHandler,
} from '../../../../src/index.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { popGroups } from '../../../tools/support/pop-groups.ts';

const never = (): Promise<void> => new Promise(() => {});
/** The broker group has messages for this many pops. */
const pops = (count: number) => () => count-- > 0;

async function started(options: Partial<PopConsumerOptions>, ...groups: Parameters<typeof popGroups>) {
  const broker = popGroups(...groups);
  const errors: [unknown, FailedAttempt | undefined][] = [];
  const onError = (error: unknown, failed?: FailedAttempt): void => void errors.push([error, failed]);
  const consumer = new PopConsumer(broker.core, {
    group: 'g',
    topic: 't',
    concurrency: 1,
    retryJitter: false,
    onError,
    ...options,
  });
  await consumer.start();
  const requestsOf = (op: number) => broker.requests.filter((_request, i) => broker.asked[i] === op);
  /** What the brokers were told about messages. */
  const told = (): string[] =>
    broker.requests.flatMap(({ begun, invisibleMs, count = 1, jobs = [] }, i) => {
      const op = broker.asked[i];
      if (op === Op.popRelease)
        return jobs.map((job) => `${job.as === 'failed' ? 'hide' : 'return'} ${job.invisibleMs}`);
      if (op === Op.popChange) return Array<string>(count).fill(`${begun ? 'hide' : 'return'} ${invisibleMs}`);
      return op === Op.popAck ? ['ack'] : op === Op.popDeadLetter ? ['dead'] : [];
    });
  const sleep = (ms: number) => new Promise<void>((resolve) => broker.clock.setTimer(ms, resolve));
  return { ...broker, consumer, errors, requestsOf, told, sleep };
}

describe('the size of pops', () => {
  test('after quick messages, a pop that waits for long asks only for the free handlers', async () => {
    const { clock, requestsOf } = await started({ concurrency: 2, handler: () => {} }, ['a'], pops(10));
    await clock.run(5_000);
    const all = requestsOf(Op.pop);
    expect(Math.max(...all.map(({ maxMessages }) => maxMessages))).toBeGreaterThan(20);
    expect(all.filter(({ waitMs }) => waitMs > AHEAD_MS).map(({ maxMessages }) => maxMessages)).toEqual([2, 2]);
  });

  test.each([false, true])(
    'a busy consumer returns at once what a waiting pop of another group brings (ordered: %s)',
    async (ordered) => {
      const filled = new Set(['a']);
      const has = (brokerName: string): boolean => filled.has(brokerName);
      const { clock, told } = await started({ ordered, maxMessages: 1, handler: never }, ['a', 'b'], has);
      await clock.run(500);
      filled.add('b');
      await clock.run(50);
      expect(told()).toEqual(['return 0']);
    },
  );

  test.each([1, 500])(
    'the backlog of one broker group does not keep out another one (handlers of %i ms)',
    async (handlerMs) => {
      const seen = new Set<string>();
      const handler = ({ brokerName }: PoppedMessage): Promise<void> => {
        seen.add(brokerName);
        return sleep(handlerMs);
      };
      const filled = new Set(['a']);
      const { clock, sleep } = await started({ waitMs: 200, handler }, ['a', 'b'], (brokerName) =>
        filled.has(brokerName),
      );
      await clock.run(700);
      filled.add('b');
      await clock.run(2_000);
      expect(seen).toEqual(new Set(['a', 'b']));
    },
  );
});

describe('a handler that ends its delivery itself', () => {
  test.each([
    ['ack', ({ ack }: PoppedMessage) => ack()],
    ['return 500', ({ giveBack }: PoppedMessage) => giveBack(500)],
    ['dead', ({ deadLetter }: PoppedMessage) => deadLetter()],
  ])('%s is the only request, also if the handler runs on', async (request, end) => {
    const handler = async (popped: PoppedMessage): Promise<void> => {
      void end(popped);
      await sleep(5_000);
    };
    const { clock, told, errors, sleep } = await started({ invisibleMs: 1_000, handler }, ['a'], pops(1));
    await clock.run(10_000);
    expect([told(), errors]).toEqual([[request], []]);
  });

  test('in order, the messages behind one that it gives back do not overtake it', async () => {
    const { clock, told } = await started(
      { ordered: true, maxMessages: 3, handler: ({ giveBack }) => giveBack() },
      ['a'],
      pops(1),
    );
    await clock.run(100);
    expect(told()).toEqual(['return 0', 'return 0', 'return 0']);
  });
});

describe('consumeTimeoutMs', () => {
  test('fails the attempt on time, aborts its signal and frees its slot', async () => {
    const contexts: ConsumeContext[] = [];
    const handler = (_message: unknown, context: ConsumeContext): Promise<void> => {
      contexts.push(context);
      return never();
    };
    const { clock, told, errors } = await started({ consumeTimeoutMs: 200, handler }, ['a']);
    await clock.run(190);
    expect([told(), contexts.length]).toEqual([[], 1]);
    await clock.run(30);
    expect(told()).toEqual(['hide 1000']);
    expect(errors).toMatchObject([[{ code: 'DEADLINE_EXCEEDED' }, { attempt: 1, isLastAttempt: false }]]);
    expect(contexts.map(({ signal }) => signal.reason?.code)).toEqual(['DEADLINE_EXCEEDED', undefined]);
  });

  test('makes a dead letter of the last attempt, and the late result does not count', async () => {
    const handler = (): Promise<void> => sleep(300);
    const { clock, told, sleep } = await started({ consumeTimeoutMs: 200, maxAttempts: 1, handler }, ['a'], pops(1));
    await clock.run(1_000);
    expect(told()).toEqual(['dead']);
  });
});

test('a message whose renewal comes too late aborts its handler, and is reported once', async () => {
  const handler = (_message: unknown, { signal }: ConsumeContext): Promise<void> =>
    new Promise((resolve) => signal.addEventListener('abort', () => resolve()));
  const { clock, core, errors, told, consumer } = await started({ invisibleMs: 1_000, handler }, ['a'], pops(1));
  const { askLeader } = core;
  core.askLeader = (name, op, body) =>
    op === Op.popRenew ? Promise.reject(new LedgerError('RECEIPT_EXPIRED')) : askLeader(name, op, body);
  await clock.run(5_000);
  expect([told(), errors.length, consumer.handlerStatistics()[0]?.count]).toEqual([[], 1, 1]);
});

describe('the renewal of three running jobs', () => {
  async function renewing(answer: (sleep: (ms: number) => Promise<void>) => Promise<object>) {
    const signals: AbortSignal[] = [];
    const handler = (_message: unknown, { signal }: ConsumeContext): Promise<void> => {
      signals.push(signal);
      return never();
    };
    const worker = await started({ invisibleMs: 3_000, concurrency: 3, handler }, ['a'], pops(1));
    const renewals: unknown[] = [];
    const { askLeader } = worker.core;
    worker.core.askLeader = async (name, op, body) => {
      if (op !== Op.popRenew) return askLeader(name, op, body);
      renewals.push(body);
      return { body: await answer(worker.sleep) } as never;
    };
    return { ...worker, renewals, aborted: () => signals.map(({ aborted }) => aborted) };
  }

  test('is one request, and only the job that another worker has taken is aborted', async () => {
    const { clock, renewals, aborted, errors, told } = await renewing(async () => ({ isRenewed: true, lost: [1] }));
    await clock.run(1_250);
    expect(renewals).toMatchObject([{ offsets: [0, 1, 2] }, { offsets: [0, 2] }]);
    expect([aborted(), errors.length, told()]).toEqual([[false, true, false], 1, []]);
  });
});

test.each([
  [{ retryDelayMs: 1_234.5 }, 'hide 1235'],
  [{ delayLevelWhenNextConsume: 3 }, 'hide 10000'],
  [{ delayLevelWhenNextConsume: -1 }, 'dead'],
  [{ retryDelayMs: Number.NaN }, 'hide 1000'],
])('a handler that refuses its message with %o', async (fields, request) => {
  const { clock, told } = await started(
    { handler: (_, context) => Object.assign(context, { ackIndex: -1 }, fields) },
    ['a'],
    pops(1),
  );
  await clock.run(100);
  expect(told()).toEqual([request]);
});

test('setConcurrency() starts further handlers', async () => {
  let running = 0;
  const handler = (): Promise<void> => {
    running++;
    return never();
  };
  const { clock, consumer } = await started({ handler }, ['a']);
  await clock.run(100);
  consumer.setConcurrency(5);
  await clock.run(100);
  expect([running, consumer.concurrency]).toEqual([5, 5]);
  expect(() => consumer.setConcurrency(0)).toThrow('BAD_REQUEST');
});

test.each([
  { maxMessagesPerSecond: 0.5, ordered: false },
  { maxMessagesPerSecond: 200, ordered: false },
  { maxMessagesPerSecond: 5, ordered: true },
])('a rate limit holds, and no more is popped than it lets start (%o)', async (options) => {
  let handled = 0;
  const { clock, told } = await started({ ...options, concurrency: 20, handler: () => handled++ }, ['a']);
  await clock.run(9_990);
  expect(handled / 10).toBeGreaterThan(options.maxMessagesPerSecond * 0.9);
  expect(handled / 10).toBeLessThan(options.maxMessagesPerSecond * 1.05);
  expect(new Set(told())).toEqual(new Set(['ack']));
});

test('several topics share the handlers, and each can be paused', async () => {
  const seen = new Set<string>();
  const slow: SlowHandler[] = [];
  const handler = ({ topic }: PoppedMessage): Promise<void> => {
    seen.add(topic);
    return sleep(50);
  };
  const options = { topics: ['u'], handler, slowHandlerMs: 40, onSlowHandler: (call: SlowHandler) => slow.push(call) };
  const { clock, consumer, sleep } = await started(options, ['a']);
  const topicsInASecond = async (): Promise<string[]> => {
    seen.clear();
    await clock.run(1_000);
    return [...seen].sort((a, b) => a.localeCompare(b));
  };
  expect(await topicsInASecond()).toEqual(['t', 'u']);
  consumer.pause('t');
  expect([consumer.paused, await topicsInASecond()]).toEqual([['t'], ['u']]);
  consumer.resume();
  expect(await topicsInASecond()).toEqual(['t', 'u']);
  expect(consumer.handlerStatistics().map(({ topic }) => topic)).toEqual(['t', 'u']);
  expect(slow[0]).toMatchObject({ group: 'g', running: true });
});

test.each([false, true])(
  'a message to isolate runs alone, after the broker knows of it (ordered: %s)',
  async (ordered) => {
    const events: string[] = [];
    const handler = async ({ receipt }: PoppedMessage, { fencingToken }: ConsumeContext): Promise<void> => {
      const isReported = requests.some(({ state }) => state === 'isolated');
      events.push(`begin ${fencingToken}${isReported && receipt.checkpoint !== fencingToken ? ' reported' : ''}`);
      await sleep(3_000);
      events.push(`end ${fencingToken}`);
    };
    const { clock, requests, sleep } = await started({ ordered, concurrency: 5, handler }, ['a'], undefined, {
      mostGiven: 1,
      isolates: [2],
    });
    await clock.run(6_500);
    expect(events.slice(0, 5)).toEqual([
      'begin 1',
      'end 1',
      'begin 2 reported',
      'end 2',
      expect.stringMatching(/^begin [34]$/),
    ]);
  },
);

test('a failure is reported singly to a broker group whose feature level refuses the shared request', async () => {
  const failing = () => Promise.reject(new Error('no'));
  const { core, clock, requestsOf } = await started({ handler: failing }, ['a'], pops(1));
  const { askLeader } = core;
  core.askLeader = ((...args: Parameters<typeof askLeader>) =>
    args[1] === Op.popRelease
      ? Promise.reject(new LedgerError('FEATURE_LEVEL'))
      : askLeader.apply(core, args)) as typeof askLeader;
  await clock.run(1_000);
  expect(requestsOf(Op.popChange)).toMatchObject([{ begun: true, state: 'failed' }]);
});
