import { describe, expect, test } from 'vitest';
import { removeRecoverNote, writeRecoverNote } from '../../../../src/replica/membership/forced-recovery.ts';
import { MISSED_TERMS } from '../../../../src/routing/records.ts';
import type { Server } from '../../../../src/server.ts';
import { Group, type Outsider } from '../../../tools/support/replica/loaded-group.ts';

const ALL = [1, 2, 3];
const LIVE_HOSTS = ['r1', 'r2', 'r3'];
const DRILL = { 1: 'x1', 2: 'x2', 3: 'x3' };

/** A group of three whose log has the addresses of its members. Replica 2 leads. */
async function live(seed: number): Promise<Group> {
  const group = new Group(seed);
  for (const id of [1, 2]) group.start(id, [1, 2]);
  await group.run(3000);
  group.start(3, ALL);
  await group.add(3);
  await group.change((server) => server.replica?.transfer(2));
  await group.run(1000);
  return group;
}

async function recoveredCopy(group: Group): Promise<Outsider> {
  const copy = await group.outsider('x1', 1);
  await group.act(copy.machine, (disk) => writeRecoverNote(disk, '/data', { reason: 'drill' }));
  return copy;
}

/** Starts the copy while it cannot see that the group works. */
async function startUnseen(group: Group, copy: Outsider, hosts: Record<number, string>, seeds = ''): Promise<void> {
  for (const host of LIVE_HOSTS) group.cutHosts('x1', host);
  group.startOutsider(copy, 1, hosts, { seeds });
  await group.run(4000);
  expect(copy.server?.replica?.role().role).toBe('leader');
}

async function recoverInPlace(group: Group): Promise<void> {
  group.kill(1);
  await group.decide(1, (disk) => writeRecoverNote(disk, '/data', { reason: 'test' }));
  group.start(1, ALL);
}

const routeOf = (server: Server | null | undefined) =>
  server?.gossip?.route([]).brokers.find(({ brokerName }) => brokerName === 'a');

/** These replicas run, commit entries, and route their clients to their own leader. */
async function expectWorking(group: Group, ids: readonly number[]): Promise<void> {
  const before = group.acknowledged;
  await group.run(500);
  expect(group.acknowledged).toBeGreaterThan(before);
  for (const id of ids) {
    const server = group.servers.get(id);
    expect(server?.state).toBe('running');
    expect(server?.replica?.membership().epoch).toBe(0);
    expect(routeOf(server)?.term).toBeLessThan(MISSED_TERMS);
  }
}

