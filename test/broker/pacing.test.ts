import { expect, test } from 'vitest';
import { ClockedEffort } from '../../src/broker/clocked-effort.ts';
import { PieceQueue } from '../../src/broker/piece-queue.ts';
import { FakeClock } from '../support/fake-clock.ts';

test('short jobs that are added in one turn share its effort, and are done in their order', () => {
  const clock = new FakeClock();
  const queue = new PieceQueue(clock);
  const done: number[] = [];
  const ids = Array.from({ length: 100 }, (_, id) => id);
  for (const id of ids) {
    queue.add(function* (effort) {
      done.push(id);
      if (effort.spend(500)) yield;
    });
  }
  expect(done).toEqual([0, 1, 2, 3]);
  clock.runDeferred();
  expect(done).toEqual(ids);
});

test.each([
  ['as quick as estimated', 0.005, 400],
  ['ten times as slow', 0.05, 100],
])('steps that are %s fill a piece of a few milliseconds', (_, stepMs, most) => {
  let nowMs = 0;
  const effort = new ClockedEffort({ monotonicMs: () => nowMs });
  const pieces = [0];
  for (let step = 0; step < 4_000; step++) {
    nowMs += stepMs;
    pieces.push((pieces.pop() as number) + 1);
    if (effort.spend(5)) pieces.push(0);
  }
  expect(Math.max(...pieces)).toBeLessThanOrEqual(most);
  expect(Math.max(...pieces)).toBeGreaterThan(most / 2);
});
