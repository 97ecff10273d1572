import { expect, test, vi } from 'vitest';
import { atOnce, Effort } from '../../src/base/in-pieces.ts';
import { sortedByKey } from '../../src/base/sorted.ts';
import { SplitMap } from '../../src/broker/split-map.ts';

const KEYS: Record<string, (i: number) => number> = {
  offsets: (i) => i,
  'aligned positions': (i) => 2 ** 40 + 4_096 * i,
  'multiples of 2^32': (i) => 2 ** 32 * i,
};

function entriesOf(map: SplitMap<number>): [number, number][] {
  const [keys, values] = atOnce(sortedByKey(...atOnce(map.copy(new Effort())), new Effort()));
  return values.map((value, at) => [keys[at] as number, value]);
}

test.each([100, 30_000])('a map of up to %i keys has the entries that a Map has after the same changes', (count) => {
  const map = new SplitMap<number>();
  const model = new Map<number, number>();
  const keyOf = (i: number): number => 2 ** 33 + 8 * ((i * 7_919) % count);
  for (let i = 0; i < 1.5 * count; i++) {
    for (const each of [map, model]) {
      each.set(keyOf(i), i);
      if (i % 5 === 0) each.delete(keyOf(i >> 1));
    }
  }
  const obsolete = [...model].filter(([, value]) => value % 7 === 0);
  for (const [key] of obsolete) model.delete(key);
  expect(map.deleteIf((_, value) => value % 7 === 0)).toBe(obsolete.length);
  expect(map.size).toBe(model.size);
  expect(entriesOf(map)).toEqual([...model].sort(([a], [b]) => a - b));
  const keys = Array.from({ length: count }, (_, i) => keyOf(i));
  expect(keys.filter((key) => map.get(key) !== model.get(key) || map.has(key) !== model.has(key))).toEqual([]);
  map.clear();
  expect([map.size, entriesOf(map)]).toEqual([0, []]);
});

test.each(Object.entries(KEYS))('1,000 additions never double the tables of more than an eighth of the entries: %s', (_, keyOf) => {
  const count = 70_000;
  const map = new SplitMap<number>();
  const rehashed = new Array<number>(count / 1_000).fill(0);
  const set = Map.prototype.set;
  const spy = vi.spyOn(Map.prototype, 'set').mockImplementation(function (this: Map<unknown, unknown>, key, value) {
    // The capacity of V8's tables is a power of two.
    if ((this.size & (this.size - 1)) === 0) (rehashed[Math.floor((value as number) / 1_000)] as number) += this.size;
    return set.call(this, key, value);
  });
  try {
    for (let i = 0; i < count; i++) map.set(keyOf(i), i);
  } finally {
    spy.mockRestore();
  }
  expect(Math.max(...rehashed.slice(10))).toBeLessThan(count / 8);
});

test('a large map is copied in pieces', () => {
  const map = new SplitMap<number>();
  for (let i = 0; i < 20_000; i++) map.set(i, i);
  expect([...map.copy(new Effort(100))].length).toBeGreaterThan(3);
});
