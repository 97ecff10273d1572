import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { OffsetRuns, offsetsOfCopy } from '../../../../../../src/broker/jobs/pop/state/offset-runs.ts';

const SPACE = 60;
const offset = fc.nat(SPACE);
const change = fc.tuple(fc.constantFrom('add', 'add', 'delete', 'delete', 'deleteBelow'), offset, fc.nat(12));

test('runs answer like a set of single offsets, and neighbouring ones are joined', async () => {
  await fc.assert(
    fc.property(fc.array(change, { maxLength: 40, size: 'max' }), offset, (changes, asked) => {
      const runs = new OffsetRuns();
      const model = new Set<number>();
      for (const [kind, at, length] of changes) {
        const [copy, before] = [runs.copy(), [...model].sort((a, b) => a - b)];
        if (kind === 'delete') expect(runs.delete(at)).toBe(model.delete(at));
        else if (kind === 'deleteBelow') {
          for (let below = 0; below < at; below++) model.delete(below);
          expect(runs.deleteBelow(at)).toBe(before.length - model.size);
        } else {
          for (let added = at; added < at + length; added++) model.add(added);
          expect(runs.add(at, at + length)).toBe(model.size - before.length);
        }
        expect(offsetsOfCopy(copy)).toEqual(before);
      }
      const all = [...model].sort((a, b) => a - b);
      const rest = all.filter((one) => one >= asked);
      expect([[...runs.all], runs.size, runs.first]).toEqual([all, all.length, all[0] ?? Number.POSITIVE_INFINITY]);
      expect([runs.has(asked), runs.countBelow(asked)]).toEqual([model.has(asked), all.length - rest.length]);
      expect(runs.countBetween(asked, asked + 9)).toBe(rest.filter((one) => one < asked + 9).length);
      expect(runs.lowest(4, 6, asked)).toEqual(rest.filter((one) => one < (rest[0] as number) + 6).slice(0, 4));
      expect([...runs.runs()]).toHaveLength(all.filter((one) => !model.has(one + 1)).length);
    }),
  );
});

test('thousands of runs stay in order while most of them are deleted', () => {
  const runs = new OffsetRuns();
  const evens = Array.from({ length: 5_000 }, (_, i) => 2 * i);
  for (const even of evens) runs.add(even, even + 1);
  for (const even of evens) if (even % 200 !== 0) runs.delete(even);
  expect([[...runs.all], runs.firstFrom(4_801)]).toEqual([evens.filter((even) => even % 200 === 0), 5_000]);
});
