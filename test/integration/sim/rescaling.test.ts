import { test } from 'vitest';
import { RESCALING } from '../../application/simulated/rescaling.ts';
import { simulateApplication } from '../../application/simulated/run.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

test.for(seedsOr([1]))(
  'the whole application keeps its promises while it grows, moves and drains, seed %i',
  { timeout: 1_200_000 },
  async (seed) => {
    await simulateApplication(seed, RESCALING);
  },
);
