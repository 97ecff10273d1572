import { expect, test } from 'vitest';
import { forcedMembership, writeRecoverNote } from '../../../../src/replica/membership/forced-recovery.ts';
import type { GroupMembership } from '../../../../src/replica/membership/membership.ts';
import type { Server } from '../../../../src/server.ts';
import { Group } from '../../../tools/support/replica/loaded-group.ts';

async function started(
  seed: number,
  ids: readonly number[],
): Promise<{ group: Group; leader: number; followers: number[] }> {
  const group = new Group(seed);
  for (const id of ids) group.start(id, ids);
  await group.run(5000);
  const leader = group.leader?.replica?.id as number;
  return { group, leader, followers: ids.filter((id) => id !== leader) };
}

/** Tracks the result of a membership change without waiting for it. */
function outcome(change: Promise<void> | undefined): { now: string } {
  const seen = { now: 'waits' };
  change?.then(
    () => {
      seen.now = 'done';
    },
    (error: unknown) => {
      seen.now = String(error);
    },
  );
  return seen;
}

const leaderOf = (group: Group) => (group.leader as Server).replica;

test('a replica that the group needs is not removed while another one is down; the one that is down may go', async () => {
  const { group, leader, followers } = await started(21, [1, 2, 3]);
  const [dead, live] = followers as [number, number];
  group.kill(dead);
  await group.run(3000);
  const refused = outcome(leaderOf(group)?.removeReplica(live));
  await group.run(1000);
  expect(refused.now).toContain(`BAD_REQUEST: without replica ${live}`);
  const acknowledged = group.acknowledged;
  await group.remove(dead);
  await group.run(3000);
  expect(group.acknowledged).toBeGreaterThan(acknowledged);
  expect(group.voters()).toEqual([leader, live].sort());
});

test('a replica that is removed while it is being added stays away: the later wish counts', async () => {
  const { group } = await started(22, [1, 2, 3]);
  group.start(4, [1, 2, 3, 4]);
  await group.run(500);
  const added = outcome(leaderOf(group)?.addReplica({ replicaId: 4, host: 'r4', port: 7460 }));
  // The leader's next tick may promote the learner, and can come within milliseconds.
  for (let waited = 0; waited < 2000 && leaderOf(group)?.membership().learners.length === 0; waited++)
    await group.pass(1);
  expect(leaderOf(group)?.membership().learners).toEqual([4]);
  const removed = outcome(leaderOf(group)?.removeReplica(4));
  await group.run(5000);
  expect(added.now).toContain('BAD_REQUEST');
  expect(removed.now).toBe('done');
  expect(leaderOf(group)?.membership()).toMatchObject({ voters: [1, 2, 3], learners: [] });
});

test('wishes for the same are one: an operator may ask again as often as he likes', async () => {
  const { group } = await started(23, [1, 2, 3]);
  const wishes = Array.from({ length: 40 }, () =>
    outcome(leaderOf(group)?.addReplica({ replicaId: 4, host: 'r4', port: 7460 })),
  );
  await group.run(1000);
  expect(new Set(wishes.map(({ now }) => now))).toEqual(new Set(['waits']));
  group.start(4, [1, 2, 3, 4]);
  await group.run(8000);
  expect(new Set(wishes.map(({ now }) => now))).toEqual(new Set(['done']));
});

// Otherwise the leader would connect to itself every second and log a warning each time.
test('a leader that is asked to add itself has nothing to do', async () => {
  const { group, leader } = await started(26, [1, 2, 3]);
  const events = group.events.get(leader) ?? [];
  events.length = 0;
  const added = outcome(leaderOf(group)?.addReplica({ replicaId: leader, host: `r${leader}`, port: 7460 }));
  await group.run(5000);
  expect([added.now, ...events]).toEqual(['done']);
});

test('a replica is added at an address where it answers, not only because it runs', async () => {
  const { group } = await started(24, [1, 2, 3]);
  // The new replica connects to the others and announces its address.
  group.start(4, [1, 2, 3, 4]);
  await group.run(2000);
  const mistyped = outcome(leaderOf(group)?.addReplica({ replicaId: 4, host: 'r4', port: 7461 }));
  await group.run(5000);
  expect(mistyped.now).toBe('waits');
  expect(leaderOf(group)?.membership()).toMatchObject({ voters: [1, 2, 3], learners: [] });
  const right = outcome(leaderOf(group)?.addReplica({ replicaId: 4, host: 'r4', port: 7460 }));
  await group.run(8000);
  expect(mistyped.now).toContain('BAD_REQUEST');
  expect(right.now).toBe('done');
  expect(group.voters()).toEqual([1, 2, 3, 4]);
});

test('who was left behind by raft recover and is removed is not taken in again', async () => {
  const { group } = await started(25, [1, 2, 3]);
  for (const id of [1, 2, 3]) group.kill(id);
  await group.run(500);
  await group.decide(1, (disk) => writeRecoverNote(disk, '/data', { reason: 'test: 2 and 3 are lost' }));
  group.start(1, [1, 2, 3]);
  await group.run(4000);
  expect(leaderOf(group)?.membership().replacing).toEqual([2, 3]);
  await group.remove(2);
  expect(leaderOf(group)?.membership().replacing).toEqual([3]);
  for (const id of [2, 3]) {
    group.empty(id);
    group.start(id, [1, 2, 3]);
  }
  await group.run(15_000);
  expect(group.voters()).toEqual([1, 3]);
});

test('raft recover takes in again whoever was a member, was becoming one, or was being replaced', () => {
  const member = (replicaId: number) => ({
    replicaId,
    incarnation: `i${replicaId}`,
    host: `r${replicaId}`,
    port: 7460,
  });
  const before: GroupMembership = {
    voters: [1, 2],
    learners: [4],
    outgoing: null,
    members: [1, 2, 3, 4].map(member),
    replacing: [3],
    epoch: 0,
  };
  const note = { reason: 'test' };
  const forced = forcedMembership(note, member(1), 10, { membership: before, membershipIndex: 5 }, () => undefined);
  expect(forced.membership).toMatchObject({ voters: [1], learners: [], replacing: [2, 3, 4], epoch: 1 });
  // If the replica is killed before the note is removed, it makes the same decision again.
  const again = { membership: forced.membership as GroupMembership, membershipIndex: 11 };
  const twice = forcedMembership(note, member(1), 11, again, () => undefined);
  expect(twice.membership).toMatchObject({ replacing: [2, 3, 4], members: [1, 2, 3, 4].map(member) });
});
