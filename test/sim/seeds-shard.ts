import { expect } from 'vitest';
import { firstFailure } from './seed-process.ts';

/** Seeds of both shards. `npm test` runs the first shard, and .ci/run both. */
const SEEDS = 350;
export const SHARDS = 2;
/** Allows for a slow, busy machine. The seeds take three minutes. */
export const SHARD_TIMEOUT_MS = 1_500_000;

/** Runs every second seed. The assertion's message has the failure and the command to replay it. */
export async function runShard(shard: number): Promise<void> {
  const startedMs = performance.now();
  let simulatedMs = 0;
  let acked = 0;
  const failure = await firstFailure(1 + shard, SEEDS - shard, SHARDS, [], ({ result }) => {
    simulatedMs += result?.simulatedMs ?? 0;
    acked += result?.acked ?? 0;
  });
  const seconds = (performance.now() - startedMs) / 1000;
  console.log(
    `simulation, shard ${shard}: ${Math.round(simulatedMs / 1000)} simulated s in ${seconds.toFixed(0)} s, ${acked} acknowledged messages`,
  );
  expect(failure, failure ?? '').toBeNull();
  expect(acked).toBeGreaterThan(SEEDS);
}
