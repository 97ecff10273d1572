/** Work of the state machine, which every replica does. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { getHeapStatistics } from 'node:v8';
import { NEWEST_FEATURE_LEVEL } from '../../src/broker/admin/settings/state/feature-level.ts';
import { Broker } from '../../src/broker/broker.ts';
import { DEFAULT_BROKER_LIMITS, StateLimits } from '../../src/broker/limits.ts';
import { type AdminHooks, NO_METRICS } from '../../src/broker/ports.ts';
import type { BrokerStateMachine } from '../../src/broker/state/state-machine.ts';
import type { Disk, DiskFile } from '../../src/io/disk.ts';
import { NodeRandom } from '../../src/io/node/random.ts';
import { NodeScheduler } from '../../src/io/node/scheduler.ts';
import { ConsumeQueues } from '../../src/log/indexes/consume-queues.ts';
import { GossipRouting } from '../../src/routing/gossip-routing.ts';
import { create } from '../../test/tools/support/commands.ts';
import { countingScheduler } from '../../test/tools/support/counting-scheduler.ts';
import { FakeClock } from '../../test/tools/support/fake-clock.ts';
import { FakeReplica } from '../../test/tools/support/fake-replica.ts';
import { MemoryIds } from '../../test/tools/support/fake-stores.ts';
import type { Case } from './sizes.ts';
import {
  apply,
  entryOf,
  fillMembers,
  fillOffsets,
  fillPops,
  fillProducers,
  fillRelocated,
  fillRetained,
  fillSegments,
  fillSentBack,
  fillTransactions,
  largeState,
  NOW_MS,
  prepare,
  queuesOf,
  SEGMENT_BYTES,
  stateWith,
  times,
} from './states.ts';

const { maxExtendedRetentions, maxHalfMessages, maxTopicsPerMember, producerExpiryMs } = StateLimits;
const TRIMMED_SEGMENTS = 30;
/** The young generation is smaller, so only a full collection frees this much. */
const FULL_GC_BYTES = 16 * 2 ** 20;

/** Real indexes on a disk that stores nothing. A write, a sync and a removal end in the next turn. */
export function emptyQueues(): Promise<ConsumeQueues> {
  const now = (): Promise<void> => Promise.resolve();
  const file = { write: () => nextTurn(), sync: () => nextTurn(), close: now } as Partial<DiskFile> as DiskFile;
  const disk: Partial<Disk> = {
    open: async () => file,
    list: async () => [],
    mkdir: now,
    syncDirectory: now,
    remove: () => nextTurn(),
  };
  return ConsumeQueues.open({
    disk: disk as Disk,
    directory: '/queues',
    scheduler: new NodeScheduler(),
    onDamage: () => undefined,
  });
}

/**
 * A follower's broker, which listens to the state. Its routes encode and merge records as those of a replica do, but
 * have no socket.
 */
function followerOf(state: BrokerStateMachine): Broker {
  const clock = new FakeClock();
  const place = { endpoint: 'ws://a:1', admin: 'http://a:3', address: { host: 'a', port: 2 }, machine: 'a' };
  const status = {
    perm: 6,
    role: 'none',
    term: 0,
    featureLevel: NEWEST_FEATURE_LEVEL,
    belowReserve: false,
    lagging: false,
  } as const;
  const own = { brokerName: 'a', replicaId: 1, incarnation: '1', priority: 0, ...place, ...status };
  const cluster = { clusterId: 'bench', secret: '', generation: 1, contacts: () => [], replicas: [] };
  const routes = new GossipRouting({ clock, random: new NodeRandom(), own, ...cluster });
  const ports = {
    clock,
    scheduler: countingScheduler(clock),
    replica: new FakeReplica({ machine: state, memoryBytes: 0 }),
    ids: new MemoryIds(),
    routes,
  };
  const unused = { hooks: {} as AdminHooks, metrics: NO_METRICS };
  return new Broker({ clusterId: 'bench', brokerName: 'a', state, limits: DEFAULT_BROKER_LIMITS, ...ports, ...unused });
}

