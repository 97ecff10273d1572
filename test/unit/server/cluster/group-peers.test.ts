import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import { type BrokerConfig, resolveConfig } from '../../../../src/config.ts';
import type { Io } from '../../../../src/io/io.ts';
import { type GroupMembership, NOBODY } from '../../../../src/replica/membership/membership.ts';
import { GroupPeers } from '../../../../src/server/cluster/group-peers.ts';
import { seededRandom } from '../../../tools/support/log/support.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { StreamNet } from '../../replica/stream-net.ts';

const PORT = 7460;
const IDS = [1, 2];
const member = (replicaId: number) => ({
  replicaId,
  incarnation: `i${replicaId}`,
  host: 'memory',
  port: PORT + 10 * replicaId,
});

/** @param memberships the newest one in each replica's log */
function pairWith(memberships: ReadonlyMap<number, GroupMembership>) {
  const clock = new ManualClock();
  const net = new StreamNet(clock);
  const heard: string[] = [];
  const side = (replicaId: number): GroupPeers => {
    const flags = {
      replicaId,
      host: 'memory',
      port: member(replicaId).port,
      replicas: IDS.map(member),
      dataDir: '/data',
    };
    const config: BrokerConfig = resolveConfig({ flags });
    const peers = new GroupPeers(config, { clock, net, random: seededRandom(replicaId) } as unknown as Io, {
      meta: () => ({ incarnation: `i${replicaId}`, formedWith: { 1: 'i1', 2: 'i2' } }) as never,
      membership: () => memberships.get(replicaId) as GroupMembership,
      recoveredMembership: () => null,
      isNoteNewer: () => false,
      isForced: () => false,
      leader: () => ({ isKnown: false, wasKnown: false }),
      conflict: () => undefined,
      featureLevels: () => ({ featureLevel: 1, newestFeatureLevel: NEWEST_FEATURE_LEVEL }),
      health: () => ({ belowReserve: false, priority: 0 }),
      formed: () => undefined,
      levelAnnounced: () => undefined,
      lost: () => undefined,
      event: () => undefined,
      failed: (error) => {
        throw error;
      },
    });
    peers.links.handlers = {
      onMessage: (message) => heard.push(`${replicaId} hears ${message.from}`),
      onAppend: () => true,
      onClock: () => undefined,
      onLost: () => undefined,
    };
    return peers;
  };
  return { clock, heard, side };
}

test('who comes to the epoch of raft recover in its log is heard by those who are in it, over new links', async () => {
  // Replica 1 is a learner. Its log does not name replica 2 yet, which joined later and is about to lead.
  const ofLearner: GroupMembership = { ...NOBODY, voters: [3], learners: [1], members: [1, 3].map(member), epoch: 1 };
  const ofLeader: GroupMembership = {
    ...NOBODY,
    voters: [2, 3],
    learners: [1],
    members: [1, 2, 3].map(member),
    epoch: 1,
  };
  // Replica 2's membership at the start of its log: it has not received the entry of `raft recover` yet.
  const former: GroupMembership = { ...NOBODY, voters: [3], members: [member(3)] };
  const memberships = new Map([
    [1, ofLearner],
    [2, former],
  ]);
  const { clock, heard, side } = pairWith(memberships);
  const [learner, leader] = [side(1), side(2)];
  await learner.links.start();
  await leader.links.start();
  await clock.run(1_000);
  memberships.set(2, ofLeader);
  leader.membershipChanged();
  await clock.run(1_000);
  leader.links.send({ type: 'heartbeatRequest', from: 2, to: 1, term: 3, commitIndex: 7, readContext: 0 });
  await clock.run(100);
  expect(heard).toEqual(['1 hears 2']);
});

test('a replica that was added again is heard by a member that does not know it, although its own log does not name it yet', async () => {
  const without: GroupMembership = { ...NOBODY, voters: [1, 3], members: [1, 3].map(member) };
  const { clock, heard, side } = pairWith(new Map(IDS.map((id) => [id, without])));
  const [other, added] = [side(1), side(2)];
  for (const peers of [other, added]) {
    peers.membershipChanged();
    await peers.links.start();
  }
  await clock.run(1_000);
  added.links.send({ type: 'heartbeatRequest', from: 2, to: 1, term: 3, commitIndex: 7, readContext: 0 });
  await clock.run(100);
  expect(heard).toEqual(['1 hears 2']);
});
