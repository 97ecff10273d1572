import { describe, expect, test } from 'vitest';
import type { ClientCore } from '../../../../src/client/client-core.ts';
import { consumerSettings } from '../../../../src/client/consuming/consumer-settings.ts';
import { SendBack } from '../../../../src/client/consuming/send-back.ts';
import { ReceivedBatch, type ReceivedMessage } from '../../../../src/client/messages/message.ts';
import type { MessageQueue } from '../../../../src/client/messages/message-queue.ts';
import type { ConsumerOptions } from '../../../../src/client/options.ts';
import { ERRORS, type ErrorCode, LedgerError } from '../../../../src/protocol/errors.ts';
import type { SendBackRequest } from '../../../../src/protocol/operations/retries.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { SeededRandom } from '../../../tools/support/scripted-broker.ts';

const QUEUE = { topic: 't', brokerName: 'g', queueId: 0 };

function bench(
  options: Partial<ConsumerOptions>,
  answer: (request: SendBackRequest) => readonly number[] | ErrorCode,
  epoch = 7,
) {
  const asked: SendBackRequest[] = [];
  const errors: unknown[] = [];
  let refused = 0;
  const clock = new ManualClock();
  /** Ids of the queues whose messages wait for a handler. */
  const backlogs = new Set<number>();
  const core = {
    io: { clock, random: new SeededRandom() },
    sleep: async () => {},
    askLeader: async (_brokerName: string, _op: number, request: SendBackRequest) => {
      asked.push(request);
      const given = answer(request);
      if (typeof given === 'string') throw new LedgerError(given);
      return { body: { errors: given } };
    },
  } as unknown as ClientCore;
  const settings = consumerSettings({
    group: 'cg',
    topics: ['t'],
    onError: (error) => void errors.push(error),
    ...options,
  });
  const events = {
    epochOf: () => epoch,
    commit: async () => {},
    ownershipRefused: () => void refused++,
    hasBacklog: ({ queueId }: MessageQueue) => backlogs.has(queueId),
  };
  return { back: new SendBack(core, settings, 'm@1', events), asked, errors, clock, backlogs, refused: () => refused };
}

/** Messages that have failed this many times each. */
function failed(times: readonly number[]) {
  const batch = new ReceivedBatch(makeBatch({ count: times.length }), QUEUE, 0, 1);
  const messages = times.map((attempts, offset): ReceivedMessage => {
    const message = batch.at(offset);
    message.reconsumeTimes = attempts;
    return message;
  });
  return { queue: QUEUE, messages, attempts: Math.max(...times), delayLevel: 0, error: null };
}
const taken = async (result: ReturnType<SendBack['retry']>): Promise<number[]> =>
  (await result).map(({ offset }) => offset);
const allDone = ({ messages }: SendBackRequest): number[] => messages.map(() => 0);

