import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { describe, expect, test } from 'vitest';
import { HANDLER_DURATION_BUCKETS_MS } from '../../../../src/client/attempts/handler-timings.ts';
import { consumerSettings } from '../../../../src/client/consuming/consumer-settings.ts';
import { HandlerRunner } from '../../../../src/client/consuming/delivery/handler-runner.ts';
import type { FailedMessages, FailureSeams } from '../../../../src/client/consuming/failed-messages.ts';
import { ProcessQueue } from '../../../../src/client/consuming/process-queue.ts';
import { ReceivedBatch, type ReceivedMessage } from '../../../../src/client/messages/message.ts';
import type { ConsumerOptions } from '../../../../src/client/options.ts';
import type { ConsumeContext, SlowHandler } from '../../../../src/client/types.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { SeededRandom } from '../../../tools/support/scripted-broker.ts';

const queueAt = (queueId: number) => ({ topic: 't', brokerName: 'g', queueId });
const BATCH = 1_000;

interface Bench {
  readonly clock: ManualClock;
  readonly runner: HandlerRunner;
  readonly errors: unknown[];
  queue(queueId: number, count: number, epoch?: number): ProcessQueue;
  /** Adds messages to a queue, from its current position on. */
  feed(queue: ProcessQueue, count: number): void;
}

/** Only the handler runner: the test fills the queues and advances the clock. */
function bench(options: Partial<ConsumerOptions>, seams: Partial<FailureSeams> = {}): Bench {
  const clock = new ManualClock();
  const errors: unknown[] = [];
  const settings = consumerSettings({
    group: 'cg',
    topics: ['t'],
    onError: (error) => void errors.push(error),
    ...options,
  });
  const io = { clock, random: new SeededRandom() } as never;
  const runner = new HandlerRunner(
    io,
    settings,
    { finished: () => {} },
    { sendBack: null, onAttemptsExhausted: null, ...seams },
  );
  const feed = (queue: ProcessQueue, count: number): void => {
    for (let left = count; left > 0; left -= BATCH) {
      queue.add(
        new ReceivedBatch(makeBatch({ count: Math.min(left, BATCH) }), queue.queue, Math.max(0, queue.nextOffset), 1),
      );
    }
    runner.offer(queue);
  };
  return {
    clock,
    runner,
    errors,
    feed,
    queue(queueId, count, epoch = 1) {
      const queue = new ProcessQueue(queueAt(queueId), null, epoch, 0);
      feed(queue, count);
      return queue;
    },
  };
}
const dense = (count: number, from = 0): number[] => Array.from({ length: count }, (_, i) => from + i);

describe('context.signal', () => {
  test('each call has its own: what was handled leaves no listener behind, and those that run are notified', async () => {
    const signals: AbortSignal[] = [];
    const ends: (() => void)[] = [];
    const handler = async (_message: unknown, { signal }: ConsumeContext): Promise<void> => {
      signals.push(signal);
      await new Promise<void>((resolve) => ends.push(resolve));
    };
    const { clock, queue } = bench({ handler, concurrency: 2 });
    const held = queue(0, 3);
    await clock.run(1);
    ends[0]?.();
    await clock.run(1);
    expect(new Set(signals).size).toBe(3);
    held.abort();
    expect(signals.map(({ aborted }) => aborted)).toEqual([false, true, true]);
    queue(1, 0);
    ends[1]?.();
    ends[2]?.();
  });

  test('a context that is spread by a wrapper has it, and one whose call has ended still says that the queue is lost', async () => {
    const kept: ConsumeContext[] = [];
    const { clock, queue } = bench({ handler: (_message, context) => void kept.push({ ...context }, context) });
    const held = queue(0, 1);
    await clock.run(1);
    held.lose();
    expect(kept[0]?.signal).toBeInstanceOf(AbortSignal);
    expect(kept[1]?.signal.aborted).toBe(true);
  });
});

