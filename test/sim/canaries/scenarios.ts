import { GroupCommit } from '../../../src/log/group-commit.ts';
import type { GroupMeta } from '../../../src/raft/types.ts';
import { writeRecoverNote } from '../../../src/replica/membership/forced-recovery.ts';
import type { Recovered } from '../../../src/replica/recovery/recover.ts';
import type { Replica } from '../../../src/replica/replica.ts';
import { LaterEpoch } from '../../../src/server/cluster/later-epoch.ts';
import { DataDirectory } from '../../../src/server/storage/data-directory.ts';
import type { Server } from '../../../src/server.ts';
import { diverge, type FoundGroup, groupsOf, grown } from '../../tools/support/replica/damage.ts';
import { Group } from '../../tools/support/replica/loaded-group.ts';
import { Violation } from '../checkers/violation.ts';
import { loseOlderCopies } from '../ring-rot.ts';
import { type Canary, patch } from './canary.ts';

const ALL = [1, 2, 3];
const RESTARTS = 3;
/** Mean duration. A write takes at least half as long. */
const SLOW_WRITE_MS = 10_000;

async function formed(seed: number): Promise<Group> {
  const group = new Group(seed);
  for (const id of ALL) group.start(id, ALL);
  await group.run(5_000);
  return group;
}

/**
 * A replica has committed entries that its group lacks. Random runs never get there: their checkers report the loss
 * before.
 */
async function diverged(seed: number): Promise<void> {
  const group = await formed(seed);
  await diverge(group);
  for (const id of [2, 3]) group.cut(1, id, false);
  await group.run(3_000);
  for (let restart = 0; restart < RESTARTS; restart++) {
    group.kill(1);
    group.start(1, ALL);
    await group.run(8_000);
    await group.rest();
    const [own, leaders] = [group.servers.get(1), group.leader].map((server) => server?.stateMachine?.digest());
    if (own !== undefined && own === leaders) return;
  }
  throw new Violation(
    'not live',
    `the diverged replica does not have the state of its group after ${RESTARTS} restarts`,
  );
}

/**
 * A group of one has grown to three. The first replica's log is truncated before the first membership, and it starts
 * alone.
 */
async function membershipCutOff(seed: number, growsOnFullDisk = false): Promise<void> {
  const group = await grown(seed, (alone) => {
    alone.disk(1).faults.full = growsOnFullDisk;
  });
  for (const id of ALL) group.kill(id);
  group.disk(1).faults.full = false;
  const first = groupsOf(group, 1).find(({ isMembership }) => isMembership) as FoundGroup;
  group.disk(1).shorten(first.path, first.at);
  loseOlderCopies(group.disk(1));
  group.start(1, [1]);
  await group.run(10_000);
  if (group.leader !== null)
    throw new Violation('wrong membership', `replica 1 leads with the voters ${group.voters().join()}`);
  for (const id of [2, 3]) group.start(id, [1, id]);
  await group.run(10_000);
  if (group.refused.length > 0) throw new Violation('not live', `beside two intact replicas: ${group.refused.join()}`);
}

/**
 * A leader is cut off during a very slow write, and the next leader replaces the entries of that write. Random runs
 * miss a false report: Raft ignores it because of its term, and the log's durable end is wrong only until the next
 * write.
 */
async function truncatedWhileWriting(seed: number): Promise<void> {
  const group = await formed(seed);
  const server = group.leader as Server;
  const replica = server.replica as Replica;
  const { log } = server.recovered as Recovered;
  const falseReports: number[] = [];
  const report = replica.onDurable.bind(replica);
  replica.onDurable = (lastIndex, term) => {
    if (log.termAt(lastIndex) !== term) falseReports.push(lastIndex);
    report(lastIndex, term);
  };
  const others = ALL.filter((id) => id !== replica.id);
  const { faults } = group.disk(replica.id);
  const { latencyMs } = faults;
  await group.rest();
  for (const id of others) group.cut(replica.id, id);
  faults.latencyMs = SLOW_WRITE_MS;
  await group.run(100);
  faults.latencyMs = latencyMs;
  await group.run(2_000);
  for (const id of others) group.cut(replica.id, id, false);
  await group.pass(5 * SLOW_WRITE_MS);
  if (falseReports.length > 0)
    throw new Violation(
      'not synced',
      `replica ${replica.id} takes entry ${falseReports[0]} for durable, and its disk has a truncated one`,
    );
}

