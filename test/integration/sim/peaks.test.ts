import { test } from 'vitest';
import { runPeak } from '../../sim/peaks/scenario.ts';
import { judgePeak } from '../../sim/peaks/verdict.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

// Most of the time would go into the stacks of a hundred thousand refusals.
Error.stackTraceLimit = 3;

test.for(seedsOr([1, 2, 5, 6]))('a lasting peak is shaved, seed %i', { timeout: 600_000 }, async (seed) => {
  judgePeak(await runPeak(seed));
});
