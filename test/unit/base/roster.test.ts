import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { Roster, type RosterEntry } from '../../../src/base/roster.ts';

test('a roster has the items of a Set, in the same order', async () => {
  const step = fc.oneof(fc.constant('add' as const), fc.nat());
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
      const roster = new Roster<number>();
      const model = new Set<number>();
      const entries: RosterEntry<number>[] = [];
      for (const step of steps) {
        if (step === 'add' || entries.length === 0) {
          model.add(entries.length);
          entries.push(roster.add(entries.length));
        } else {
          const item = step % entries.length;
          expect(roster.remove(entries[item] ?? null)).toBe(model.delete(item));
        }
        expect(roster.items()).toEqual([...model]);
        expect(roster.size).toBe(model.size);
      }
    }),
  );
});

test('a removed entry keeps no other entry alive', () => {
  const roster = new Roster<string>();
  const entries = ['a', 'b', 'c'].map((item) => roster.add(item));
  roster.remove(entries[1] ?? null);
  roster.clear();

  for (const entry of entries) expect(entry).toMatchObject({ isListed: false, previous: null, next: null });
  expect(roster.head).toBeNull();
});
