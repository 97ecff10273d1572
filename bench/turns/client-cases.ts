/** Work of a leader for its clients. The connections are fakes, so the figures lack the writes to sockets. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { NEWEST_FEATURE_LEVEL } from '../../src/broker/admin/settings/state/feature-level.ts';
import { DEFAULT_BROKER_LIMITS, StateLimits } from '../../src/broker/limits.ts';
import type { RequestHandler } from '../../src/broker/requests/session.ts';
import { encodeCommand } from '../../src/broker/state/commands.ts';
import { SETTINGS } from '../../src/config.ts';
import { NativeGateway } from '../../src/gateway/native.ts';
import { encodeRequest } from '../../src/protocol/frame.ts';
import { Op, type RequestOp, type Requests } from '../../src/protocol/operations.ts';
import { EntryType } from '../../src/replica/types.ts';
import { SecuredBroker } from '../../test/tools/support/broker/secured.ts';
import { create } from '../../test/tools/support/commands.ts';
import { BrokerHarness, makeBatch } from '../../test/tools/support/fake-broker.ts';
import { FakeNet } from '../../test/tools/support/gateway/fake-world.ts';
import type { Case, Work } from './sizes.ts';
import { apply, fillMembers, fillTransactions, queuesOf, scattered, times } from './states.ts';

const { maxHalfMessages, maxTopicsPerMember } = StateLimits;
const { maxWaiters } = DEFAULT_BROKER_LIMITS;
/** A real replica ends a run of entries by the clock. The fake one has no clock. */
const ENTRIES_PER_RUN = 64;
const SESSION_TIMEOUT_MS = 10_000;
const HELLO = encodeRequest(Op.hello, 1, 0, {
  minVersion: 1,
  maxVersion: 1,
  clientId: 'c',
  namespace: '',
  zone: '',
  agent: '',
});
const WANTED = { topic: 't0', maxBytes: 1_024, maxMessages: 1, waitMs: 15_000, tagHashes: [] };
const POP = {
  ...WANTED,
  group: 'g',
  queueId: -1,
  invisibleMs: 30_000,
  from: 'first',
  ordered: false,
  maxAttempts: 16,
} as const;

export function leaderOf(topics: number, queues: number): BrokerHarness {
  const leader = BrokerHarness.ready(Object.fromEntries(times(topics, (i) => [`t${i}`, queues])));
  leader.replica.propose(
    EntryType.command,
    0,
    0,
    0,
    encodeCommand({ type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL }),
  );
  leader.replica.settle();
  return leader;
}

/** Measures an event and the time that follows. Each timer, deferred call and run of entries is a step. */
function following({ clock, replica }: BrokerHarness, event: () => unknown, forMs = 0): Work {
  clock.runDeferred();
  return (watch) => {
    const endTurn = (): void => {
      watch.end();
      while (!replica.allApplied()) {
        replica.commit(Math.min(replica.appliedIndex() + ENTRIES_PER_RUN, replica.positions.length));
        watch.end();
      }
    };
    clock.afterTurn = endTurn;
    event();
    endTurn();
    clock.advance(forMs);
  };
}

/**
 * A client sends requests through the gateway in one turn, and the leader answers them. Other cases measure their
 * entries.
 */
async function answering<O extends RequestOp>(leader: BrokerHarness, op: O, bodies: Requests[O][]): Promise<Work> {
  const { clock, machine, replica } = leader;
  const net = new FakeNet();
  const gateway = await NativeGateway.listen({
    clock,
    scheduler: leader.scheduler,
    net,
    handler: leader.broker,
    host: '',
    port: 0,
  });
  const connection = net.connect();
  connection.receive(HELLO);
  clock.runDeferred();
  const deferred: (() => void)[] = [];
  connection.send = (_, onFlushed) => void (onFlushed && deferred.push(onFlushed));
  clock.defer = (resume) => void deferred.push(resume);
  const frames = bodies.map((body, i) => encodeRequest(op, 2 + i, 0, body));
  const applied = machine.applied.bind(machine);
  return async (watch) => {
    machine.applied = () => {
      watch.begin();
      applied();
      watch.end();
    };
    for (const frame of frames) connection.receive(frame);
    watch.end();
    do {
      replica.settle();
      await nextTurn();
      watch.end();
      for (const resume of deferred.splice(0)) {
        resume();
        watch.end();
      }
    } while (deferred.length > 0 || gateway.counts().pendingRequests > 0);
  };
}

/** The member has start offsets to commit in all queues. */
const assignment: Case = ({ queues }) => {
  const leader = leaderOf(maxTopicsPerMember, queues / maxTopicsPerMember);
  const member = {
    group: 'g',
    member: 'first',
    topics: [...leader.machine.topics.names()],
    sessionTimeoutMs: SESSION_TIMEOUT_MS,
  };
  return answering(leader, Op.groupJoin, [{ ...member, strategy: 'averagely', begin: { from: 'last', timeMs: 0 } }]);
};

