import { describe, expect, test } from 'vitest';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { writeRecoverNote } from '../../../../src/replica/membership/forced-recovery.ts';
import type { Replica } from '../../../../src/replica/replica.ts';
import { loseOlderCopies, onlyInRing, RING } from '../../../sim/ring-rot.ts';
import { type FoundGroup, groupsOf, grown, startedUnderFloor } from '../../../tools/support/replica/damage.ts';
import { Group } from '../../../tools/support/replica/loaded-group.ts';

const LOG = '/data/commitlog';
const ALL = [1, 2, 3];

async function expectNothingLost(group: Group): Promise<void> {
  await group.run(15_000);
  expect(group.refused).toEqual([]);
  expect(group.voters()).toEqual(ALL);
  await group.rest();
  group.expectIdentical();
}

/** Replica 1 has a vote floor after a cut. With intact groups behind the damage, its recovery waits for a peer. */
function expectDamageFound(group: Group, how: 'cut' | 'block'): void {
  if (how === 'cut') expect(startedUnderFloor(group, 1)).toBe(true);
  else expect(group.servers.get(1)?.state).toBe('recovering');
}

describe('a log that has lost the membership under which its replica acknowledged', () => {
  test.each(['cut', 'block'] as const)('%s: a replica that was alone once does not lead alone again', async (how) => {
    const group = await grown(1);
    group.kill(1);
    await group.run(1000);
    for (const id of [2, 3]) group.kill(id);
    const first = groupsOf(group, 1).find(({ isMembership }) => isMembership) as FoundGroup;
    if (how === 'cut') group.disk(1).shorten(first.path, first.at);
    else group.disk(1).damage(first.path, first.at, (bytes) => bytes.fill(0), first.sizeBytes);
    loseOlderCopies(group.disk(1));
    for (let start = 0; start < 2; start++) {
      group.start(1, [1]);
      await group.run(10_000);
      expect(group.leader).toBeNull();
      expectDamageFound(group, how);
      group.kill(1);
    }
    group.start(1, [1]);
    for (const id of [2, 3]) group.start(id, [1, id]);
    await expectNothingLost(group);
  });

  test.each(['cut', 'block'] as const)('%s: it was killed as soon as the second voter counted', async (how) => {
    const group = new Group(10);
    group.start(1, [1], { metaDelayMs: 100 });
    await group.run(3000);
    group.start(2, [1, 2]);
    await group.run(1000);
    const replica = group.leader?.replica as Replica;
    const added = replica.addReplica({ replicaId: 2, host: 'r2', port: 7460 });
    // The replica is killed before it can respond.
    added.catch(() => undefined);
    for (let step = 0; step < 50_000; step++) {
      if (replica.membership().voters.length === 2 && replica.commitIndex() >= replica.membershipIndex) break;
      await group.pass(0.1);
    }
    expect(replica.membership().voters).toEqual([1, 2]);
    for (const id of [1, 2]) group.kill(id);
    const first = groupsOf(group, 1).find(({ isMembership }) => isMembership) as FoundGroup;
    if (how === 'cut') group.disk(1).shorten(first.path, first.at);
    else group.disk(1).damage(first.path, first.at, (bytes) => bytes.fill(0), first.sizeBytes);
    loseOlderCopies(group.disk(1));
    group.start(1, [1]);
    await group.run(10_000);
    expect(group.refused).toEqual([]);
    expect(group.leader).toBeNull();
    expectDamageFound(group, how);
    group.start(2, [1, 2]);
    await group.run(10_000);
    expect(group.voters()).toEqual([1, 2]);
    await group.rest();
    group.expectIdentical();
  });

  test('the others lead: it follows them', async () => {
    const group = await grown(2);
    group.kill(1);
    await group.run(1000);
    const first = groupsOf(group, 1).find(({ isMembership }) => isMembership) as FoundGroup;
    group.disk(1).shorten(first.path, first.at);
    loseOlderCopies(group.disk(1));
    group.start(1, [1]);
    await expectNothingLost(group);
    expect(startedUnderFloor(group, 1)).toBe(true);
  });
});

