import { expect, test } from 'vitest';
import { startBroker } from '../../sim/broker-process.ts';
import { interruptedTrim, longLog } from '../../sim/place-scenarios.ts';
import { trySeed } from '../../sim/run-seeds.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

test.each(seedsOr([1]))(
  'a long log has few snapshots, and is restored to times in merged and deleted spans, seed %i',
  (seed) => longLog(seed),
);

test.each(seedsOr([1]))('a replica starts after a crash amid the segments of one trim, seed %i', (seed) =>
  interruptedTrim(seed),
);

test('the workload places passes under faults', async () => {
  expect((await trySeed(1, startBroker, undefined, ['kill'], ['places'])).failure).toBeNull();
});
