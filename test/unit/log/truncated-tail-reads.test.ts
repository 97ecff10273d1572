/**
 * Seen: a restarted replica applied an entry of a former leader instead of the committed one, so its state digest
 * differed from the others'.
 *
 * Mechanism: the log ended with an entry that a new leader replaced. A truncation zeroes the file in the background.
 * Meanwhile the applier read the preceding committed entries from the file and continued into the truncated entry,
 * which was still intact and passed all checks. The new entry was only in memory.
 *
 * Prevented: reads from files end at the durable index, which a truncation lowers at once.
 */
import { expect, test } from 'vitest';
import type { EntryView } from '../../../src/log/types.ts';
import { append, appendDurable, newDisk, openLog } from '../../tools/support/log/support.ts';

test('a truncated tail that is not zeroed yet is not read in place of what follows', async () => {
  const world = newDisk();
  const before = await openLog(world);
  for (let i = 1; i <= 4; i++) await appendDurable(before, i);
  await before.log.close();

  const { log, until } = await openLog(world);
  const terms: number[] = [];
  const visit = (entry: EntryView): void => {
    terms.push(entry.term);
  };
  const cut = log.truncateFrom(4);
  append(log, 9, 100, 2);
  log.closeGroup();
  expect(log.visitHot(1, 4, visit)).toBe(0);
  expect(await log.visitCold(1, 4, visit)).toBe(3);
  expect(terms).toEqual([1, 1, 1]);
  const run = await log.coldGroups(1, 4, Number.MAX_SAFE_INTEGER);
  expect(run.lastIndex).toBe(3);
  run.ref.release();
  await cut;
  await until(4);
  expect(await log.visitCold(1, 4, visit)).toBe(4);
  expect(terms).toEqual([1, 1, 1, 1, 1, 1, 2]);
});
