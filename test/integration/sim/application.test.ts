import { expect, test } from 'vitest';
import { database } from '../../application/features/database.ts';
import { flows } from '../../application/features/flows.ts';
import { promotion } from '../../application/simulated/incidents.ts';
import { type RunOptions, simulateApplication } from '../../application/simulated/run.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

test.for(seedsOr([1, 3]))(
  'the whole application keeps its promises through incidents and days, seed %i',
  { timeout: 1_200_000 },
  async (seed) => {
    await simulateApplication(seed);
  },
);

test('a run of the application can be repeated exactly', { timeout: 600_000 }, async () => {
  const short: RunOptions = {
    features: [database, flows],
    story: (scene) => scene.director.workThrough([promotion(scene)]),
  };
  expect(await simulateApplication(1, short)).toBe(await simulateApplication(1, short));
});
