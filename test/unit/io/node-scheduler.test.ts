import { channel } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Task } from '../../../src/base/task.ts';
import { NodeScheduler } from '../../../src/io/node/scheduler.ts';
import { TURN_MS } from '../../../src/io/turn-scheduler.ts';

/**
 * A scheduler with an endless task whose steps each take a turn. Time passes only by that work, and when the test says
 * so.
 */
function busy() {
  const seen = { nowMs: 0, steps: 0 };
  const now = vi.spyOn(performance, 'now').mockImplementation(() => seen.nowMs);
  const stop = new AbortController();
  onTestFinished(() => {
    stop.abort();
    now.mockRestore();
  });
  function* work(): Task {
    for (; ; seen.steps++) {
      seen.nowMs += TURN_MS;
      yield;
    }
  }
  const scheduler = new NodeScheduler();
  scheduler.spawn(work(), { priority: 'background', signal: stop.signal });
  return { scheduler, seen };
}

test('connections that never stop arriving delay tasks only briefly, and the end of a turn not at all', async () => {
  const { scheduler, seen } = busy();
  await nextTurn();
  const steps: number[] = [];
  const atEnd = vi.fn();
  for (let turn = 1; turn <= 6; turn++) {
    const before = seen.steps;
    seen.nowMs += 2;
    channel('net.server.socket').publish({});
    scheduler.endOfTurn(atEnd);
    await nextTurn();
    steps.push(seen.steps - before);
    expect(atEnd).toHaveBeenCalledTimes(turn);
  }
  expect(steps).toEqual([0, 0, 1, 0, 0, 1]);
});

test('waiting connections are accepted without a step of long work between each two', async () => {
  const { seen } = busy();
  const count = 100;
  const stepsAtAccept: number[] = [];
  const { promise: accepted, resolve } = Promise.withResolvers<void>();
  await using server = createServer((socket) => {
    socket.destroy();
    if (stepsAtAccept.push(seen.steps) === count) resolve();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  for (let i = 0; i < count; i++) connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => {});
  await accepted;
  expect(new Set(stepsAtAccept).size).toBeLessThan(count / 2);
});
