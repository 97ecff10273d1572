import { channel } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Task } from '../../../src/base/task.ts';
import { realTimers } from '../../../src/io/node/real-time.ts';
import { NodeScheduler, RESTS_FOR_MS } from '../../../src/io/node/scheduler.ts';
import type { Priority } from '../../../src/io/scheduler.ts';
import { TURN_MS } from '../../../src/io/turn-scheduler.ts';

/**
 * A scheduler with an endless task whose steps each take a turn. Time passes only by that work, and when the test says
 * so.
 */
function busy(priority: Priority = 'background') {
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
  scheduler.spawn(work(), { priority, signal: stop.signal });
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

/** @returns the function that ends the present rest of monitoring, and waits for a turn */
function manualRests(): () => Promise<void> {
  const wakes: (() => void)[] = [];
  const timers = vi.spyOn(realTimers, 'setTimer').mockImplementation((_, wake) => ({ at: wakes.push(wake) }));
  onTestFinished(() => timers.mockRestore());
  return () => {
    wakes.shift()?.();
    return nextTurn();
  };
}

test('monitoring rests after each slice, also in the turns of other work, which goes on', async () => {
  const endRest = manualRests();
  const { scheduler, seen } = busy('monitoring');
  await nextTurn();
  const before = seen.steps;

  for (let turn = 0; turn < 5; turn++) await scheduler.pause('background').then(() => nextTurn());
  expect(seen.steps).toBe(before);

  await endRest();
  await nextTurn();
  expect(seen.steps).toBe(before + 1);
});

test('long monitoring stops resting, and the next one rests again', async () => {
  const endRest = manualRests();
  const seen = { nowMs: 0 };
  const now = vi.spyOn(performance, 'now').mockImplementation(() => seen.nowMs);
  onTestFinished(() => now.mockRestore());
  const scheduler = new NodeScheduler();
  const slicesAfter = async (restMs: number): Promise<number> => {
    let slices = 0;
    const work = async (): Promise<void> => {
      for (; slices < 5; slices++) await scheduler.pause('monitoring');
    };
    void work();
    for (let turn = 0; turn < 2; turn++) await nextTurn();

    seen.nowMs += restMs;
    await endRest();
    for (let turn = 0; turn < 10; turn++) await nextTurn();
    return slices;
  };

  expect([await slicesAfter(RESTS_FOR_MS), await slicesAfter(1)]).toEqual([5, 2]);
});
