import { expect, test } from 'vitest';
import { PIPE_BUFFER_BYTES, Pipe } from '../../../../src/gateway/relay/pipe.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { FakeClock, FakeConnection } from '../../../tools/support/gateway/fake-world.ts';

function openPipe(framesPerTurn?: number) {
  const [clock, from, to] = [new FakeClock(), new FakeConnection(), new FakeConnection()];
  const pipe = new Pipe(countingScheduler(clock, framesPerTurn), from, to);
  pipe.open();
  return { clock, from, to, pipe };
}

test('the sender is not read while the receiver is congested', () => {
  const { from, to, pipe } = openPipe();
  to.reading = false;
  pipe.receive(new Uint8Array(PIPE_BUFFER_BYTES));
  expect(from.paused).toBe(false);
  pipe.receive(new Uint8Array(1));
  expect([from.paused, pipe.heldBytes]).toEqual([true, PIPE_BUFFER_BYTES + 1]);
  to.take();
  expect([from.paused, pipe.heldBytes]).toEqual([false, 0]);
});

test('frames beyond the budget of a turn wait, keep their order, and are sent before the receiver is closed', () => {
  const { clock, from, to, pipe } = openPipe(10);
  const numbers = Array.from({ length: 100 }, (_, number) => number);
  for (const number of numbers) pipe.receive(Uint8Array.of(number));
  pipe.end();
  expect([to.sent.length < 10, from.paused, to.closing]).toEqual([true, true, false]);
  for (let turn = 0; turn < 100 && !to.closing; turn++) {
    const before = to.sent.length;
    clock.endTurn();
    expect(to.sent.length - before).toBeLessThanOrEqual(10);
  }
  expect([to.sent.map(([number]) => number), to.closing]).toEqual([numbers, true]);
});

test('a paused sender is read again when the receiver is gone, so that its close is noticed', () => {
  const { from, to, pipe } = openPipe();
  to.reading = false;
  pipe.receive(new Uint8Array(PIPE_BUFFER_BYTES + 1));
  expect(from.paused).toBe(true);
  pipe.discard();
  expect(from.paused).toBe(false);
});
