import { expect, test } from 'vitest';
import { FlowWindow } from '../../../../src/client/connections/flow-window.ts';

const FRAME_BYTES = 1_000_000;

/** A window of sends that has seen one answer of an idle broker, with 8 frames in flight from then on. */
function sendWindow() {
  const window = new FlowWindow({
    least: 4_096,
    first: Number.POSITIVE_INFINITY,
    most: Number.POSITIVE_INFINITY,
    queueingMs: 200,
  });
  const answer = (sentAtMs: number, nowMs: number): void =>
    window.answered(FRAME_BYTES, 8 * FRAME_BYTES, sentAtMs, nowMs);
  answer(0, 5);
  return { window, answer };
}

test('a pause of the broker, which delays all frames in flight, does not shrink the window; a broker that stays slow does', () => {
  const { window, answer } = sendWindow();
  for (let sentAtMs = 10; sentAtMs < 18; sentAtMs++) answer(sentAtMs, 2_000);
  for (let sentAtMs = 2_000; sentAtMs < 2_008; sentAtMs++) answer(sentAtMs, sentAtMs + 5);
  answer(5_000, 7_000);
  expect(window.size).toBe(Number.POSITIVE_INFINITY);
  expect(window.reserveMs(30_000)).toBe(1_500);

  answer(7_000, 9_000);
  // 8 MB take 2 s.
  expect(window.size).toBe(830_000);
  expect([window.reserveMs(30_000), window.reserveMs(3_000)]).toEqual([8_000, 1_500]);
});

test('answers that trickle in shrink the window before those in flight have all come', () => {
  const { window, answer } = sendWindow();
  for (let frame = 1; frame <= 4; frame++) answer(10, frame * 1_000);
  expect(window.size).toBeLessThan(FRAME_BYTES);
});

test('quick answers that overtake slow ones do not keep the window open', () => {
  const { window, answer } = sendWindow();
  answer(0, 2_000);
  answer(2_000, 2_005);
  answer(2_000, 4_000);
  expect(window.size).toBeLessThan(FRAME_BYTES);
});

test.for([1, 100])(
  'the window grows only while it is used, until 64 queue at a broker that is %i ms away',
  (tripMs) => {
    const window = new FlowWindow({ least: 2, first: 16, most: 64, queueingMs: 1_000 });
    for (let nowMs = 0; nowMs < 1_000; nowMs++) window.answered(1, 1, nowMs, nowMs + tripMs);
    expect(window.size).toBe(16);
    // The broker answers one in each ms.
    for (let nowMs = 1_000; nowMs < 3_000; nowMs++)
      window.answered(1, window.size, nowMs, nowMs + Math.max(tripMs, window.size));
    expect(window.size).toBeCloseTo(64 + tripMs);
  },
);

test('many clients do not lengthen the queue for each other without end', () => {
  const window = new FlowWindow({ least: 2, first: 16, most: 64, queueingMs: 1_000 });
  for (let nowMs = 0; nowMs < 300_000; nowMs += 3_000) window.answered(1, window.size, nowMs, nowMs + 3_000);
  expect(window.size).toBe(2);
});

test('a leader that has moved far away is not taken for an overloaded one for ever', () => {
  const { window } = sendWindow();
  let nowMs = 10;
  for (let round = 0; round < 200; round++, nowMs += 400) {
    const frames = Math.max(1, Math.min(8, Math.floor(window.size / FRAME_BYTES)));
    for (let frame = 1; frame <= frames; frame++) window.answered(FRAME_BYTES, frame * FRAME_BYTES, nowMs, nowMs + 400);
  }
  expect(window.size).toBeGreaterThan(8 * FRAME_BYTES);
});
