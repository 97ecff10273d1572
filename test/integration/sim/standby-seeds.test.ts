import { expect, test } from 'vitest';
import { randomHandovers } from '../../sim/standby/scenarios.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

test.for(seedsOr([1, 2, 3]))(
  'random handovers under faults lose only what a forced one may, seed %i',
  { timeout: 300_000 },
  async (seed) => {
    await expect(randomHandovers(seed)).resolves.toBeDefined();
  },
);
