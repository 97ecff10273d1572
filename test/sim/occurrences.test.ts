import { expect, test } from 'vitest';
import { Occurrences, STEADY, type StoredOccurrence, TOGGLED } from './checkers/occurrences.ts';

const stored = (second: number, previous: number | null, lateMs = 0): StoredOccurrence => ({
  name: STEADY,
  dueAtMs: second * 1_000,
  previousDueAtMs: previous === null ? null : previous * 1_000,
  isExtra: false,
  storeTimeMs: second * 1_000 + lateMs,
});

test.each([
  ['the next one', 'a', 1, stored(2, 1), []],
  ['one after those that retention has deleted', 'a', 5, stored(6, 5), []],
  ['the oldest that is made up for', 'a', 1, stored(50, 1, 999_000), []],
  ['an early one', 'a', 1, stored(2, 1, -1), ['occurrence early']],
  ['the same again', 'a', 1, stored(1, null), ['occurrence twice']],
  ['one in another queue', 'b', 0, stored(2, 1), ['occurrence twice']],
  ['one after a gap', 'a', 1, stored(3, 1), ['occurrence missing']],
  ['one after a message that is in no queue', 'a', 1, stored(3, 2), ['occurrence missing']],
])('the checker of schedules judges %s', (_, queue, offset, second, kinds) => {
  const occurrences = new Occurrences();
  expect(occurrences.read('a', { offset: 0, stored: [stored(1, null)] })).toEqual([]);
  expect(occurrences.read(queue, { offset, stored: [second] }).map(([kind]) => kind)).toEqual(kinds);
});

test('the checker of schedules lets one that is set again begin earlier, but not repeat itself', () => {
  const toggled = [stored(40, null), stored(13, null), stored(13, 13)].map((each) => ({ ...each, name: TOGGLED }));
  expect(new Occurrences().read('a', { offset: 0, stored: toggled })).toEqual([
    ['occurrence twice', `a has ${JSON.stringify(toggled[2])}`],
  ]);
});