/** At the limits, these are more large answers than the gateway has room for. */
const descriptions: Case = ({ queues }) => {
  const leader = leaderOf(maxTopicsPerMember, queues / maxTopicsPerMember);
  const { machine, replica } = leader;
  replica.propose(EntryType.command, 0, 0, 0, encodeCommand(fillMembers(machine)('member-0')));
  replica.settle();
  for (const { topic, queueId } of queuesOf(machine)) machine.groups.setOffset('large', topic.id, queueId, 0);
  return answering(
    leader,
    Op.groupDescribe,
    times(12, () => ({ group: 'large' })),
  );
};

/**
 * As a new leader finds them: each queue has three invisible deliveries, and no pop has searched it since an
 * acknowledgement.
 */
const popSearches: Case = ({ queuesPerTopic }) => {
  const leader = leaderOf(1, queuesPerTopic);
  const { machine, replica } = leader;
  for (const queue of queuesOf(machine)) queue.nextOffset = 4;
  const queueIds = scattered(queuesPerTopic);
  const untilMs = replica.logTimeMs() + 60_000;
  machine.pop.unpack(
    queueIds.map((id) => ['g', 1, id, 4, times(4, (i) => [2 ** 30 + 4 * id + i, i, 1, untilMs - i, 0, [0]])]),
  );
  const receipts = queueIds.map((id) => ['g', 1, id, 2 ** 30 + 4 * id, 0] as const);
  machine.pop.handle({ type: 'popAck', receipts }, replica.entry(1), { references: [], referencePosition: () => 0 });
  const session = leader.session();
  return following(leader, () => times(20, () => leader.request(session, Op.pop, POP)));
};

const wakeUp: Case = ({ groups }) => {
  const leader = leaderOf(1, 1);
  const sessions = times(groups / 1_000, () => leader.session());
  for (const [at, session] of sessions.entries())
    times(1_000, (i) => leader.request(session, Op.pop, { ...POP, group: `g-${at}-${i}` }));
  return following(leader, () => leader.send(leader.session(), 't0', 0, makeBatch()));
};

/** Each group has a member that sends no heartbeats. */
const election: Case = (size) => {
  const leader = leaderOf(1, 1);
  const { machine, replica } = leader;
  replica.follow(2);
  const member = { member: 'only', address: '', topics: ['t0'], sessionTimeoutMs: SESSION_TIMEOUT_MS };
  for (let i = 0; i < size.groups; i++)
    machine.groups.join({ type: 'groupJoin', group: `group-${i}`, strategy: 'sticky', ...member }, 1);
  fillTransactions(machine, replica.logTimeMs() + 3_600_000, size.of(maxHalfMessages));
  return following(leader, () => replica.leadReady(), SESSION_TIMEOUT_MS + 1);
};

/** All sessions are of one user with 100 permissions, and have parked pulls. */
const revocation: Case = async (size) => {
  const sessions = size.of(SETTINGS.maxConnections.default);
  const pullsEach = size.of(maxWaiters) / sessions;
  const others = times(99, (i) => `Sub Topic:other-${i}`);
  const secured = new SecuredBroker();
  const { broker, clock, machine } = secured.harness;
  secured.put('app', [...others, 'Sub Topic:t0']);
  apply(machine, create('t0', pullsEach));
  const identity = { user: 'app', storedKey: null, tls: { holds: () => true } };
  const handler: RequestHandler = {
    greeting: broker.greeting,
    opened: (session, hello) => broker.opened(Object.assign(session, { identity }), hello),
    request: (session, request) => broker.request(session, request),
    drained: (session) => broker.drained(session),
    closed: (session) => broker.closed(session),
  };
  const net = new FakeNet();
  // All fake connections have one address, which gets only a share of the limit.
  await NativeGateway.listen({
    clock,
    scheduler: secured.harness.scheduler,
    net,
    handler,
    host: '',
    port: 0,
    limits: { maxConnections: 2 * sessions },
  });
  const pull = { ...WANTED, offset: 0, group: '', member: '', epoch: 0 };
  for (let i = 0; i < sessions; i++) {
    const connection = net.connect();
    connection.send = (_, onFlushed) => onFlushed?.();
    connection.receive(HELLO);
    for (let queueId = 0; queueId < pullsEach; queueId++)
      connection.receive(encodeRequest(Op.pull, 2 + queueId, 0, { ...pull, queueId }));
    clock.runDeferred();
  }
  if (broker.gauges.waiters !== sessions * pullsEach) throw new Error(`only ${broker.gauges.waiters} pulls are parked`);
  return (watch) => {
    clock.afterTurn = () => watch.end();
    secured.put('app', others);
    watch.end();
    clock.runDeferred();
    if (broker.gauges.waiters > 0) throw new Error('pulls have stayed');
  };
};

export const CLIENT_CASES: Record<string, Case> = {
  'assignment of all queues to one member': assignment,
  '12 descriptions of a group with 1,000 members and all queues': descriptions,
  '20 pops search the largest topic': popSearches,
  'a message wakes a pop of each group': wakeUp,
  'election with open transactions, then a member of each group expires': election,
  'all sessions lose the permission for their parked pulls': revocation,
};