describe('orderly handlers', () => {
  test('one at a time for a queue, the rest at the same time; the fencing token is the epoch of the ownership', async () => {
    const running: string[] = [];
    let most = 0;
    const ends: (() => void)[] = [];
    const seen: string[] = [];
    const { clock, queue } = bench({
      ordered: true,
      handler: async ({ queueId, offset }, { fencingToken }) => {
        running.push(`${queueId}`);
        expect(running.filter((id) => id === `${queueId}`)).toHaveLength(1);
        most = Math.max(most, running.length);
        seen.push(`${queueId}/${offset}@${fencingToken}`);
        await new Promise<void>((resolve) => ends.push(resolve));
        running.splice(running.indexOf(`${queueId}`), 1);
      },
    });
    for (const queueId of [0, 1, 2]) queue(queueId, 3, 70 + queueId);
    for (let i = 0; i < 9; i++) {
      await clock.run(1);
      ends[i]?.();
    }
    await clock.run(10);
    expect(most).toBe(3);
    for (const queueId of [0, 1, 2]) {
      expect(seen.filter((line) => line.startsWith(`${queueId}/`))).toEqual(
        dense(3).map((offset) => `${queueId}/${offset}@${70 + queueId}`),
      );
    }
  });

  test('a failure suspends its queue and no other; the same message comes again after suspendCurrentQueueTimeMillis, without end', async () => {
    const seen: string[] = [];
    const at: number[] = [];
    const { clock, queue, errors } = bench({
      ordered: true,
      suspendCurrentQueueTimeMillis: 2_000,
      handler: ({ queueId, offset }, { reconsumeTimes }) => {
        if (queueId === 0 && offset === 1) {
          at.push(clock.monotonicMs());
          if (reconsumeTimes < 40) throw new Error(`attempt ${reconsumeTimes}`);
        }
        seen.push(`${queueId}/${offset}`);
      },
    });
    const first = queue(0, 3);
    queue(1, 3);
    await clock.run(1_000);
    expect(new Set(seen)).toEqual(new Set(['0/0', '1/0', '1/1', '1/2']));
    expect(first.doneOffset).toBe(1);
    await clock.run(100_000);
    expect(seen.slice(4)).toEqual(['0/1', '0/2']);
    expect(errors).toHaveLength(40);
    expect(at).toHaveLength(41);
    for (let i = 1; i < at.length; i++) expect((at[i] as number) - (at[i - 1] as number)).toBe(2_000);
    expect(first.doneOffset).toBe(3);
  });

  test('a handler may say how long, from 10 ms on', async () => {
    const wanted = [5, 300, 50_000];
    const at: number[] = [];
    const { clock, queue } = bench({
      ordered: true,
      handler: (_message, context) => {
        at.push(clock.monotonicMs());
        const suspendMs = wanted[context.reconsumeTimes];
        if (suspendMs === undefined) return;
        context.suspendCurrentQueueTimeMillis = suspendMs;
        throw new Error('again');
      },
    });
    queue(0, 1);
    await clock.run(60_000);
    expect(at.slice(1).map((ms, i) => ms - (at[i] as number))).toEqual([10, 300, 50_000]);
    expect(() => bench({ ordered: true, suspendCurrentQueueTimeMillis: 9 })).toThrow(LedgerError);
    expect(() => bench({ ordered: true, suspendCurrentQueueTimeMillis: 2 ** 32 })).toThrow(LedgerError);
  });

  test('after maxReconsumeTimes, or at once when the handler says so, the message is given away; not taken, it is tried again in place', async () => {
    const given: FailedMessages[] = [];
    const attempts = new Map<number, number>();
    let takes = false;
    const { clock, queue } = bench(
      {
        ordered: true,
        maxReconsumeTimes: 2,
        handler: ({ offset }, context) => {
          attempts.set(offset, (attempts.get(offset) ?? 0) + 1);
          if (offset === 0) throw new Error('never');
          if (offset === 2) {
            context.delayLevelWhenNextConsume = -1;
            throw new Error('hopeless');
          }
        },
      },
      {
        onAttemptsExhausted: async (failed) => {
          given.push(failed);
          return takes ? failed.messages : [];
        },
      },
    );
    const only = queue(0, 4);
    await clock.run(3_500);
    // Attempts at 0 s, 1 s and 2 s exhaust the retries. The send-back is rejected, so further attempts follow, at 3 s
    // and so on.
    expect(attempts.get(0)).toBe(4);
    expect(given.map((failed) => failed.attempts)).toEqual([3, 4]);
    expect(only.doneOffset).toBe(0);
    takes = true;
    await clock.run(1_000);
    expect(given.at(-1)).toMatchObject({ attempts: 1, delayLevel: -1, queue: queueAt(0) });
    expect(given.at(-1)?.messages.map(({ offset }) => offset)).toEqual([2]);
    expect([...attempts]).toEqual([
      [0, 5],
      [1, 1],
      [2, 1],
      [3, 1],
    ]);
    expect(only.doneOffset).toBe(4);
  });
});

