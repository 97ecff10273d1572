import { expect, test } from 'vitest';
import { rushStandby } from '../../sim/canaries/full-disks.ts';
import { quietWeeks } from '../../sim/full-disks/quiet-weeks.ts';
import {
  fillDisks,
  IMPORTS,
  KINDS,
  keepEveryState,
  keepWithinRule,
  peakAtStart,
  upgradeFullStandby,
  workInReserve,
} from '../../sim/full-disks/scenario.ts';
import { seedsFrom, seedsOr } from '../../tools/seeds/chosen.ts';

/** Consecutive seeds take the kinds of runs in rotation. */
const SEEDS = Number(process.env['LEDGERMQ_DISK_SEEDS'] ?? KINDS);

test.each(seedsOr(seedsFrom(1, SEEDS)))('seed %i: a full disk is never final', (seed) => fillDisks(seed));

test.each(seedsOr(seedsFrom(1, 4)))(
  'seed %i: in quiet weeks, finished messages leave the disks, and the others stay',
  (seed) => quietWeeks(seed),
);

test.each([
  ['dead', 'batch', 0],
  ['stream-dead', 'compressed', 0],
  ['sleeping', 'batch', 0],
  ['cancelled', 'batch', 1],
] as const)('a few messages that are %s keep only themselves (%s)', (state, shape, line) =>
  keepEveryState(1, line, { kept: [state, shape, 1 / 32] }),
);

test('a standby whose disk is already full catches up, and can be promoted', () => upgradeFullStandby(1, rushStandby));

test.each([1.2, 1.5])('a slow worker leads out of disks that have %f segments free', (free) => workInReserve(2, free));

test.each([false, true])(
  'sends go on beside a backlog whose copies are larger than its compressed segments (slow: %s)',
  (isSlow) => keepWithinRule(6, 1, { import: IMPORTS.text, isSlow }),
);

test('a slow producer has no failed send while old jobs wait among finished ones', () =>
  keepWithinRule(1, 1, { isSlow: true, hasHooks: true }));

test.each([0, 1, 2])(
  'a peak right after the start leaves small disks their reserve (large disk: %i)',
  async (large) => {
    const volumes = [8, 8, 8].with(large, 20);
    expect(await peakAtStart(1, volumes)).toBeLessThan(6.5);
  },
);
