import { expect, test } from 'vitest';
import { Trace } from './trace.ts';

test('the hash depends on the bytes of every chunk, short or long, early or late', () => {
  const sizes = [1, 100, 5000, ...Array.from({ length: 40 }, () => 1000), 1];
  const hashWith = (changed: number): string => {
    const trace = new Trace();
    for (const [at, size] of sizes.entries())
      trace.mixBytes(new Uint8Array(size).fill(at === changed ? 1 : 0, size - 1));
    return trace.hash();
  };
  expect(hashWith(-1)).toBe(hashWith(-1));
  expect(new Set([-1, ...sizes.keys()].map(hashWith)).size).toBe(sizes.length + 1);
});
