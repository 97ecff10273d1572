import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { OffsetRanges } from '../../../../../../src/broker/streams/retries/state/offset-ranges.ts';

const step = fc.record({
  deletes: fc.nat(4).map((n) => n === 0),
  from: fc.nat(40),
  count: fc.integer({ min: 1, max: 8 }),
});

test('ranges behave like a set of their offsets, and a copy does not change with them', async () => {
  const property = fc.property(fc.array(step, { maxLength: 30, size: 'max' }), (steps) => {
    const ranges = new OffsetRanges();
    let model: number[] = [];
    for (const { deletes, from, count } of steps) {
      const [copy, before] = [ranges.copy(), model];
      const offsets = Array.from({ length: count }, (_, i) => from + i);
      expect(ranges.overlaps(from, from + count)).toBe(offsets.some((offset) => before.includes(offset)));
      model = deletes
        ? before.filter((offset) => offset >= from)
        : [...new Set([...before, ...offsets])].sort((a, b) => a - b);
      expect(deletes ? ranges.deleteBelow(from) : ranges.add(from, from + count)).toBe(
        Math.abs(model.length - before.length),
      );
      expect([ranges.offsets(), ranges.size]).toEqual([model, model.length]);
      expect([copy.offsets(), copy.size]).toEqual([before, before.length]);
    }
  });
  await fc.assert(property);
});
