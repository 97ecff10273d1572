import { describe, expect, test } from 'vitest';
import type { Log } from '../../../src/log/types.ts';
import type { Server } from '../../../src/server.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';
import { Group } from '../../tools/support/replica/loaded-group.ts';

const IDS = [1, 2, 3];

/** A group whose first follower has restarted. It has the whole log, but cannot apply it before `resume()`. */
async function replaying(seed: number, leaderPriority = 0) {
  const group = new Group(seed);
  for (const id of IDS) group.start(id, IDS);
  await group.run(4_000);
  const leader = group.leader?.replica?.id as number;
  const [slow, other] = IDS.filter((id) => id !== leader) as [number, number];
  group.kill(slow);
  group.start(slow, IDS, { config: { leaderPriority } });
  while (!group.servers.get(slow)?.recovered) await group.pass(0.1);
  const server = group.servers.get(slow) as Server;
  const log = server.recovered?.log as Log;
  const { promise: resumed, resolve: resume } = Promise.withResolvers<void>();
  const visitCold = log.visitCold.bind(log);
  while (server.replica === null) await group.pass(0.1);
  log.visitCold = (...range) => resumed.then(() => visitCold(...range));
  await group.run(2_000);
  await group.pass(500);
  expect(server.replica.commitIndex()).toBe(group.leader?.replica?.commitIndex());
  expect(server.replica.appliedIndex()).toBe(0);
  return { group, leader, slow, other, replica: server.replica, resume };
}

describe('a replica that still applies its log after a restart', () => {
  test('is not ready before it is done', async () => {
    const { group, replica, resume } = await replaying(1);
    expect(replica.caughtUp).toBe(false);
    resume();
    await group.run(500);
    expect(replica.caughtUp).toBe(true);
  });

  test('lets the other follower replace a leader that was killed', async () => {
    const { group, leader, other } = await replaying(1);
    group.kill(leader);
    await group.pass(500);
    expect(group.leader?.replica?.id).toBe(other);
    expect(group.leader?.broker?.ready).toBe(true);
  });

  test.each(seedsOr([1, 2, 3, 4]))('lets the other follower replace a silent leader (seed %i)', async (seed) => {
    const { group, leader, slow, other } = await replaying(seed);
    group.cut(leader, slow);
    group.cut(leader, other);
    await group.pass(2_000);
    expect(group.leader?.replica?.id).toBe(other);
  });

  test('is elected if the other follower lacks entries', async () => {
    const { group, leader, slow, other } = await replaying(1);
    group.cut(leader, other);
    await group.run(200);
    group.kill(leader);
    await group.pass(1_500);
    expect(group.leader?.replica?.id).toBe(slow);
  });

  test('is not the successor that a stopping leader chooses', async () => {
    const { group, other } = await replaying(1);
    void group.leader?.replica?.transfer(0);
    await group.pass(500);
    expect(group.leader?.replica?.id).toBe(other);
  });

  test('gets the leadership for its priority only when it is done', async () => {
    const { group, leader, slow, resume } = await replaying(1, 9);
    await group.pass(10_000);
    expect(group.leader?.replica?.id).toBe(leader);
    resume();
    await group.pass(10_000);
    expect(group.leader?.replica?.id).toBe(slow);
  });

  test('campaigns first again when it is done', async () => {
    const { group, leader, slow, resume } = await replaying(1);
    resume();
    await group.pass(500);
    group.kill(leader);
    await group.pass(500);
    expect(group.leader?.replica?.id).toBe(slow);
  });
});

test('after a restart of all, no replica is ready before it has applied what was committed', async () => {
  const group = new Group(1);
  for (const id of IDS) group.start(id, IDS);
  await group.run(4_000);
  const committed = group.leader?.replica?.commitIndex() as number;
  for (const id of IDS) group.kill(id);
  for (const id of IDS) group.start(id, IDS);
  const ready = () => [...group.servers.values()].filter(({ replica }) => replica?.caughtUp);
  while (ready().length < IDS.length) {
    await group.pass(0.2);
    for (const { replica } of ready()) expect(replica?.appliedIndex()).toBeGreaterThanOrEqual(committed);
  }
});