describe('batches and how far they came', () => {
  test.each([
    ['returns, all is done', null, false, 0],
    ['throws, nothing is done', null, true, 5],
    ['returns with ackIndex 1: all come again', 1, false, 5],
    ['throws with ackIndex 4: all come again', 4, true, 5],
    ['returns with ackIndex −1: all come again', -1, false, 5],
    ['an ackIndex past the end is the end', 99, false, 0],
  ] as const)('%s', async (_what, ackIndex, throws, again) => {
    const calls: { offsets: number[]; reconsumeTimes: number }[] = [];
    const { clock, queue, errors } = bench({
      consumeMessageBatchMaxSize: 5,
      pullBatchSize: 32,
      batchHandler: (messages, context) => {
        calls.push({ offsets: messages.map(({ offset }) => offset), reconsumeTimes: context.reconsumeTimes });
        if (calls.length > 1) return;
        context.ackIndex = ackIndex;
        if (throws) throw new Error('half way');
      },
    });
    const only = queue(0, 5);
    await clock.run(1);
    expect(only.doneOffset).toBe(5 - again);
    await clock.run(2_000);
    expect(calls.slice(1)).toEqual(again === 0 ? [] : [{ offsets: dense(again, 5 - again), reconsumeTimes: 1 }]);
    expect(only.doneOffset).toBe(5);
    expect(errors).toHaveLength(again === 0 ? 0 : 1);
  });

  test('what was set on a context for one call does not reach the next', async () => {
    const seen: unknown[] = [];
    const { clock, queue } = bench({
      consumeMessageBatchMaxSize: 2,
      batchHandler: (_messages, context: ConsumeContext) => {
        seen.push([context.ackIndex, context.delayLevelWhenNextConsume, context.suspendCurrentQueueTimeMillis]);
        context.ackIndex = 1;
        context.delayLevelWhenNextConsume = 3;
        context.suspendCurrentQueueTimeMillis = 50;
      },
    });
    queue(0, 6);
    await clock.run(1);
    expect(seen).toEqual([
      [null, 0, null],
      [null, 0, null],
      [null, 0, null],
    ]);
  });

  test('concurrent: what failed is sent back with its attempts and the delay asked for; refused, it is handled here again', async () => {
    const given: FailedMessages[] = [];
    const handled: number[] = [];
    const { clock, queue, errors } = bench(
      {
        consumeMessageBatchMaxSize: 3,
        batchHandler: (messages, context) => {
          handled.push(...messages.map(({ offset }) => offset));
          if (messages[0]?.offset !== 0) return;
          void messages[0].ack();
          context.delayLevelWhenNextConsume = 4;
          throw 'half way';
        },
      },
      {
        sendBack: async (failed) => {
          given.push(failed);
          if (given.length === 1) throw new LedgerError('NOT_LEADER');
          return given.length === 3 ? failed.messages : [];
        },
      },
    );
    const only = queue(0, 6);
    await clock.run(1);
    expect(given).toMatchObject([{ attempts: 1, delayLevel: 4, error: 'half way' }]);
    expect(given[0]?.messages.map(({ offset }) => offset)).toEqual([1, 2]);
    expect(errors).toMatchObject(['half way', { code: 'NOT_LEADER' }]);
    expect(only.doneOffset).toBe(1);
    await clock.run(60_000);
    // The handler succeeds the second time, so nothing is sent back again.
    expect(handled).toEqual([0, 1, 2, 3, 4, 5, 1, 2]);
    expect(given).toHaveLength(1);
    expect(only.doneOffset).toBe(6);
  });

  test('concurrent: what is safe elsewhere is done here', async () => {
    let resolve: () => void = () => {};
    const { clock, queue } = bench(
      {
        handler: ({ offset }) => {
          if (offset === 0) throw new Error('no');
        },
      },
      {
        sendBack: ({ messages }) =>
          new Promise((done) => {
            resolve = () => done(messages);
          }),
      },
    );
    const only = queue(0, 3);
    await clock.run(60_000);
    expect(only.doneOffset).toBe(0);
    resolve();
    await clock.run(1);
    expect(only.doneOffset).toBe(3);
  });

  test('a queue that is lost meanwhile sends nothing back: its next owner has the message', async () => {
    let fail: (error: Error) => void = () => {};
    let sent = 0;
    const { clock, queue } = bench(
      {
        handler: () =>
          new Promise<void>((_resolve, reject) => {
            fail = reject;
          }),
      },
      {
        sendBack: ({ messages }) => {
          sent++;
          return messages;
        },
      },
    );
    const only = queue(0, 1);
    await clock.run(1);
    only.lose();
    fail(new Error('late'));
    await clock.run(60_000);
    expect(sent).toBe(0);
  });
});

