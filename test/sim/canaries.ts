import { startBroker } from './broker-process.ts';
import { ACCOUNT_CANARIES } from './canaries/account.ts';
import { APPLICATION_CANARIES } from './canaries/application.ts';
import { ARCHIVE_CANARIES } from './canaries/archive.ts';
import { BROKER_CANARIES } from './canaries/broker.ts';
import { BY_KEY_CANARIES } from './canaries/by-key.ts';
import type { Canary } from './canaries/canary.ts';
import { CHECKER_CANARIES } from './canaries/checkers.ts';
import { COMPRESSION_CANARIES } from './canaries/compression.ts';
import { CONSUMER_CANARIES } from './canaries/consumers.ts';
import { CONTROL_CANARIES } from './canaries/controls.ts';
import { DEDUP_CANARIES } from './canaries/dedup.ts';
import { DELAY_CANARIES } from './canaries/delay.ts';
import { DERIVED_CANARIES } from './canaries/derived.ts';
import { DISK_CANARIES } from './canaries/disk.ts';
import { EXPIRY_CANARIES } from './canaries/expiry.ts';
import { EXTENDED_RETENTION_CANARIES } from './canaries/extended-retention.ts';
import { FLOW_CANARIES } from './canaries/flows.ts';
import { FULL_DISK_CANARIES } from './canaries/full-disks.ts';
import { JOB_KEY_CANARIES } from './canaries/job-keys.ts';
import { JOB_LIST_CANARIES } from './canaries/job-lists.ts';
import { KEPT_RESULT_CANARIES } from './canaries/kept-results.ts';
import { LOCK_CANARIES } from './canaries/locks.ts';
import { MEMBERSHIP_CANARIES } from './canaries/membership.ts';
import { PLACE_CANARIES } from './canaries/places.ts';
import { POISON_CANARIES } from './canaries/poison.ts';
import { POP_CANARIES } from './canaries/pop.ts';
import { PRIORITY_CANARIES } from './canaries/priorities.ts';
import { QUOTA_CANARIES } from './canaries/quotas.ts';
import { RAFT_CANARIES } from './canaries/raft.ts';
import { RELAY_CANARIES } from './canaries/relays.ts';
import { RELOCATION_CANARIES } from './canaries/relocation.ts';
import { REPEAT_CANARIES } from './canaries/repeats.ts';
import { REPLAY_CANARIES } from './canaries/replays.ts';
import { RESERVATION_CANARIES } from './canaries/reservations.ts';
import { RESET_CANARIES } from './canaries/resets.ts';
import { RETRY_CANARIES } from './canaries/retries.ts';
import { RING_CANARIES } from './canaries/ring.ts';
import { SCENARIO_CANARIES } from './canaries/scenarios.ts';
import { SCHEDULE_CANARIES } from './canaries/schedules.ts';
import { SELECTION_CANARIES } from './canaries/selection.ts';
import { STANDBY_CANARIES } from './canaries/standby.ts';
import { TENANT_CANARIES } from './canaries/tenants.ts';
import { TOPIC_CANARIES } from './canaries/topics.ts';
import { TRANSACTION_CANARIES } from './canaries/transactions.ts';
import { USER_CANARIES } from './canaries/users.ts';
import { VERDICT_CANARIES } from './canaries/verdict.ts';
import { failureOf, type SeedFailure } from './run-seeds.ts';
import { runSeed } from './world.ts';

/** A bug that one seed in five finds escapes so many once in five billion searches. */
export const MAX_SEEDS = 100;
/** The conditions of a run, unless a canary names others. */
const CONDITIONS = { startBroker, groupSizes: [3], workloads: [], hasOnlyNamedFaults: true };

const FAMILIES: readonly (readonly Canary[])[] = [
  DISK_CANARIES,
  RING_CANARIES,
  COMPRESSION_CANARIES,
  SCENARIO_CANARIES,
  FULL_DISK_CANARIES,
  RAFT_CANARIES,
  MEMBERSHIP_CANARIES,
  BROKER_CANARIES,
  POP_CANARIES,
  RESERVATION_CANARIES,
  BY_KEY_CANARIES,
  TENANT_CANARIES,
  PRIORITY_CANARIES,
  DEDUP_CANARIES,
  JOB_KEY_CANARIES,
  JOB_LIST_CANARIES,
  FLOW_CANARIES,
  KEPT_RESULT_CANARIES,
  REPEAT_CANARIES,
  RELAY_CANARIES,
  RETRY_CANARIES,
  POISON_CANARIES,
  EXPIRY_CANARIES,
  LOCK_CANARIES,
  CONSUMER_CANARIES,
  TRANSACTION_CANARIES,
  USER_CANARIES,
  DELAY_CANARIES,
  RELOCATION_CANARIES,
  PLACE_CANARIES,
  SELECTION_CANARIES,
  TOPIC_CANARIES,
  RESET_CANARIES,
  DERIVED_CANARIES,
  QUOTA_CANARIES,
  CONTROL_CANARIES,
  SCHEDULE_CANARIES,
  REPLAY_CANARIES,
  EXTENDED_RETENTION_CANARIES,
  ACCOUNT_CANARIES,
  ARCHIVE_CANARIES,
  STANDBY_CANARIES,
  APPLICATION_CANARIES,
  CHECKER_CANARIES,
  VERDICT_CANARIES,
];

export const CANARIES: readonly Canary[] = FAMILIES.flat();
/** The first bug of each family. */
export const SHORT_LIST: readonly Canary[] = FAMILIES.flatMap((family) => family.slice(0, 1));

/**
 * Runs seeds until one of the canary's checkers fails.
 * @returns that failure, else the first other one; null when no seed failed
 */
export async function runCanary(canary: Canary, firstSeed = 1): Promise<SeedFailure | null> {
  let other: SeedFailure | null = null;
  for (let seed = firstSeed; seed < firstSeed + MAX_SEEDS; seed++) {
    // A scenario that fails by itself would find every bug.
    await canary.scenario?.(seed);
    const remove = canary.plant();
    try {
      await (canary.scenario?.(seed) ?? runSeed({ ...CONDITIONS, ...canary, seed }));
    } catch (error) {
      const failure = failureOf(seed, error);
      if (canary.caughtBy.includes(failure.checker)) return failure;
      // A bug has several effects, and another one may come first in this seed.
      other ??= failure;
    } finally {
      remove();
    }
  }
  return other;
}
