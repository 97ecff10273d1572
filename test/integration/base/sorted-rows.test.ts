import * as fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { SortedRows } from '../../../src/base/sorted-rows.ts';
import { atOnce, NO_LIMIT } from '../../../src/base/task.ts';
import { yieldEvery } from '../../tools/support/pacing.ts';

const KEYS = 4_000;
/** Above 2^32, and with gaps. */
const keyOf = (i: number): number => 2 ** 40 + 2 * i;

/** Runs of keys: ascending, descending or scattered, and some longer than a page. */
const change = fc.record({
  kind: fc.constantFrom('set', 'set', 'set', 'delete', 'deleteBelow'),
  first: fc.nat({ max: KEYS }),
  step: fc.constantFrom(1, KEYS - 1, 7_919),
  count: fc.constantFrom(1, 3, 511, 512, 513, 1_500),
});

test.each([1, 3])('a table of %i columns has the rows that a Map has after the same changes', async (columns) => {
  await fc.assert(
    fc.property(fc.array(change, { minLength: 5, maxLength: 20 }), (changes) => {
      const table = new SortedRows(columns);
      const model = new Map<number, number[]>();
      changes.forEach(({ kind, first, step, count }, round) => {
        const keys = Array.from({ length: count }, (_, i) => keyOf((first + i * step) % KEYS));
        if (kind === 'deleteBelow') {
          expect(table.deleteBelow(keyOf(first))).toBe(
            [...model.keys()].filter((key) => key < keyOf(first) && model.delete(key)).length,
          );
        } else if (kind === 'delete') for (const key of keys) for (const each of [table, model]) each.delete(key);
        else {
          for (const row of keys.map((key) => [key, round, key / 3].slice(0, columns))) {
            table.set(row);
            model.set(row[0] as number, row);
          }
        }
        const sorted = [...model].sort(([a], [b]) => a - b);
        const [from, to] = [keyOf(first), keyOf(first + count)];
        expect(table.size).toBe(model.size);
        expect(atOnce(table.copy(NO_LIMIT)).join()).toBe(sorted.flatMap(([, row]) => row).join());
        expect(Array.from(table.between(from, to), String).join()).toBe(
          sorted.flatMap(([key, row]) => (key >= from && key < to ? row : [])).join(),
        );
        const probes = [0, ...keys, ...keys.map((key) => key + 1)];
        const differs = (key: number): boolean =>
          table.has(key) !== model.has(key) || table.get(key, columns - 1) !== model.get(key)?.at(-1);
        expect(probes.filter(differs)).toEqual([]);
      });
    }),
    { numRuns: 40, endOnFailure: true },
  );
});

test('an insertion moves only a few of many rows', () => {
  const table = new SortedRows(1);
  const copyWithin = vi.spyOn(Float64Array.prototype, 'copyWithin');
  for (let i = 5_000; i > 0; i--) table.set([i]);
  const moved = copyWithin.mock.calls.map(([, from, to]) => (to as number) - from);
  copyWithin.mockRestore();
  expect(Math.max(...moved)).toBe(511);
});

test('a large table is copied in steps', () => {
  const table = new SortedRows(1);
  for (let i = 0; i < 50_000; i++) table.set([i]);
  expect([...table.copy(yieldEvery(500))].length).toBeGreaterThan(3);
});
