import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { BufferShare, SendBuffer } from '../../../../src/client/producing/send-buffer.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

// The buffer must release sends that no longer wait, even while others still do. Otherwise it keeps each of their
// messages.
test('a producer that stays above its bound keeps what waits, not what waited', async () => {
  const clock = new ManualClock();
  const buffer = new SendBuffer(
    clock,
    {
      maxBufferedBytes: 10,
      maxBufferedMessages: 1,
      maxWaitingSends: 1_000_000,
      deliveryTimeoutMs: 1_000,
    },
    () => true,
  );
  const share = new BufferShare('a');
  const entered: number[] = [];
  const settled: WeakRef<object>[] = [];
  const wait = (id: number): void => {
    const message = { id };
    if (id < 2_000) settled.push(new WeakRef(message));
    const enter = (): void => void entered.push(message.id);
    buffer.wait(share, {
      sizeBytes: 10,
      count: 1,
      calledAt: 0,
      destination: () => share,
      enter,
      expire: () => undefined,
    });
  };
  expect(buffer.take(share, 10, 1)).toBe(true);
  for (let id = 0; id < 10_000; id++) {
    wait(id);
    if (id >= 100) buffer.release(share, 10, 1);
  }
  expect(entered).toEqual(Array.from({ length: 9_900 }, (_, id) => id));
  setFlagsFromString('--expose-gc');
  // A WeakRef holds its target until the end of the turn.
  await new Promise(setImmediate);
  (runInNewContext('gc') as () => void)();
  expect(settled.filter((message) => message.deref() !== undefined)).toEqual([]);
  buffer.close();
});

test('a call that has waited for its route expires at its own deadline, not at that of a later call', async () => {
  const clock = new ManualClock();
  const bounds = { maxBufferedBytes: 10, maxBufferedMessages: 1, maxWaitingSends: 100, deliveryTimeoutMs: 1_000 };
  const buffer = new SendBuffer(clock, bounds, () => true);
  const share = new BufferShare('a');
  const expired: string[] = [];
  const wait = (name: string, calledAt: number): void =>
    buffer.wait(share, {
      sizeBytes: 10,
      count: 1,
      calledAt,
      destination: () => share,
      enter: () => undefined,
      expire: () => void expired.push(name),
    });
  buffer.take(share, 10, 1);
  const firstCalledAt = clock.monotonicMs();
  await clock.run(900);
  wait('later', clock.monotonicMs());
  wait('first', firstCalledAt);
  wait('second', firstCalledAt);
  await clock.run(500);
  expect(expired).toEqual(['first', 'second']);
  await clock.run(1_000);
  expect(expired).toEqual(['first', 'second', 'later']);
});
