import { expect, test } from 'vitest';
import { SlowWrites } from '../../../src/log/slow-writes.ts';

/** One write ends in each second. @returns the report after `idleMs` more */
function reportAfter(writes: number, msOf: (write: number) => number, idleMs = 0) {
  const slowWrites = new SlowWrites();
  for (let write = 0; write < writes; write++) slowWrites.note(msOf(write), (write + 1) * 1_000);
  return slowWrites.report(writes * 1_000 + idleMs);
}

test('a disk is slow when all writes were for ten seconds, but not after one stall', () => {
  expect(reportAfter(9, () => 1_000)).toBeNull();
  expect(reportAfter(10, () => 1_000)).toEqual({ writeMs: 1_000, forMs: 10_000 });
  expect(reportAfter(1, () => 20_000)).toBeNull();
});

test('a disk is slow when more than one write in a hundred was for ten minutes', () => {
  const oneIn = (many: number) => (write: number) => (write % many === 0 ? 200 : 1);
  expect(reportAfter(590, oneIn(50))).toBeNull();
  expect(reportAfter(610, oneIn(50))).toMatchObject({ writeMs: 200 });
  expect(reportAfter(610, oneIn(150))).toBeNull();
});

test('the report ends with quick writes, or without any', () => {
  expect(reportAfter(21, (write) => (write < 20 ? 1_000 : 1))).toBeNull();
  expect(reportAfter(20, () => 1_000, 301_000)).toBeNull();
});
