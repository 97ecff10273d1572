import { expect, test } from 'vitest';
import { FULL_REMINDERS, quietMonth } from '../../sim/quiet-month.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

/** As in the suite `reminders`. */
const IS_FULL = Number(process.env['TEST_REMINDERS']) >= FULL_REMINDERS;

test.each(seedsOr([1]))(
  'seed %i: a quiet month writes at most ten times the size of the reminders, in short turns',
  async (seed) => {
    const { writtenTimes, longestTurnMs } = await quietMonth(seed, IS_FULL ? FULL_REMINDERS : FULL_REMINDERS / 32);
    expect(writtenTimes).toBeLessThanOrEqual(10);
    // The bound of a leader, in processor time. It depends on the machine, so the gate's small run does not assert it.
    if (IS_FULL) expect(longestTurnMs).toBeLessThanOrEqual(100);
  },
  IS_FULL ? 3_000_000 : 240_000,
);
