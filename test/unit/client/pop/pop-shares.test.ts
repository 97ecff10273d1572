import { expect, test } from 'vitest';
import { PopShares } from '../../../../src/client/pop/pop-shares.ts';

function countAfter(tripsMs: readonly number[]): number {
  const shares = new PopShares();
  for (const tripMs of tripsMs) shares.answered(tripMs + 5, tripMs);
  return shares.count;
}

const many = (tripMs: number): number[] => new Array(50).fill(tripMs);

test('the number of pops grows with the round trip, up to a bound', () => {
  expect([0, 1, 10, 30, 500].map((tripMs) => countAfter(many(tripMs)))).toEqual([4, 4, 9, 16, 16]);
});

test('it follows a leader that moves, but not a few slow answers', () => {
  expect(countAfter([...many(0), ...many(30)])).toBe(16);
  expect(countAfter([...many(30), 0])).toBe(4);
  expect(countAfter([...many(0), 80, 80, 80, 30, 30, 30])).toBe(4);
});
