import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { atOnce, NO_LIMIT } from '../../../../../../src/base/task.ts';
import { KeyTable, NO_ROW } from '../../../../../../src/broker/sending/dedup/state/key-table.ts';

/** Few buckets, and digests that differ only in their last word. */
const digestOf = (key: number): Uint32Array => Uint32Array.of(key % 3, 0, 0, key);
const rowsOf = (table: KeyTable): Uint8Array => atOnce(table.copy(NO_LIMIT));

const step = fc.record({
  key: fc.nat(60),
  windowMs: fc.integer({ min: 1, max: 200 }),
  passMs: fc.nat(6),
  removals: fc.nat(2),
  released: fc.nat(120),
});

test('the table agrees with a map, and one that is restored at any step ends with the same bytes', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200, size: 'max' }), fc.nat(200), (steps, restoreAt) => {
      const model = new Map<number, number>();
      const table = new KeyTable();
      let restored = new KeyTable();
      let nowMs = 0;
      for (const [at, { key, windowMs, passMs, removals, released }] of steps.entries()) {
        if (at === restoreAt) restored = KeyTable.of(rowsOf(table));
        nowMs += passMs;
        if ((model.get(released) ?? 0) > nowMs)
          for (const each of [table, restored]) each.remove(each.find(digestOf(released), nowMs));
        model.delete(released);
        const isTaken = (model.get(key) ?? 0) > nowMs;
        if (!isTaken) model.set(key, nowMs + windowMs);
        for (const each of [table, restored]) {
          for (let left = removals; left > 0 && each.firstUntilMs <= nowMs; left--) each.removeFirst();
          if ((each.find(digestOf(key), nowMs) !== NO_ROW) !== isTaken) return false;
          if (!isTaken) each.add(digestOf(key), new Uint8Array(16).fill(key), nowMs + windowMs);
          const row = each.find(digestOf(key), nowMs);
          if (each.untilMs(row) !== model.get(key) || each.messageId(row).some((byte) => byte !== key)) return false;
          if (each.countOpen(nowMs) !== [...model.values()].filter((untilMs) => untilMs > nowMs).length) return false;
        }
      }
      expect(Buffer.compare(rowsOf(restored), rowsOf(table))).toBe(0);
      return true;
    }),
  );
});

test('the memory of a burst is freed although some keys stay, and these keep their order', () => {
  const table = new KeyTable();
  const keys = Array.from({ length: 1_000 }, (_, key) => key);
  const untilOf = (key: number): number => 1 + ((key * 7) % keys.length);
  for (const key of keys) table.add(digestOf(key), new Uint8Array(16).fill(key), untilOf(key));
  for (const key of keys.toSorted((a, b) => untilOf(a) - untilOf(b))) {
    expect(table.firstUntilMs).toBe(untilOf(key));
    const id = table.messageId(table.find(digestOf(key), 0));
    expect(id[0]).toBe(key % 256);
    expect(id.buffer.byteLength).toBeLessThanOrEqual(40 * Math.max(16, 8 * table.size));
    table.removeFirst();
  }
});