/** Kinds of damage to the end of the newest segment that is not empty. `last`: number of damaged groups. */
const DAMAGES: Readonly<Record<string, (group: Group, id: number, last: number) => void>> = {
  'cut between two groups': (group, id, last) => {
    const from = groupsOf(group, id).at(-last) as FoundGroup;
    group.disk(id).shorten(from.path, from.at);
  },
  'cut within a group': (group, id, last) => {
    const from = groupsOf(group, id).at(-last) as FoundGroup;
    group.disk(id).shorten(from.path, from.at + 700);
  },
  zeroed: (group, id, last) => {
    const from = groupsOf(group, id).at(-last) as FoundGroup;
    group
      .disk(id)
      .damage(from.path, from.at, (bytes) => bytes.fill(0), group.disk(id).visibleSize(from.path) - from.at);
  },
  'one block zeroed': (group, id, last) => {
    const from = groupsOf(group, id).at(-last) as FoundGroup;
    group.disk(id).damage(from.path, from.at, (bytes) => bytes.fill(0), BLOCK_BYTES);
  },
};

/** Also damages the ring, which would restore the end. */
function loseEnd(how: string, group: Group, id: number, last: number): void {
  (DAMAGES[how] as (typeof DAMAGES)[string])(group, id, last);
  loseOlderCopies(group.disk(id));
}

/** Replica 3 was down while the others acknowledged writes. Now all are. */
async function stoppedWithOneBehind(): Promise<Group> {
  const group = new Group(3);
  for (const id of ALL) group.start(id, ALL);
  await group.run(3000);
  group.kill(3);
  await group.run(3000);
  for (const id of [1, 2]) group.kill(id);
  return group;
}

const reported = (group: Group, id: number): string[] =>
  (group.events.get(id) ?? []).filter((name) => name.startsWith('log end'));

