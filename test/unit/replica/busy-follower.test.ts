import { expect, test } from 'vitest';
import { readU32 } from '../../../src/base/bytes.ts';
import { encodeCommand } from '../../../src/broker/state/commands.ts';
import type { Replica } from '../../../src/replica/replica.ts';
import { EntryType } from '../../../src/replica/types.ts';
import { FIRST_VALUE, Group } from '../../tools/support/replica/loaded-group.ts';

const collected = (replica: Replica): number => replica.commitIndex() - replica.appliedIndex();

/** Commits every 2 ms, until a follower has begun to collect commits anew. */
async function inStreak(): Promise<{ group: Group; leader: Replica; follower: Replica }> {
  const group = new Group(1);
  for (const id of [1, 2, 3]) group.start(id, [1, 2, 3]);
  await group.pass(5_000);
  const leader = group.leader?.replica as Replica;
  const follower = group.servers.get((leader.id % 3) + 1)?.replica as Replica;
  for (let round = 0; round < 200 && collected(follower) === 0; round++) {
    const body = encodeCommand({ type: 'setSetting', name: 'retentionBytes', value: FIRST_VALUE + round });
    leader.propose(EntryType.command, 0, 0, readU32(body, 0), body);
    await group.pass(2);
    expect(collected(leader)).toBe(0);
  }
  expect(collected(follower)).toBeGreaterThan(0);
  return { group, leader, follower };
}

test('a follower that collects commits has applied them all soon after the last one', async () => {
  const { group } = await inStreak();
  await group.pass(50);
  group.expectIdentical();
});

test('a follower applies what it has collected as soon as it campaigns', async () => {
  const { group, leader, follower } = await inStreak();
  leader.handOver(follower.id, 'balance');
  for (let step = 0; step < 1_000 && follower.role().role === 'follower'; step++) await group.pass(0.1);
  expect([follower.role().role, collected(follower)]).toEqual(['candidate', 0]);
});

test('a follower that collects commits has caught up when it is first asked', async () => {
  const { follower } = await inStreak();
  expect(follower.caughtUp).toBe(true);
});
