import { describe, expect, test } from 'vitest';
import { RING } from '../../../sim/ring-rot.ts';
import { Group } from '../../../tools/support/replica/loaded-group.ts';

const ALL = [1, 2, 3, 4, 5];

const floorOf = (group: Group, id: number): number | undefined => group.servers.get(id)?.replica?.voteFloor;

/** One voter of five is gone for good. The victim is down, and has lost its ring. */
async function withLostRing(role: 'leader' | 'follower', isIdle = false): Promise<{ group: Group; victim: number }> {
  const group = new Group(11);
  for (const id of ALL) group.start(id, ALL);
  await group.run(3000);
  if (isIdle) await group.rest();
  const leader = group.leader?.replica?.id as number;
  const [gone, follower] = ALL.filter((id) => id !== leader) as [number, number];
  const victim = role === 'leader' ? leader : follower;
  for (const id of [gone, victim]) group.kill(id);
  group.disk(victim).shorten(RING, 0);
  return { group, victim };
}

async function expectFailover(group: Group): Promise<void> {
  group.kill(group.leader?.replica?.id as number);
  const before = group.acknowledged;
  await group.run(5000);
  expect(group.acknowledged).toBeGreaterThan(before);
}

describe('a replica that does not know the end of its log, while another voter is away', () => {
  test.each(['leader', 'follower'] as const)('a former %s votes again when it has caught up', async (role) => {
    const { group, victim } = await withLostRing(role);
    group.start(victim, ALL);
    await group.run(3000);
    expect(group.events.get(victim)).toContain('vote floor lifted');
    await expectFailover(group);
  });

  test('it needs no write for that, and keeps its vote over a restart', async () => {
    const { group, victim } = await withLostRing('follower', true);
    group.start(victim, ALL);
    await group.rest();
    group.kill(victim, 'power');
    group.start(victim, ALL);
    await expectFailover(group);
  });

  test('it keeps its floor until the committed entries are on its disk', async () => {
    const { group, victim } = await withLostRing('follower');
    await group.run(500);
    const committed = group.leader?.replica?.commitIndex() as number;
    group.disk(victim).faults.latencyMs = 5;
    group.start(victim, ALL);
    for (let step = 0; step < 20_000 && floorOf(group, victim) !== 0; step++) await group.pass(1);
    expect(floorOf(group, victim)).toBe(0);
    expect(group.servers.get(victim)?.replica?.status().durableIndex).toBeGreaterThanOrEqual(committed);
  });

  test('it keeps its floor while it hears only followers', async () => {
    const { group, victim } = await withLostRing('follower');
    group.cut(victim, group.leader?.replica?.id as number);
    group.start(victim, ALL);
    await group.run(3000);
    expect(floorOf(group, victim)).toBeGreaterThan(0);
  });
});
