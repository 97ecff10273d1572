import { expect, test } from 'vitest';
import { Group, type Outsider } from '../../../tools/support/replica/loaded-group.ts';

const ALL = [1, 2, 3];
const HOSTS = { 1: 'r1', 2: 'r2', 3: 'r3' };

/** Replica 2 leads. The clone of replica 1 has the original's settings, and another address. */
async function cloned(seed: number): Promise<{ group: Group; clone: Outsider }> {
  const group = new Group(seed);
  for (const id of ALL) group.start(id, ALL);
  await group.run(3000);
  await group.change((server) => server.replica?.transfer(2));
  const clone = await group.outsider('c1', 1);
  group.startOutsider(clone, 1, HOSTS);
  await group.run(5000);
  return { group, clone };
}

test('the original keeps following, and the clone gets nothing and is reported', async () => {
  const { group, clone } = await cloned(1);
  const cloneIndex = clone.server?.replica?.status().lastIndex;
  const logs = [clone.events, ...group.events.values()];
  const earlier = logs.map(({ length }) => length);
  group.kill(3);
  const before = group.acknowledged;
  await group.run(10_000);
  expect(group.acknowledged - before).toBeGreaterThan(400);
  expect(clone.server?.replica?.status().lastIndex).toBe(cloneIndex);
  expect(group.events.get(2)?.filter((name) => name === 'replica runs twice')).toHaveLength(1);
  expect(group.servers.get(2)?.gossipCounters?.counts.conflicts).toBeGreaterThan(0);
  for (const [at, log] of logs.entries())
    expect(log.slice(earlier[at]).length, log.slice(earlier[at]).join()).toBeLessThan(5);
});

test('a clone that reaches a restarted replica first does not keep the place', async () => {
  const { group } = await cloned(2);
  for (const id of [2, 3]) group.kill(id);
  group.cut(1, 2);
  group.start(2, ALL);
  await group.run(3000);
  group.cut(1, 2, false);
  await group.run(8000);
  const before = group.acknowledged;
  await group.run(2000);
  expect(group.acknowledged - before).toBeGreaterThan(80);
});

test('a clone of the leader learns that it is one, and other groups keep their route to the original', async () => {
  const group = new Group(1);
  for (const id of ALL) group.start(id, ALL);
  await group.run(3000);
  await group.change((server) => server.replica?.transfer(1));
  const other = await group.outsider('b1');
  group.startOutsider(other, 1, { 1: 'b1' }, { brokerName: 'b', seeds: 'r2:7460' });
  await group.run(3000);
  const clone = await group.outsider('c1', 1);
  group.startOutsider(clone, 1, HOSTS);
  await group.run(10_000);
  const leaders = new Set<number | undefined>();
  for (let looks = 0; looks < 150; looks++) {
    await group.run(100);
    leaders.add(other.server?.gossip?.route([]).brokers.find(({ brokerName }) => brokerName === 'a')?.leader);
  }
  expect([...leaders]).toEqual([1]);
  expect(clone.events).toContain('replica runs twice');
});

test.each(['kill', 'power'] as const)('a replica that restarts after %s is no duplicate', async (death) => {
  const group = new Group(3);
  for (const id of ALL) group.start(id, ALL);
  await group.run(3000);
  await group.change((server) => server.replica?.transfer(2));
  group.kill(1, death);
  group.start(1, ALL);
  await group.run(1500);
  expect(group.servers.get(1)?.replica?.caughtUp).toBe(true);
  await group.run(5000);
  expect([...group.events.values()].flat()).not.toContain('replica runs twice');
});
