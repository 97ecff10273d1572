import { test } from 'vitest';
import { simulateApplication } from '../../application/simulated/run.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

test.for(seedsOr([1, 3]))(
  'the whole application keeps its promises through incidents and days, seed %i',
  { timeout: 1_200_000 },
  async (seed) => {
    await simulateApplication(seed);
  },
);
