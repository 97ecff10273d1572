import { expect, test } from 'vitest';
import { untilBeat } from '../../../src/io/waits.ts';

const dueMs = (nowMs: number, intervalMs: number): number =>
  nowMs + untilBeat({ monotonicMs: () => nowMs }, intervalMs);

test('periodic work that began at different times is due at the same time', () => {
  expect([dueMs(7_130, 1_000), dueMs(7_640, 1_000), dueMs(7_501, 500), dueMs(6_003, 2_000)]).toEqual([
    8_000, 8_000, 8_000, 8_000,
  ]);
});

test('a timer that fires just before its beat does not run twice', () => {
  expect([dueMs(7_999, 1_000), dueMs(8_000, 1_000)]).toEqual([9_000, 9_000]);
});