describe('rate cap', () => {
  test('a burst of 100,000 is drained at the cap ± 10 %, none lost, none twice', async () => {
    const perSecond = 10_000;
    const seen: number[] = [];
    const perTick: number[] = [];
    const { clock, queue } = bench({
      maxMessagesPerSecond: perSecond,
      handler: ({ offset }) => void seen.push(offset),
    });
    queue(0, 100_000);
    for (let second = 0; second < 12 && seen.length < 100_000; second++) {
      const before = seen.length;
      await clock.run(1_000);
      perTick.push(seen.length - before);
    }
    expect(seen).toEqual(dense(100_000));
    expect(perTick.length).toBeGreaterThanOrEqual(10);
    for (const count of perTick.slice(0, 9)) {
      expect(count).toBeGreaterThanOrEqual(perSecond * 0.9);
      expect(count).toBeLessThanOrEqual(perSecond * 1.1);
    }
  });

  test('batches count by their messages', async () => {
    let messages = 0;
    const { clock, queue } = bench({
      maxMessagesPerSecond: 500,
      consumeMessageBatchMaxSize: 32,
      batchHandler: (batch) => {
        messages += batch.length;
      },
    });
    queue(0, 10_000);
    await clock.run(10_000);
    expect(messages).toBeGreaterThanOrEqual(4_500);
    expect(messages).toBeLessThanOrEqual(5_500);
  });
});

describe('concurrency and durations', () => {
  test('concurrency is changed live: more start at once, fewer end by themselves', async () => {
    let running = 0;
    const ends: (() => void)[] = [];
    const { clock, queue, runner } = bench({
      concurrency: 2,
      handler: async () => {
        running += 1;
        await new Promise<void>((resolve) => ends.push(resolve));
        running -= 1;
      },
    });
    queue(0, 100);
    await clock.run(1);
    expect(running).toBe(2);
    runner.setConcurrency(10);
    await clock.run(1);
    expect(running).toBe(10);
    runner.setConcurrency(3);
    await clock.run(1);
    expect(running).toBe(10);
    for (const end of ends.splice(0, 7)) end();
    await clock.run(1);
    expect(running).toBe(3);
    ends.shift()?.();
    await clock.run(1);
    expect(running).toBe(3);
  });

  test('durations by topic, slow calls with the id of their message, also of one that never ends', async () => {
    const slow: SlowHandler[] = [];
    const published: unknown[] = [];
    const handledNews: unknown[] = [];
    const onSlowNews = (news: unknown): void => void published.push(news);
    const onHandled = (news: unknown): void => void handledNews.push(news);
    subscribe('ledgermq.consumer.slow', onSlowNews);
    subscribe('ledgermq.consumer.handled', onHandled);
    const takesMs = [0, 40, 700, Number.POSITIVE_INFINITY, 250];
    const ids: string[] = [];
    const { clock, queue, runner } = bench({
      slowHandlerMs: 500,
      onSlowHandler: (news) => void slow.push(news),
      handler: ({ offset, msgId }) => {
        ids[offset] = msgId;
        const ms = takesMs[offset] as number;
        if (ms === 0) return;
        return new Promise<void>((resolve, reject) => {
          if (ms !== Number.POSITIVE_INFINITY)
            clock.setTimer(ms, () => (ms === 250 ? reject(new Error('no')) : resolve()));
        });
      },
    });
    const only = queue(0, 5);
    await clock.run(260);
    // The failed message is retried later, and takes 250 ms again.
    only.state = 'revoking';
    await clock.run(10_000);
    expect(slow.map(({ offset, running, messages }) => [offset, running, messages])).toEqual([
      [2, true, 1],
      [3, true, 1],
    ]);
    expect(slow.map(({ msgIds }) => msgIds)).toEqual([[ids[2]], [ids[3]]]);
    expect(slow[0]?.durationMs).toBe(500);
    expect(published).toEqual(slow);
    expect(handledNews).toHaveLength(4);
    expect(handledNews.at(-1)).toMatchObject({
      group: 'cg',
      queue: queueAt(0),
      messages: 1,
      durationMs: 700,
      failed: false,
    });
    const [statistics, ...others] = runner.statistics();
    expect(others).toEqual([]);
    expect(statistics).toMatchObject({
      group: 'cg',
      topic: 't',
      count: 4,
      messages: 4,
      failures: 1,
      sumMs: 990,
      maxMs: 700,
    });
    const counted = Object.fromEntries(
      (statistics?.buckets ?? []).map((count, i) => [HANDLER_DURATION_BUCKETS_MS[i] ?? 'more', count]),
    );
    expect(counted).toEqual({ 1: 1, 3: 0, 5: 0, 10: 0, 30: 0, 100: 1, 300: 1, 1000: 1, 3000: 0, 10000: 0, more: 0 });
    unsubscribe('ledgermq.consumer.slow', onSlowNews);
    unsubscribe('ledgermq.consumer.handled', onHandled);
  });

  test('a slow handler that does not give way to the event loop is reported when it returns', async () => {
    const slow: SlowHandler[] = [];
    const { clock, queue } = bench({
      slowHandlerMs: 500,
      onSlowHandler: (news) => void slow.push(news),
      handler: () => {
        blockedMs += 600;
      },
    });
    let blockedMs = 0;
    const now = clock.monotonicMs.bind(clock);
    clock.monotonicMs = () => now() + blockedMs;
    queue(0, 1);
    await clock.run(1);
    expect(slow).toMatchObject([{ running: false, durationMs: 600 }]);
  });
});

