import { describe, expect, test } from 'vitest';
import { writeRecoverNote } from '../../../../src/replica/membership/forced-recovery.ts';
import type { Server } from '../../../../src/server.ts';
import { FIRST_VALUE, Group } from '../../../tools/support/replica/loaded-group.ts';

describe('membership', () => {
  test('1 → 3 → 5 → 3 under load: learners first, joint, nothing acknowledged is lost, all voters identical', async () => {
    const group = new Group(1);
    group.start(1, [1]);
    await group.run(4000);
    for (const id of [2, 3, 4, 5]) {
      group.start(id, [1, id]);
      await group.run(1000);
      await group.add(id);
      expect(group.voters()).toContain(id);
    }
    expect(group.voters()).toEqual([1, 2, 3, 4, 5]);
    // Removes the first replica of the group, whether it leads or not.
    await group.remove(1);
    await group.run(3000);
    await group.remove(4);
    await group.run(3000);
    expect(group.voters()).toEqual([2, 3, 5]);
    await group.rest();
    group.expectIdentical();
    expect(group.acknowledged).toBeGreaterThan(FIRST_VALUE + 300);
    expect(group.refused).toEqual([]);
    // The group works without the removed replicas, and its members find each other after all were restarted.
    for (const id of [1, 4]) group.kill(id);
    for (const id of [2, 3, 5]) group.kill(id);
    for (const id of [2, 3, 5]) group.start(id, [1, id]);
    await group.run(6000);
    expect(group.voters()).toEqual([2, 3, 5]);
    await group.rest();
    group.expectIdentical();
  });

  test('a replica that slept while another one was added hears it when it leads: it dials back who introduces itself', async () => {
    const group = new Group(4);
    for (const id of [1, 2, 3]) group.start(id, [1, 2, 3]);
    await group.run(5000);
    group.kill(3);
    await group.run(500);
    group.start(4, [1, 2, 4]);
    await group.run(1000);
    await group.add(4);
    await group.change((server) => server.replica?.transfer(4));
    await group.run(2000);
    expect(group.leader?.replica?.id).toBe(4);
    group.start(3, [1, 2, 3]);
    await group.run(4000);
    expect(group.leader?.replica?.id).toBe(4);
    expect(group.servers.get(3)?.replica?.membership().voters).toEqual([1, 2, 3, 4]);
    await group.rest();
    group.expectIdentical();
  });

  test('an emptied directory under a known id does not vote; the leader replaces it, and it votes when it holds everything', async () => {
    const group = new Group(2);
    for (const id of [1, 2, 3]) group.start(id, [1, 2, 3]);
    await group.run(5000);
    group.empty(3);
    await group.run(500);
    group.start(3, [1, 2, 3]);
    await group.run(1000);
    expect(group.events.get(3)).toContain('joining');
    expect(group.servers.get(3)?.replica?.membership().voters).toEqual([]);
    await group.run(15_000);
    expect(group.voters()).toEqual([1, 2, 3]);
    expect(group.servers.get(3)?.replica?.membership().voters).toEqual([1, 2, 3]);
    await group.rest();
    group.expectIdentical();
    // Its vote counts again, so the group survives the loss of another replica.
    group.kill(1);
    await group.run(6000);
    expect(group.leader).not.toBeNull();
  });

  test('two emptied of three never form a group: nothing is acknowledged any more, and the third keeps what it has', async () => {
    const group = new Group(3);
    for (const id of [1, 2, 3]) group.start(id, [1, 2, 3]);
    await group.run(5000);
    const before = group.acknowledged;
    expect(before).toBeGreaterThan(0);
    for (const id of [2, 3]) group.empty(id);
    for (const id of [2, 3]) group.start(id, [1, 2, 3]);
    await group.run(2000);
    const acknowledged = group.acknowledged;
    await group.run(20_000);
    expect(group.leader).toBeNull();
    expect(group.acknowledged).toBe(acknowledged);
    for (const id of [2, 3]) expect(group.servers.get(id)?.replica?.membership().voters ?? []).toEqual([]);
  });

  test('onMajorityLoss=recover: when all other directories are lost, the last one goes on alone after the grace time; one that is only away is waited for', async () => {
    const group = new Group(8, { onMajorityLoss: 'recover', majorityLossGraceMs: 5_000 });
    for (const id of [1, 2, 3]) group.start(id, [1, 2, 3]);
    await group.run(5000);
    const acknowledged = group.acknowledged;
    expect(acknowledged).toBeGreaterThan(0);
    // One replica loses its disk. The other one may come back with its data.
    group.kill(2);
    group.empty(3);
    group.start(3, [1, 2, 3]);
    await group.run(15_000);
    expect(group.servers.get(1)?.state).toBe('running');
    group.empty(2);
    group.start(2, [1, 2, 3]);
    await group.run(4000);
    expect(group.servers.get(1)?.state).toBe('running');
    await group.run(4000);
    expect(group.servers.get(1)?.state).toBe('failed');
    // The supervisor restarts it.
    group.kill(1);
    group.start(1, [1, 2, 3]);
    await group.run(20_000);
    expect(group.events.get(1)).toContain('membership forced');
    expect(group.voters()).toEqual([1, 2, 3]);
    expect(group.acknowledged).toBeGreaterThan(acknowledged);
    await group.rest();
    group.expectIdentical();
  });

  test('two removals that wait together never leave a group without voters: the last one is refused', async () => {
    const group = new Group(4);
    group.start(1, [1]);
    await group.run(3000);
    group.start(2, [1, 2]);
    await group.run(500);
    await group.add(2);
    const outcomes: string[] = [];
    const leader = group.leader as Server;
    const leaderId = leader.replica?.id as number;
    for (const id of [3 - leaderId, leaderId]) {
      leader.replica?.removeReplica(id).then(
        () => outcomes.push(`${id} removed`),
        (error: unknown) => outcomes.push(String(error)),
      );
    }
    await group.run(5000);
    expect(group.voters()).toEqual([leaderId]);
    expect(outcomes).toEqual([`${3 - leaderId} removed`, expect.stringContaining('the last voter cannot be removed')]);
  });

  test('raft recover: after a majority is lost an operator lets one go on; those left behind do not vote, emptied ones come back', async () => {
    const group = new Group(5);
    for (const id of [1, 2, 3]) group.start(id, [1, 2, 3]);
    await group.run(5000);
    for (const id of [1, 2, 3]) group.kill(id);
    await group.run(500);
    const acknowledged = group.acknowledged;
    group.empty(3);
    await group.decide(1, (disk) => writeRecoverNote(disk, '/data', { reason: 'test: 2 and 3 are lost' }));
    group.start(1, [1, 2, 3]);
    await group.run(4000);
    expect(group.events.get(1)).toContain('membership forced');
    expect(group.voters()).toEqual([1]);
    expect(group.acknowledged).toBeGreaterThan(acknowledged);
    // The decision is in the log, so a restart doesn't need the note.
    group.kill(1);
    group.start(1, [1, 2, 3]);
    await group.run(3000);
    expect(group.events.get(1)).not.toContain('membership forced');
    expect(group.voters()).toEqual([1]);
    // The excluded replica with its old directory stops and reports the reason. The one with the empty disk is added.
    group.start(2, [1, 2, 3]);
    group.start(3, [1, 2, 3]);
    await group.run(12_000);
    expect(group.servers.get(2)?.state).toBe('failed');
    expect(group.voters()).toEqual([1, 3]);
    await group.rest();
    group.expectIdentical();
  });

  /**
   * The log of a group that had changed its membership before names voters of the former epoch. A new replica that has
   * read up to there when it reconnects must not conclude that the group excludes it: it would stop at each start.
   */
  test('after raft recover an emptied replica goes on with catching up when it is started again on the way', async () => {
    const group = new Group(9, { catchUpBytesPerSecond: 500_000 });
    group.start(1, [1]);
    await group.run(4000);
    group.start(2, [1, 2]);
    await group.run(1000);
    await group.add(2);
    // The log is to be read in several steps.
    await group.run(10_000);
    for (const id of [1, 2]) group.kill(id);
    await group.run(500);
    group.empty(2);
    await group.decide(1, (disk) => writeRecoverNote(disk, '/data', { reason: 'test: 2 is lost' }));
    group.start(1, [1]);
    await group.run(4000);
    group.start(2, [1, 2]);
    const known = () => group.servers.get(2)?.replica?.membership();
    for (let i = 0; i < 100 && (known()?.voters.length ?? 0) === 0; i++) await group.run(100);
    expect(known()).toMatchObject({ voters: [1, 2], epoch: 0 });
    group.kill(2);
    group.start(2, [1, 2]);
    await group.run(20_000);
    expect(group.servers.get(2)?.state).toBe('running');
    expect(group.voters()).toEqual([1, 2]);
    await group.rest();
    group.expectIdentical();
  });

  test('raft recover of a replica that missed elections: its terms are above theirs, or gossip and clients would keep to the dead leader', async () => {
    const group = new Group(6);
    for (const id of [1, 2, 3]) group.start(id, [1, 2, 3]);
    await group.run(5000);
    group.kill(1);
    await group.run(3000);
    for (let elections = 0; elections < 4; elections++) {
      const next = group.leader?.replica?.id === 2 ? 3 : 2;
      await group.change((server) => server.replica?.transfer(next));
      await group.run(1000);
    }
    const missed = group.leader?.replica?.status().term as number;
    for (const id of [2, 3]) group.kill(id);
    await group.decide(1, (disk) => writeRecoverNote(disk, '/data', { reason: 'test: 2 and 3 are lost' }));
    group.start(1, [1, 2, 3]);
    await group.run(4000);
    expect(group.voters()).toEqual([1]);
    expect(group.leader?.replica?.status().term).toBeGreaterThan(missed);
  });
});
