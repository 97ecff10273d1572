import { describe, expect, test } from 'vitest';
import { startBroker } from '../../sim/broker-process.ts';
import { CANARIES, runCanary } from '../../sim/canaries.ts';
import { trySeed } from '../../sim/run-seeds.ts';
import { firstFailure } from '../../sim/seed-process.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

const REPLAYED = 6;
/** Planted bugs that every test run looks for; npm run canary looks for all. */
const IN_EVERY_TEST_RUN = [
  'a follower acknowledges on receipt',
  'a vote is spoken before it is on the disk',
  'an unsynced write counts',
];

describe('simulation', () => {
  test('the same seed is the same run', async () => {
    const failure = await firstFailure(1001, REPLAYED, 1, ['--twice']);
    expect(failure, failure ?? '').toBeNull();
  });

  // For `npm run seeds`. The fixed seeds run in the smoke test and in `.ci/run`.
  test.each(seedsOr([]))('seed %i passes every checker', async (seed) => {
    expect((await trySeed(seed, startBroker)).failure?.message).toBeUndefined();
  });

  test.each(IN_EVERY_TEST_RUN)('canary: %s', async (name) => {
    const canary = CANARIES.find((other) => other.name === name);
    if (canary === undefined) throw new Error(`no planted bug "${name}"`);
    const caught = await runCanary(canary);
    expect(canary.caughtBy).toContain(caught?.checker);
  });
});
