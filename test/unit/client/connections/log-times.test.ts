import { expect, test } from 'vitest';
import { LogTimes, type TimeSample } from '../../../../src/client/connections/log-times.ts';

const HOUR_MS = 3_600_000;
const FIRST: TimeSample = { brokerName: 'a', logTimeMs: 50_000, isEstimated: false, askedMs: 0, answeredMs: 2 };

/** @returns the time of a broker group at the monotonic time 10,002 */
function timeAfter(samples: readonly Partial<TimeSample>[], brokerName = 'a'): number | null {
  const times = new LogTimes({ monotonicMs: () => 10_002, wallMs: () => 0 });
  for (const sample of samples) times.add({ ...FIRST, ...sample });
  return times.nowMs(brokerName);
}

test('the time continues from the arrival of the answer', () => {
  expect(timeAfter([])).toBeNull();
  expect(timeAfter([{}])).toBe(60_000);
});

test('a slow answer does not replace a quick one, but a quick one replaces a slow one', () => {
  expect(timeAfter([{}, { logTimeMs: 51_000, askedMs: 1_000, answeredMs: 6_000 }])).toBe(60_000);
  expect(timeAfter([{ answeredMs: 5_000 }, { logTimeMs: 56_000, askedMs: 6_000, answeredMs: 6_002 }])).toBe(60_000);
});

test.each([HOUR_MS, -40_000])('it follows a leader whose time has moved by %i ms', (movedMs) => {
  expect(timeAfter([{}, { logTimeMs: 50_000 + movedMs }])).toBe(60_000 + movedMs);
});

test('a follower counts only until a leader has answered', () => {
  const wrong = { logTimeMs: 50_000 + HOUR_MS, isEstimated: true };
  expect(timeAfter([wrong])).toBe(60_000 + HOUR_MS);
  expect(timeAfter([wrong, {}, wrong])).toBe(60_000);
});

test('each broker group has its own time, and one that has told none gets that of another', () => {
  const samples = [{}, { brokerName: 'b', logTimeMs: 70_000 }];
  expect(['a', 'b', 'c'].map((brokerName) => timeAfter(samples, brokerName))).toEqual([60_000, 80_000, 60_000]);
});

test('after a sleep the times are outdated, until any answer replaces them all', () => {
  let wallMs = 0;
  const times = new LogTimes({ monotonicMs: () => 10_002, wallMs: () => wallMs });
  for (const brokerName of ['a', 'b']) times.add({ ...FIRST, brokerName });
  expect(times.isOutdated).toBe(false);

  wallMs += HOUR_MS;
  expect([times.isOutdated, times.nowMs('a')]).toEqual([true, 60_000]);

  times.add({ ...FIRST, logTimeMs: 50_000 + HOUR_MS, isEstimated: true });
  expect([times.isOutdated, times.nowMs('a'), times.nowMs('b')]).toEqual([false, 60_000 + HOUR_MS, 60_000 + HOUR_MS]);
});