describe('what is said to the broker', () => {
  test('by levels: the broker counts; as the handler asked; a dead letter', async () => {
    const { back, asked } = bench({ maxReconsumeTimes: 3 }, allDone);
    expect(await taken(back.retry(failed([1, 2])))).toEqual([0, 1]);
    await back.retry({ ...failed([1]), delayLevel: 5 });
    await back.deadLetter(failed([9]));
    expect(asked[0]).toEqual({
      group: 'cg',
      member: 'm@1',
      topic: 't',
      queueId: 0,
      epoch: 7,
      maxReconsumeTimes: 3,
      messages: [
        { offset: 0, delayLevel: 0, delayMs: 0, attempts: 1 },
        { offset: 1, delayLevel: 0, delayMs: 0, attempts: 2 },
      ],
    });
    expect(asked[1]?.messages).toEqual([{ offset: 0, delayLevel: 5, delayMs: 0, attempts: 1 }]);
    expect(asked[2]?.messages).toEqual([{ offset: 0, delayLevel: -1, delayMs: 0, attempts: 9 }]);
    expect(asked[2]?.reason).toBe('the handler has failed without an error');
  });

  test('exponential: 5 s, 10 s … 2 h as with RocketMQ, 12.8 hours in all; with full jitter anything up to that, but never nothing', async () => {
    const plain = bench({ reconsumeBackoff: 'exponential' }, allDone);
    await plain.back.retry(failed(Array.from({ length: 16 }, (_, i) => i + 1)));
    const delays = plain.asked[0]?.messages.map(({ delayMs }) => delayMs) ?? [];
    expect([delays[0], delays[1], delays[10], delays[11], delays[15]]).toEqual([
      5_000, 10_000, 5_120_000, 7_200_000, 7_200_000,
    ]);
    expect(delays.reduce((sum, delayMs) => sum + delayMs, 0) / 3_600_000).toBeCloseTo(12.8, 1);
    const jittered = bench(
      { reconsumeBackoff: 'exponential', reconsumeBackoffBaseMs: 2, reconsumeBackoffJitter: true },
      allDone,
    );
    await jittered.back.retry(failed(Array.from({ length: 200 }, () => 2)));
    const drawn = new Set(jittered.asked[0]?.messages.map(({ delayMs }) => delayMs));
    expect([...drawn].sort((a, b) => a - b)).toEqual([1, 2, 3, 4]);
  });

  test('what fails while a request is under way goes together with the next, and each hears of its own', async () => {
    const { back, asked } = bench({}, ({ messages }) =>
      messages.map(({ offset }) => (offset === 2 ? ERRORS.QUEUE_NOT_FOUND.number : 0)),
    );
    const { messages, ...rest } = failed([1, 1, 1, 1, 1]);
    const results = await Promise.all(messages.map((message) => taken(back.retry({ ...rest, messages: [message] }))));
    expect(asked.map((request) => request.messages.map(({ offset }) => offset))).toEqual([[0], [1, 2, 3, 4]]);
    expect(results).toEqual([[0], [1], [], [3], [4]]);
    // Nothing is left under way.
    await back.retry({ ...rest, messages: messages.slice(0, 1) });
    expect(asked).toHaveLength(3);
  });

  // With a request for each reason, handlers whose errors name the message would cost a log entry for each one.
  test('messages that failed for different reasons go together; only dead letters have a reason, each its own', async () => {
    const { back, asked } = bench({ maxReconsumeTimes: 3 }, allDone);
    const fail = (times: number): Promise<unknown> => {
      const { messages, ...rest } = failed([times, times, times, times]);
      const give = (message: ReceivedMessage): Promise<unknown> =>
        Promise.resolve(back.retry({ ...rest, messages: [message], error: new Error(`no ${message.offset}`) }));
      return Promise.all(messages.map(give));
    };
    await fail(3);
    expect(asked.splice(0).map(({ messages, reason }) => [messages.length, reason])).toEqual([
      [1, undefined],
      [3, undefined],
    ]);
    await fail(4);
    expect(asked.map(({ reason }) => reason)).toEqual([0, 1, 2, 3].map((offset) => `Error: no ${offset}`));
  });

  // A request for each further message would use up the requests that a connection may have, and the broker would
  // refuse them all.
  test('more failures than one request takes, one by one while a request runs, go in full requests', async () => {
    const { back, asked } = bench({}, allDone);
    const { messages, ...rest } = failed(Array.from({ length: 2_500 }, () => 1));
    const results = await Promise.all(messages.map((message) => taken(back.retry({ ...rest, messages: [message] }))));
    expect(results).toEqual(messages.map(({ offset }) => [offset]));
    expect(asked.map((request) => request.messages.length)).toEqual([1, 1_024, 1_024, 451]);
  });

  test('in parts of 1,024', async () => {
    const { back, asked } = bench({}, allDone);
    expect(await taken(back.retry(failed(Array.from({ length: 2_500 }, () => 1))))).toHaveLength(2_500);
    expect(asked.map(({ messages }) => messages.length)).toEqual([1_024, 1_024, 452]);
  });
});