describe('a log that has lost its end', () => {
  test.each(Object.keys(DAMAGES).flatMap((how) => [1, 40].map((last) => [how, last] as const)))(
    '%s, %i groups: with one that was down it does not decide what was acknowledged',
    async (how, last) => {
      const group = await stoppedWithOneBehind();
      loseEnd(how, group, 2, last);
      const before = group.acknowledged;
      for (const id of [2, 3]) group.start(id, ALL);
      await group.run(8000);
      // The deferred writes are lost as well, so the copy of the newest one does not continue the log.
      expect(startedUnderFloor(group, 2) || group.servers.get(2)?.state === 'recovering').toBe(true);
      expect(group.acknowledged).toBe(before);
      group.start(1, ALL);
      await expectNothingLost(group);
      expect(group.disk(2).paths('/data/set-aside')).toEqual([]);
    },
  );

  test.each([
    ['a cut log is restored from the ring, and leads the one that was down', true],
    ['a cut ring does not decide with the one that was down', false],
  ])('%s', async (_name, hasRing) => {
    const group = await stoppedWithOneBehind();
    if (hasRing) (DAMAGES['cut within a group'] as (typeof DAMAGES)[string])(group, 2, 40);
    else group.disk(2).shorten(RING, 0);
    for (const id of [2, 3]) group.start(id, ALL);
    await group.run(8000);
    expect(group.leader?.replica?.id).toBe(hasRing ? 2 : undefined);
    expect(group.servers.get(2)?.replica?.voteFloor).toSatisfy((floor: number) => floor > 0 !== hasRing);
    group.start(1, ALL);
    await expectNothingLost(group);
    expect(group.disk(2).paths('/data/set-aside')).toEqual([]);
  });

  test('all others are well: it goes on with them, with what it has', async () => {
    const group = new Group(4);
    for (const id of ALL) group.start(id, ALL);
    await group.run(3000);
    group.kill(3);
    loseEnd('cut within a group', group, 3, 60);
    group.start(3, ALL);
    await expectNothingLost(group);
    expect(group.disk(3).paths('/data/set-aside')).toEqual([]);
    expect(ALL.map((id) => reported(group, id))).toEqual([[], [], ['log end lost', 'log end restored']]);
    expect(group.servers.get(3)?.repair?.counts).toMatchObject({ damages: 1, repairs: 1 });
  });

  test('entries that no other replica has are not reported as restored', async () => {
    const group = new Group(4);
    for (const id of ALL) group.start(id, ALL);
    await group.run(3000);
    const leader = group.leader?.replica?.id as number;
    for (const id of ALL) if (id !== leader) group.kill(id);
    await group.run(200);
    group.kill(leader);
    loseEnd('cut between two groups', group, leader, 2);
    for (const id of ALL) group.start(id, ALL);
    await expectNothingLost(group);
    expect(reported(group, leader)).toEqual(['log end lost', 'log end not restored']);
    expect(group.servers.get(leader)?.repair?.counts).toMatchObject({ damages: 1, repairs: 0 });
  });

  test('the whole log is gone from two of three: the third one leads them', async () => {
    const group = new Group(9, { snapshotIntervalBytes: 256 * 1024 });
    for (const id of ALL) group.start(id, ALL);
    await group.run(6000);
    for (const id of ALL) group.kill(id);
    for (const path of group.disk(1).paths(LOG)) group.disk(1).shorten(path, 0);
    await group.decide(2, (disk) => disk.remove(LOG));
    for (const id of ALL) group.start(id, ALL);
    await expectNothingLost(group);
    for (const id of [1, 2]) expect(group.disk(id).paths('/data/set-aside')).toEqual([]);
    expect(ALL.map((id) => startedUnderFloor(group, id))).toEqual([true, true, false]);
  });

  test('the newest saved state is of what is missing: it begins with an older one, and needs one other only', async () => {
    const group = new Group(8, { snapshotIntervalBytes: 256 * 1024 });
    for (const id of ALL) group.start(id, ALL);
    await group.run(8000);
    for (const id of ALL) group.kill(id);
    expect(group.disk(3).paths('/data/snapshot').length).toBeGreaterThan(0);
    loseEnd('cut between two groups', group, 3, groupsOf(group, 3).length - 5);
    for (const id of [1, 3]) group.start(id, ALL);
    await group.run(5000);
    expect(group.leader?.replica?.id).toBe(1);
    expect(startedUnderFloor(group, 3)).toBe(true);
    group.start(2, ALL);
    await expectNothingLost(group);
    expect(group.disk(3).paths('/data/set-aside')).toEqual([]);
  });

  test('nobody else is in the group: it refuses, and an operator may go on', async () => {
    const group = new Group(5);
    group.start(1, [1]);
    await group.run(3000);
    group.kill(1);
    loseEnd('cut between two groups', group, 1, 5);
    for (let start = 0; start < 2; start++) {
      group.start(1, [1]);
      await group.run(2000);
      expect(group.leader).toBeNull();
      expect(group.refused[start]).toMatch(/were stored: the end of its newest file was cut off .* raft recover/);
      group.kill(1);
    }
    await group.decide(1, (disk) => writeRecoverNote(disk, '/data', { reason: 'test' }));
    group.start(1, [1]);
    await group.run(5000);
    expect(group.leader).not.toBeNull();
  });

  test.each(['kill', 'power'] as const)(
    '%s of all at once, again and again, one stays away: the others start by themselves',
    async (death) => {
      const group = new Group(death === 'kill' ? 6 : 7);
      for (const id of ALL) group.start(id, ALL);
      await group.run(3000);
      let deferred = 0;
      for (let round = 0; round < 6; round++) {
        await group.run(round * 20);
        for (const id of ALL) group.kill(id, death);
        for (const id of ALL) deferred += onlyInRing(group.disk(id));
        const away = (round % 3) + 1;
        for (const id of ALL) if (id !== away) group.start(id, ALL);
        await group.run(4000);
        expect(group.leader, `round ${round}`).not.toBeNull();
        group.start(away, ALL);
        await group.run(1500);
      }
      expect(deferred).toBeGreaterThan(0);
      await expectNothingLost(group);
    },
  );
});
