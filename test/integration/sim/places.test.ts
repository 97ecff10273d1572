import { expect, test } from 'vitest';
import { startBroker } from '../../sim/broker-process.ts';
import { interruptedTrim, longLog } from '../../sim/place-scenarios.ts';
import { trySeed } from '../../sim/run-seeds.ts';

test('a long log has few snapshots, and is restored to times in merged and deleted spans', () => longLog(1));

test('a replica starts after a crash amid the segments of one trim', () => interruptedTrim(1));

test('the workload places passes under faults', async () => {
  expect((await trySeed(1, startBroker, undefined, ['kill'], ['places'])).failure).toBeNull();
});
