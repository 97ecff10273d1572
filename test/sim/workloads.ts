import { Prng } from './prng.ts';
import { makeArchive } from './workloads/archive.ts';
import { makeBacklog } from './workloads/backlog.ts';
import { makeBroadcasting } from './workloads/broadcasting.ts';
import { makeByKey } from './workloads/by-key.ts';
import { makeCompression } from './workloads/compression.ts';
import { makeControls } from './workloads/controls.ts';
import { makeDedup } from './workloads/dedup.ts';
import { makeDelay } from './workloads/delay.ts';
import { makeExpiry } from './workloads/expiry.ts';
import { makeExtendedRetention } from './workloads/extended-retention.ts';
import { makeFlows } from './workloads/flows.ts';
import { makeJobKeys } from './workloads/job-keys.ts';
import { makeJobLists } from './workloads/job-lists.ts';
import { makeLocks } from './workloads/locks.ts';
import { makeLogins } from './workloads/logins.ts';
import { makeOrderly } from './workloads/orderly.ts';
import { makePlaces } from './workloads/places.ts';
import { makePoison } from './workloads/poison.ts';
import { makePop } from './workloads/pop.ts';
import { makePriorities } from './workloads/priorities.ts';
import { makePunctual } from './workloads/punctual.ts';
import { makeQuotas } from './workloads/quotas.ts';
import { makeRelays } from './workloads/relays.ts';
import { makeRepeats } from './workloads/repeats.ts';
import { makeReplays } from './workloads/replays.ts';
import { makeReservations } from './workloads/reservations.ts';
import { makeResets } from './workloads/resets.ts';
import { makeRetries } from './workloads/retries.ts';
import { makeReuse } from './workloads/reuse.ts';
import { makeSchedules } from './workloads/schedules.ts';
import { makeSelection } from './workloads/selection.ts';
import { makeTenants } from './workloads/tenants.ts';
import { makeTopics } from './workloads/topics.ts';
import { makeTransactions } from './workloads/transactions.ts';
import { makeUsers } from './workloads/users.ts';
import type { MakeWorkload, Workload } from './workloads/workload.ts';

/** Workloads that test one feature each, by name. */
export const WORKLOADS = {
  pop: makePop,
  reservations: makeReservations,
  retries: makeRetries,
  broadcasting: makeBroadcasting,
  orderly: makeOrderly,
  transactions: makeTransactions,
  delay: makeDelay,
  selection: makeSelection,
  topics: makeTopics,
  resets: makeResets,
  quotas: makeQuotas,
  replays: makeReplays,
  keeping: makeExtendedRetention,
  users: makeUsers,
  logins: makeLogins,
  repeats: makeRepeats,
  punctual: makePunctual,
  reuse: makeReuse,
  compression: makeCompression,
  places: makePlaces,
  archive: makeArchive,
  relays: makeRelays,
  controls: makeControls,
  bykey: makeByKey,
  schedules: makeSchedules,
  priorities: makePriorities,
  dedup: makeDedup,
  poison: makePoison,
  expiry: makeExpiry,
  locks: makeLocks,
  backlog: makeBacklog,
  jobkeys: makeJobKeys,
  joblists: makeJobLists,
  tenants: makeTenants,
  flows: makeFlows,
} as const satisfies Record<string, MakeWorkload>;
export type WorkloadName = keyof typeof WORKLOADS;
const MAKERS: Readonly<Record<WorkloadName, MakeWorkload>> = WORKLOADS;

/** `logins` is drawn apart, because it changes the conditions for all clients of a run. */
const FEATURES = (Object.keys(WORKLOADS) as WorkloadName[]).filter((name) => name !== 'logins');
/** Share of the runs with a second workload. Each costs about as much time as the rest of the run. */
const PAIR_SHARE = 0.4;
const LOGINS_SHARE = 0.25;
/**
 * Separate generators: a run depends on the names of its workloads, but not on how they were chosen or which others
 * exist.
 */
const DRAW_SALT = 0x64726177;
const WORKLOAD_SALT = 0x776f726b;

/** Consecutive seeds take the workloads in rotation, so a short series runs them all. A second one is random. */
export function drawWorkloads(seed: number): WorkloadName[] {
  const prng = new Prng(seed ^ DRAW_SALT);
  const names = [FEATURES[seed % FEATURES.length] as WorkloadName];
  if (prng.chance(PAIR_SHARE)) names.push(prng.pick(FEATURES.filter((name) => name !== names[0])));
  if (prng.chance(LOGINS_SHARE)) names.push('logins');
  return names;
}

export interface NamedWorkload {
  readonly name: WorkloadName;
  readonly workload: Workload;
}

export function makeWorkloads(
  seed: number,
  names: readonly WorkloadName[],
  brokerNames: readonly string[],
): NamedWorkload[] {
  const prng = new Prng(seed ^ WORKLOAD_SALT);
  return names.map((name) => ({ name, workload: MAKERS[name](prng.fork(), brokerNames) }));
}