describe('a burst of failures', () => {
  function burst(options: Partial<ConsumerOptions> = {}) {
    const { back, asked, clock, backlogs } = bench(options, allDone);
    backlogs.add(0).add(1);
    const fail = (count: number, queueId = 0): void => {
      const { messages, ...rest } = failed(Array.from({ length: count }, () => 1));
      for (const message of messages) void back.retry({ ...rest, queue: { ...QUEUE, queueId }, messages: [message] });
    };
    /** Sizes of the requests that were sent since the last call. */
    const sentAfter = async (ms: number): Promise<number[]> => {
      await clock.run(ms);
      return asked.splice(0).map(({ messages }) => messages.length);
    };
    return { fail, sentAfter, clock, backlogs };
  }

  test('is gathered for 50 ms after its first request, and the queues send together', async () => {
    const { fail, sentAfter, clock } = burst();
    fail(3);
    expect(await sentAfter(20)).toEqual([1]);
    fail(4);
    fail(8, 1);
    expect(await sentAfter(29)).toEqual([1]);
    expect(await sentAfter(1)).toEqual([6, 7]);
    expect(clock.armedCount).toBe(0);
  });

  test('does not wait with a full request', async () => {
    const { fail, sentAfter } = burst();
    fail(1 + 1_024 + 10);
    expect(await sentAfter(0)).toEqual([1, 1_024]);
    fail(1_014);
    expect(await sentAfter(5)).toEqual([1_024]);
  });

  // Otherwise a consumer with a small prefetch limit would handle only that many messages in each 50 ms.
  test('stops waiting when its queue has no further messages', async () => {
    const { fail, sentAfter, backlogs } = burst();
    fail(3);
    fail(4, 1);
    expect(await sentAfter(10)).toEqual([1, 1]);
    backlogs.delete(1);
    expect(await sentAfter(5)).toEqual([3]);
  });

  test.each([
    [200, 10],
    [20, 0],
  ])('with a delay of %i ms waits %i ms', async (reconsumeBackoffBaseMs, waitMs) => {
    const { fail, sentAfter } = burst({ reconsumeBackoff: 'exponential', reconsumeBackoffBaseMs });
    fail(3);
    expect(await sentAfter(waitMs)).toEqual([1, 2]);
  });
});

describe('what the broker says', () => {
  test('a request without room is repeated, unless its queue has waited in vain before', async () => {
    let refusals = 2;
    const { back, asked } = bench({}, () => [refusals-- > 0 ? ERRORS.TOO_MANY.number : 0]);
    const outcome = async () => [await taken(back.retry(failed([1]))), asked.splice(0).length];
    expect(await outcome()).toEqual([[0], 3]);
    refusals = 100;
    expect(await outcome()).toEqual([[], 5]);
    expect(await outcome()).toEqual([[], 1]);
  });

  test('a repetition has only the refused messages: the broker would count a dead letter each time', async () => {
    const full = ERRORS.TOO_MANY.number;
    const answers = [[0, full, full, full], [full, 0, full], [full, 0], 'NOT_OWNER'] as const;
    let requests = 0;
    const { back, asked } = bench({}, () => answers[requests++] ?? []);
    expect(await taken(back.deadLetter(failed([1, 1, 1, 1])))).toEqual([0, 2, 3]);
    expect(asked.map(({ messages }) => messages.map(({ offset }) => offset))).toEqual([
      [0, 1, 2, 3],
      [1, 2, 3],
      [1, 3],
      [1],
    ]);
  });

  test('of each message for itself: one that is gone is nobody’s any more, one that found no capacity stays here', async () => {
    const { back, errors } = bench({}, ({ messages }) =>
      messages.map(({ offset }) => [0, ERRORS.TOO_MANY.number, ERRORS.MESSAGE_NOT_FOUND.number][offset] ?? 0),
    );
    expect(await taken(back.retry(failed([1, 1, 1])))).toEqual([0, 2]);
    expect(errors).toMatchObject([{ code: 'TOO_MANY' }, { code: 'MESSAGE_NOT_FOUND' }]);
  });

  test.each([
    ['FEATURE_LEVEL', 1, 0],
    ['NOT_OWNER', 0, 1],
    ['FENCED', 0, 1],
    ['DEADLINE_EXCEEDED', 1, 0],
  ] as const)('%s: all stay here', async (code, told, refusals) => {
    const { back, errors, refused } = bench({}, () => code);
    expect(await taken(back.retry(failed([1, 1])))).toEqual([]);
    expect(errors).toHaveLength(told);
    expect(refused()).toBe(refusals);
  });

  test('nothing is said of a queue that is another’s by now', async () => {
    const { back, asked } = bench({}, allDone, -1);
    expect(await taken(back.retry(failed([1])))).toEqual([]);
    expect(asked).toEqual([]);
  });
});