/** A truncation drops only the groups whose write has not begun. The others are recorded and reported as durable. */
function reportTruncated(): () => void {
  const queued = new WeakMap<GroupCommit, GroupMeta[]>();
  const removeEnqueue = patch(
    GroupCommit.prototype,
    'enqueue',
    (original) =>
      function (this: GroupCommit, ...args: Parameters<GroupCommit['enqueue']>) {
        const waiting = (queued.get(this) ?? []).filter(({ position }) => position >= this.writtenEnd);
        queued.set(this, [...waiting, args[0]]);
        original.apply(this, args);
      },
  );
  const removeDrop = patch(
    GroupCommit.prototype,
    'dropFrom',
    (original) =>
      function (this: GroupCommit, index: number, position: number) {
        const waiting = queued
          .get(this)
          ?.find((group) => group.firstIndex >= index && group.position >= this.writtenEnd);
        queued.delete(this);
        // Index 0 replaces the whole log by a snapshot.
        original.call(this, index === 0 ? 0 : (waiting?.firstIndex ?? Number.POSITIVE_INFINITY), position);
      },
  );
  return () => {
    removeDrop();
    removeEnqueue();
  };
}

/** A restore drill at the address of a member, which was cut off when it started. Random runs never recover a copy. */
async function recoveredBesideMajority(seed: number): Promise<void> {
  const group = await formed(seed);
  group.kill(1);
  for (const id of [2, 3]) group.cut(1, id);
  await group.decide(1, (disk) => writeRecoverNote(disk, '/data', { reason: 'drill' }));
  group.start(1, ALL);
  await group.run(4_000);
  for (const id of [2, 3]) group.cut(1, id, false);
  await group.run(15_000);
  const stopped = [2, 3].filter((id) => group.servers.get(id)?.state !== 'running');
  if (stopped.length > 0)
    throw new Violation('not live', `a recovered copy has stopped replica ${stopped.join(' and ')} of a majority`);
}

/** Bugs that show only in one situation, which a scenario brings about. */
export const SCENARIO_CANARIES: readonly Canary[] = [
  {
    name: 'a diverged replica restarts with the same log',
    breaks: 'a replica that has diverged sets its directory aside and joins as a new one',
    caughtBy: ['not live'],
    scenario: diverged,
    plant: () => patch(DataDirectory.prototype, 'afterFailure', () => (_error: unknown, end: () => void) => end()),
  },
  {
    name: 'the membership is taken from the damaged log alone',
    breaks: 'the newest membership that the directory knows decides who must be heard',
    caughtBy: ['wrong membership', 'not live'],
    scenario: (seed) => membershipCutOff(seed),
    plant: () => patch(DataDirectory.prototype, 'noteOthers', () => () => Promise.resolve()),
  },
  {
    name: 'voters are noted only when the disk has room',
    breaks: 'a replica knows the voters that were added while its disk was full, also without its log',
    caughtBy: ['wrong membership', 'not live'],
    scenario: (seed) => membershipCutOff(seed, true),
    plant: () =>
      patch(
        DataDirectory.prototype,
        'noteOthers',
        (original) =>
          function (this: DataDirectory, ...args: Parameters<DataDirectory['noteOthers']>) {
            // In the scenario, only the disk of replica 1 is full, and it is from the first added replica on.
            return this.meta.replicaId === 1 && args[0].members.length > 1
              ? Promise.resolve()
              : original.apply(this, args);
          },
      ),
  },
  {
    name: 'a write is reported although a truncation came before its report',
    breaks: 'only entries that are still in the log count as durable',
    caughtBy: ['not synced'],
    scenario: truncatedWhileWriting,
    plant: reportTruncated,
  },
  {
    name: 'a later epoch alone stops a replica',
    breaks: 'a recovered copy never harms a group that has a working majority',
    caughtBy: ['not live'],
    scenario: recoveredBesideMajority,
    plant: () => patch(LaterEpoch.prototype, 'answeredAsMember', () => () => true),
  },
];
