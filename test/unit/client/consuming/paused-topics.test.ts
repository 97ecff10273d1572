import { describe, expect, test } from 'vitest';
import { consumerSettings } from '../../../../src/client/consuming/consumer-settings.ts';
import { HandlerRunner } from '../../../../src/client/consuming/delivery/handler-runner.ts';
import { LoopStep } from '../../../../src/client/consuming/delivery/loops.ts';
import { Pauses } from '../../../../src/client/consuming/pauses.ts';
import { ProcessQueue } from '../../../../src/client/consuming/process-queue.ts';
import { ReceivedBatch, type ReceivedMessage } from '../../../../src/client/messages/message.ts';
import type { ConsumerOptions } from '../../../../src/client/options.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

const PAUSED_RETRIES = 20_000;
const QUEUE = { topic: '%RETRY%cg', brokerName: 'g', queueId: 0 };

/** A runner whose retry queue has many messages of the paused topic `a`, and two of `b` behind them. */
function runnerWithRetries(options: Partial<ConsumerOptions> = {}) {
  const clock = new ManualClock();
  const topics = ['a', 'b'];
  const settings = consumerSettings({ group: 'cg', topics, ...options });
  const pauses = new Pauses(topics);
  pauses.set('a', true);
  const seams = { sendBack: null, onAttemptsExhausted: null };
  const runner = new HandlerRunner({ clock } as never, settings, { finished: () => {} }, seams, pauses);
  const queue = new ProcessQueue(QUEUE, null, 1, 0);
  const bytes = makeBatch();
  for (let offset = 0; offset < PAUSED_RETRIES + 2; offset++) {
    const originTopic = offset < PAUSED_RETRIES ? 'a' : 'b';
    const reference = { messageIndex: 0, attempts: 1, originTopic, originQueueId: 0, originOffset: offset };
    queue.add(new ReceivedBatch(bytes, QUEUE, offset, 1, reference));
  }
  runner.offer(queue);
  /** Takes and acknowledges messages as a loop does. */
  const take = async (count: number): Promise<number[]> => {
    const offsets: number[] = [];
    while (offsets.length < count) {
      const next = runner.loops.next(new LoopStep(runner.loops));
      if (next instanceof Promise) await clock.run(100);
      const message = (await next) as ReceivedMessage;
      offsets.push(message.offset);
      await message.ack();
    }
    return offsets;
  };
  return { clock, runner, pauses, queue, take };
}

describe('thousands of retries of a paused topic', () => {
  // With a limit, messages that are not delivered must not use up the rate.
  test.each([0, 100])(
    'do not stop a loop, and come after resume() (maxMessagesPerSecond: %s)',
    async (maxMessagesPerSecond) => {
      const { runner, pauses, queue, take } = runnerWithRetries({ maxMessagesPerSecond });
      expect(await take(2)).toEqual([PAUSED_RETRIES, PAUSED_RETRIES + 1]);
      expect(queue.doneOffset).toBe(0);
      pauses.set('a', false);
      runner.resume();
      expect(await take(300)).toEqual(Array.from({ length: 300 }, (_, i) => i));
      expect(queue.doneOffset).toBe(300);
    },
  );

  test('do not stop a handler', async () => {
    const seen: string[] = [];
    const { clock } = runnerWithRetries({ maxMessagesPerSecond: 100, handler: ({ topic }) => void seen.push(topic) });
    await clock.run(1_000);
    expect(seen).toEqual(['b', 'b']);
  });
});