const snapshot: Case = (size) => {
  const state = largeState(size);
  return (watch) => {
    const steps = state.snapshotInSteps();
    prepare(state, entryOf(state, { type: 'offsetCommit', commits: [] }), watch);
    do watch.end();
    while (steps.next().done !== true);
  };
};

const restore: Case = async (size) => {
  const bytes = largeState(size).snapshot();
  const state = stateWith(0, 0, await emptyQueues());
  followerOf(state);
  return () => state.restore(bytes);
};

/** Makes garbage until a full collection has run. It lives for 32 steps, so that it reaches the old generation. */
const collection: Case = (size) => {
  const alive: unknown[] = [largeState(size)];
  return (watch) => {
    let peakBytes = 0;
    for (let step = 0, usedBytes = 0; usedBytes > peakBytes - FULL_GC_BYTES; step++) {
      alive[1 + (step % 32)] = times(100, () => new Array(256));
      watch.end();
      usedBytes = getHeapStatistics().used_heap_size;
      peakBytes = Math.max(peakBytes, usedBytes);
    }
  };
};

const segmentStart: Case = ({ topics, queues }) => {
  const state = stateWith(topics, queues / topics);
  for (const queue of queuesOf(state)) queue.nextOffset++;
  return () => state.onSegmentStart(SEGMENT_BYTES);
};

/** The retained batches exceed their quotas. */
const trim: Case = async (size) => {
  const state = stateWith(maxExtendedRetentions, size.queues / maxExtendedRetentions, await emptyQueues());
  fillRetained(state, size, size.of(10_000));
  fillRelocated(state, size);
  fillSegments(state, TRIMMED_SEGMENTS);
  const position = TRIMMED_SEGMENTS * SEGMENT_BYTES;
  return (watch) => {
    apply(state, { type: 'cutCarried', position, expired: position, asOf: state.appliedIndex }, watch);
    if (state.startPosition() !== position) throw new Error('the trim was refused');
  };
};

const topicDeletion: Case = async (size) => {
  const state = stateWith(1, size.queuesPerTopic, await emptyQueues());
  for (const queue of queuesOf(state)) queue.openIndex().append(0, 4_096, NOW_MS, 100, 1, 0);
  fillProducers(state, size);
  fillOffsets(state, size, size.groups);
  fillPops(state, size);
  fillSentBack(state);
  fillTransactions(state, NOW_MS, size.of(maxHalfMessages));
  return (watch) => apply(state, { type: 'topicDelete', name: 't0' }, watch);
};

/** Each group gets one more queue. */
const topicChange: Case = ({ groups }) => {
  const state = stateWith(1, 8);
  const member = { member: 'only', address: '', topics: ['t0'], sessionTimeoutMs: 10_000 };
  for (let i = 0; i < groups; i++)
    state.groups.join({ type: 'groupJoin', group: `group-${i}`, strategy: 'sticky', ...member }, 1);
  return (watch) => apply(state, { type: 'topicUpdate', name: 't0', queues: 9, perm: -1, replication: -1 }, watch);
};

const producerExpiry: Case = (size) => {
  const state = stateWith(size.topics, size.queues / size.topics);
  fillProducers(state, size);
  return () => state.producers.expire(NOW_MS + 2 * producerExpiryMs);
};

const rebalance: Case = ({ queues }) => {
  const state = stateWith(maxTopicsPerMember, queues / maxTopicsPerMember);
  const joinOf = fillMembers(state);
  apply(state, joinOf('member-0'));
  return (watch) => apply(state, joinOf('newcomer'), watch);
};

const topicCreation: Case = async ({ queuesPerTopic }) => {
  const state = stateWith(0, 0, await emptyQueues());
  return (watch) => apply(state, create('large', queuesPerTopic), watch);
};

export const STATE_CASES: Record<string, Case> = {
  'snapshot of a large state': snapshot,
  'restore of a large state': restore,
  'full garbage collection with a large state': collection,
  'segment start after every queue has grown': segmentStart,
  'trim of 30 segments, with relocated and retained batches': trim,
  'topic creation': topicCreation,
  'topic change with all groups subscribed': topicChange,
  'topic deletion with producers, offsets, pops, retries and transactions': topicDeletion,
  'expiry of all producers': producerExpiry,
  'rebalance of 1,000 members over all queues': rebalance,
};