describe('a recovered copy beside its working group', () => {
  test('with addresses of its own it runs and adds its own replicas, and none of them dials an address from the log', async () => {
    const group = await live(1);
    // The log is to be read in several steps.
    await group.run(10_000);
    const copy = await recoveredCopy(group);
    const second = await group.outsider('x2');
    const earlier = ALL.map((id) => group.events.get(id)?.length);
    const paced = { catchUpBytesPerSecond: 500_000 };
    group.startOutsider(copy, 1, DRILL, paced);
    group.startOutsider(second, 2, DRILL, paced);
    const known = () => second.server?.replica?.membership();
    for (let i = 0; i < 500 && (known()?.voters.length ?? 0) === 0; i++) await group.run(20);
    // It restarts while the newest membership in its log is one of the original group.
    expect(known()?.members.map(({ host }) => host)).toEqual(LIVE_HOSTS);
    second.machine.kill('kill');
    group.startOutsider(second, 2, DRILL, paced);
    await group.run(15_000);
    expect(copy.server?.replica?.membership().voters).toEqual([1, 2]);
    expect(known()?.members.slice(0, 2)).toMatchObject([{ host: 'x1' }, { host: 'x2' }]);
    expect(ALL.map((id) => group.events.get(id)?.length)).toEqual(earlier);
    expect([...copy.events, ...second.events].filter((name) => /refused|twice/.test(name))).toEqual([]);
    await expectWorking(group, ALL);
  });

  test('with the addresses of the group it refuses to start', async () => {
    const group = await live(2);
    const copy = await recoveredCopy(group);
    group.startOutsider(copy, 1, { 1: 'x1', 2: 'r2', 3: 'r3' });
    await group.run(3000);
    expect(copy.refusal).toMatch(
      /its broker group still runs: replica 2 answers at r2:7460, and the setting replicas names that address/,
    );
    await expectWorking(group, ALL);
  });

  test("at a member's address it refuses to start, and is that member again without the note", async () => {
    const group = await live(3);
    group.kill(1);
    await group.decide(1, (disk) => writeRecoverNote(disk, '/data', { reason: 'a mistake' }));
    group.start(1, [1]);
    await group.run(4000);
    expect(group.refused).toEqual([
      expect.stringMatching(/has the address of a member.* delete \/data\/raft\/recover/),
    ]);
    group.kill(1);
    await group.decide(1, (disk) => removeRecoverNote(disk, '/data'));
    group.start(1, ALL);
    await group.run(3000);
    await expectWorking(group, ALL);
    await group.rest();
    group.expectIdentical();
  });

  test('a follower that is cut off and reaches only the copy stays with its group', async () => {
    const group = await live(4);
    const copy = await recoveredCopy(group);
    await startUnseen(group, copy, { 1: 'x1', 2: 'r2', 3: 'r3' });
    for (const id of [1, 2]) group.cut(3, id);
    await group.run(15_000);
    group.cutHosts('x1', 'r3', false);
    await group.run(20_000);
    expect(copy.events).toContain('peer link refused');
    for (const id of [1, 2]) group.cut(3, id, false);
    await group.run(8000);
    await expectWorking(group, ALL);
    await group.rest();
    group.expectIdentical();
  });

  test('members that dial it refuse it and report it, also after a restart or a short partition', async () => {
    const group = await live(5);
    for (const id of [2, 3]) group.cut(1, id);
    await recoverInPlace(group);
    await group.run(4000);
    expect(group.events.get(1)).toContain('membership forced');
    // The load goes to the original group only.
    group.servers.delete(1);
    for (const id of [2, 3]) group.cut(1, id, false);
    await group.run(12_000);
    group.cut(2, 3);
    await group.run(12_000);
    group.cut(2, 3, false);
    await group.run(5000);
    group.kill(3);
    group.start(3, ALL);
    await group.run(12_000);
    await expectWorking(group, [2, 3]);
    expect(group.events.get(3)).toContain('recovered replica refused');
    expect(group.servers.get(3)?.gossipCounters?.counts.conflicts).toBeGreaterThan(0);
  });

  test('in the gossip of the cluster it gets no routes, even while its original is down', async () => {
    const group = await live(6);
    const other = await group.outsider('b1');
    group.startOutsider(other, 1, { 1: 'b1' }, { brokerName: 'b', seeds: 'r2:7460' });
    const copy = await recoveredCopy(group);
    group.kill(1);
    await group.run(15_000);
    group.startOutsider(copy, 1, DRILL, { seeds: 'b1:7460' });
    await group.run(25_000);
    expect(copy.server?.replica?.role().role).toBe('leader');
    expect(routeOf(other.server)).toMatchObject({ leader: 2, replicas: [{ replicaId: 2 }, { replicaId: 3 }] });
    expect(other.events).toContain('recovered replica refused');
    await expectWorking(group, [2, 3]);
  });
});

describe('a recovery after the loss of a majority', () => {
  test('other groups route to the recovered replica, although a survivor still runs; the survivor stops', async () => {
    const group = await live(7);
    const other = await group.outsider('b1');
    group.startOutsider(other, 1, { 1: 'b1' }, { brokerName: 'b', seeds: 'r1:7460' });
    await group.run(2000);
    group.kill(2);
    group.kill(1);
    await group.run(3000);
    await group.decide(1, (disk) => writeRecoverNote(disk, '/data', { reason: 'test' }));
    group.start(1, ALL);
    await group.run(10_000);
    expect(routeOf(other.server)?.leader).toBe(1);
    expect(routeOf(other.server)?.term).toBeGreaterThan(MISSED_TERMS);
    await group.run(55_000);
    expect(group.servers.get(3)?.state).toBe('failed');
  });

  test('a majority that returns with its directories elects no leader beside the recovered replica, and stops', async () => {
    const group = await live(8);
    for (const id of [2, 3]) group.kill(id);
    await recoverInPlace(group);
    await group.run(3000);
    for (const id of [2, 3]) group.start(id, ALL);
    await group.run(12_000);
    for (const id of [2, 3]) {
      expect(group.servers.get(id)?.replica?.counts.leaderChanges).toBe(0);
      expect(group.servers.get(id)?.state).toBe('failed');
    }
    expect(group.leader?.replica?.membership()).toMatchObject({ voters: [1], learners: [] });
  });
});
