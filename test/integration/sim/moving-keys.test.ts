import { test } from 'vitest';
import { leanRescaling } from '../../application/simulated/rescaling.ts';
import { simulateApplication } from '../../application/simulated/run.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

test.for(seedsOr([1, 2, 3]))(
  'keys keep their order, their tokens and their reminders while they move, seed %i',
  { timeout: 600_000 },
  async (seed) => {
    await simulateApplication(seed, leanRescaling(seed));
  },
);