describe('a slow topic with a backlog in many queues', () => {
  test('does not ration a quick one: a free handler goes to the topic that has the fewest', async () => {
    let quick = 0;
    const handler = async ({ topic }: ReceivedMessage): Promise<void> => {
      await new Promise<void>((resolve) => clock.setTimer(topic === 't' ? 1_000 : 1, resolve));
      if (topic !== 't') quick += 1;
    };
    const { clock, queue, feed } = bench({ concurrency: 4, handler });
    for (const queueId of dense(32)) queue(queueId, 100);
    await clock.run(10);
    feed(new ProcessQueue({ ...queueAt(0), topic: 'quick' }, null, 1, 0), 500);
    await clock.run(1_900);
    expect(quick).toBe(500);
  });
});

describe('fields of the context that are set from plain JavaScript', () => {
  const failing = (fields: object) => (_message: unknown, context: ConsumeContext) => {
    Object.assign(context, fields);
    throw new Error('down');
  };

  test('a pause that is no number is reported, and the usual one applies', async () => {
    const { clock, queue, errors } = bench({
      ordered: true,
      handler: failing({ suspendCurrentQueueTimeMillis: '1s' }),
    });
    queue(0, 1);
    await clock.run(900);
    expect(errors.map(String)).toEqual([
      'LedgerError: BAD_REQUEST: context.suspendCurrentQueueTimeMillis is ignored: it must be a number of ms up to 3456000000 (40 days; for longer, send a message with delayMs), not string "1s"',
      'Error: down',
    ]);
  });

  test.each([
    ['-1', -1, 1],
    [-2, -1, 1],
    [null, 0, 1],
    ['10s', 0, 2],
    [1.5, 0, 2],
  ])('the delay level %o is sent as %i', async (delayLevelWhenNextConsume, sent, errorCount) => {
    const levels: number[] = [];
    const sendBack = ({ messages, delayLevel }: FailedMessages) => {
      levels.push(delayLevel);
      return messages;
    };
    const { clock, queue, errors } = bench({ handler: failing({ delayLevelWhenNextConsume }) }, { sendBack });
    queue(0, 1);
    await clock.run(10);
    expect([levels, errors.length]).toEqual([[sent], errorCount]);
  });
});
