import { test } from 'vitest';
import { fillDisks, LOADS } from '../../sim/full-disks.ts';
import { IS_FULL } from '../../tiers.ts';

/** Consecutive seeds take the loads in turn. */
const SEEDS = Number(process.env['LEDGERMQ_DISK_SEEDS'] ?? (IS_FULL ? 200 : LOADS.length));

test.each(Array.from({ length: SEEDS }, (_, at) => at + 1))('seed %i: a full disk is never final', (seed) => fillDisks(seed), 120_000);
