import { expect, test } from 'vitest';
import { trySeed } from '../../sim/run-seeds.ts';
import { upgradingBrokers } from '../../sim/upgrades.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

const SEEDS = 16;
const MIN_RAISES = 2;

/** @returns how often the level was raised */
async function upgrade(seed: number): Promise<number> {
  const brokers = upgradingBrokers(seed);
  const { failure } = await trySeed(seed, brokers.startBroker, () => undefined, ['kill'], []);
  expect(failure, `seed ${seed}`).toBeNull();
  expect(brokers.started.old).toBeGreaterThan(0);
  return brokers.started.upgraded > 0 ? brokers.raises : 0;
}

test('a group that is upgraded while replicas die and the network fails: no rule is broken, the level is raised in the middle', async () => {
  let raises = 0;
  for (let seed = 1; seed <= SEEDS; seed++) raises += await upgrade(seed);
  expect(raises).toBeGreaterThan(MIN_RAISES);
}, 300_000);

test.each(seedsOr([]))('an upgrade under faults breaks no rule, seed %i', async (seed) => {
  await upgrade(seed);
});
