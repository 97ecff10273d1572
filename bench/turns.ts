/**
 * Measures long turns of the event loop. Builds states as large as the limits allow, in one process and without a disk, and prints for each
 * kind of work the processor time of its longest piece that cannot be interrupted. That includes collections of garbage in the piece.
 * The figure is the median of several runs. The kernel may count a thread's time in steps of up to 4 ms.
 *
 * The flags are those of a replica. Without them, collections of the young generation take much longer.
 *
 * `without_full_gc_ms` leaves out the pieces in which a full collection paused the thread. To see what the work itself costs, make these
 * pauses rare and leave the collector no steps between them: --initial-old-space-size=3000 --no-incremental-marking.
 *
 *   node --initial-old-space-size=128 --max-semi-space-size=1 bench/turns.ts [--only REGEXP] [--runs 3]
 */
import { constants, PerformanceObserver } from 'node:perf_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { STICKY } from '../src/broker/assignment/types.ts';
import { Broker } from '../src/broker/broker.ts';
import { type Command, encodeCommand } from '../src/broker/commands.ts';
import { NEWEST_FEATURE_LEVEL } from '../src/broker/feature-level.ts';
import type { GroupState, MemberState } from '../src/broker/groups.ts';
import { DEFAULT_BROKER_LIMITS, StateLimits } from '../src/broker/limits.ts';
import { OffsetTable } from '../src/broker/offset-table.ts';
import { type AdminHooks, NO_METRICS } from '../src/broker/ports.ts';
import { BrokerStateMachine } from '../src/broker/state-machine.ts';
import { type QueueState, queueKey, recordOf } from '../src/broker/topics.ts';
import { resolveConfig } from '../src/config.ts';
import { NativeGateway } from '../src/gateway/native.ts';
import type { Clock } from '../src/io/clock.ts';
import { NodeClock } from '../src/io/node/clock.ts';
import { nodeIo } from '../src/io/node/io.ts';
import { NodeRandom } from '../src/io/node/random.ts';
import { ConsumeQueues } from '../src/log/consume-queues.ts';
import type { AllocateStrategy } from '../src/protocol/allocate-strategies.ts';
import { encodePush, encodeRequest } from '../src/protocol/frame.ts';
import { MAX_TOPIC_CHARACTERS } from '../src/protocol/names.ts';
import type { GroupBegin, GroupJoinRequest } from '../src/protocol/operations/groups.ts';
import { Op, type RequestOp, type Requests } from '../src/protocol/operations.ts';
import { type AppliedEntry, EntryType } from '../src/replica/types.ts';
import { ByteReader } from '../src/routing/byte-cursor.ts';
import { DatagramType } from '../src/routing/datagram.ts';
import { GossipRouting } from '../src/routing/gossip-routing.ts';
import type { Destination } from '../src/routing/records.ts';
import { UserExchange, type UserExchangePorts } from '../src/routing/user-exchange.ts';
import { consumerLags } from '../src/server/consumer-lag.ts';
import { ServerMetrics } from '../src/server/server-metrics.ts';
import { FakeNet } from '../test/gateway/fake-world.ts';
import { BrokerHarness } from '../test/support/fake-broker.ts';
import { FakeClock } from '../test/support/fake-clock.ts';
import { FakeReplica } from '../test/support/fake-replica.ts';
import { MemoryIds, MemoryQueues } from '../test/support/fake-stores.ts';
import { reconcilerOf } from '../test/support/heard-topics.ts';
import { MemoryDisk } from '../test/support/memory-disk.ts';
import { median } from './medians.ts';

const { values } = parseArgs({ options: { only: { type: 'string', default: '' }, runs: { type: 'string', default: '3' } } });
const runs = Number(values.runs);
if (!Number.isInteger(runs) || runs < 1) throw new Error(`--runs: ${values.runs} is not a whole number above 0`);

const { maxQueuesPerTopic, maxMembersPerGroup, maxOffsets, maxProducerStates } = StateLimits;
const NOW_MS = 1_800_000_000_000;

/** Splits the processor time of this thread into pieces. */
class Stopwatch {
  readonly piecesMs: number[] = [];
  /** Begin and end of each piece, by performance.now(). */
  readonly spans: [number, number][] = [];
  /** Number of first pieces for which the next entry waits. */
  waitedFor = 0;
  #since = process.threadCpuUsage();
  #sinceAt = performance.now();

  begin(): void {
    this.#since = process.threadCpuUsage();
    this.#sinceAt = performance.now();
  }

  end(): void {
    const { user, system } = process.threadCpuUsage(this.#since);
    this.piecesMs.push((user + system) / 1000);
    this.spans.push([this.#sinceAt, performance.now()]);
    this.begin();
  }
}

/** The work to measure. It calls `watch.end()` wherever it gives the event loop a turn. */
type Work = (watch: Stopwatch, run: number) => unknown;

const sum = (numbers: number[]): number => numbers.reduce((total, number) => total + number, 0);
const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));

/** Applies the command as a replica does: first the pieces of its preparation. */
function apply(state: BrokerStateMachine, command: Command, watch?: Stopwatch): void {
  const entry = entryOf(state, command);
  prepare(state, entry, watch);
  state.apply(entry);
}

function entryOf(state: BrokerStateMachine, command: Command): AppliedEntry {
  const index = state.appliedIndex + 1;
  return {
    index,
    term: 1,
    type: EntryType.command,
    position: 4096 * index,
    logTimeMs: NOW_MS,
    topicId: 0,
    queueId: 0,
    body: encodeCommand(command),
  };
}

function prepare(state: BrokerStateMachine, entry: AppliedEntry, watch?: Stopwatch): void {
  for (let pieces = state.prepare(entry); pieces !== null; pieces = state.prepare(entry)) {
    do watch?.end();
    while (pieces.next().done !== true);
  }
  if (watch !== undefined) watch.waitedFor = watch.piecesMs.length + 1;
}

const create = (name: string, queues: number): Command => ({
  type: 'topicCreate',
  name,
  queues,
  perm: 6,
  messageType: 'normal',
  replication: 2,
});

/** A state with the topics t0, t1 …, whose ids begin at 1. */
function stateWith(topics: number, queues: number): BrokerStateMachine {
  const state = new BrokerStateMachine({ brokerName: 'a', queues: new MemoryQueues(), ids: new MemoryIds() });
  apply(state, { type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL });
  for (let i = 0; i < topics; i++) apply(state, create(`t${i}`, queues));
  return state;
}

const queuesOf = (state: BrokerStateMachine): QueueState[] => state.topics.all().flatMap(({ queues }) => queues);

function withProducers(state: BrokerStateMachine): BrokerStateMachine {
  const queues = queuesOf(state);
  for (let batch = 0; batch < StateLimits.keptBatchResults; batch++) {
    for (let id = 0; id < maxProducerStates; id++) {
      state.producers.accept(queues[id % queues.length] as QueueState, 2 ** 40 + id, 0, batch, 1, batch, NOW_MS);
    }
  }
  return state;
}

/** Offsets are committed in no particular order, as consumers do. */
function withOffsets(state: BrokerStateMachine, groups: number, each: number): BrokerStateMachine {
  const queues = queuesOf(state);
  for (const queue of queues) queue.nextOffset = 2_000_000;
  for (let group = 0; group < groups; group++) {
    for (let i = 0; i < each; i++) {
      const { topic, queueId } = queues[((group + i) * 7_919) % queues.length] as QueueState;
      state.groups.setOffset(`group-${(group * 7_919) % groups}`, topic.id, queueId, 1_000_000 + i);
    }
  }
  return state;
}

/** Adds the group `large` with all members but one, and no queues yet. @returns the command for the join of any member */
function addMembers(state: BrokerStateMachine, strategy: AllocateStrategy): (member: string) => Command {
  const topics = [...state.topics.names()].sort();
  const wishes = { address: '10.0.0.1:5000', topics, sessionTimeoutMs: 10_000, zone: '', queues: [], retries: true, filterHash: 0 };
  const members = times(maxMembersPerGroup - 1, (i): MemberState => ({ name: `member-${i}`, joinIndex: 1, ...wishes }));
  const plan = { ...STICKY, strategy };
  const empty: Pick<GroupState, 'owned' | 'offsets' | 'preset'> = { owned: new Map(), offsets: new OffsetTable(), preset: new Set() };
  state.groups.restore({ name: 'large', epoch: 1, plan, members: new Map(members.map((one) => [one.name, one])), usedMs: 0, ...empty });
  return (member) => ({ type: 'groupJoinBy', group: 'large', member, ...wishes, ...plan });
}

/** Adds the group `large`, and lets one of its members join. @returns the join of any member */
function withMembers(state: BrokerStateMachine, strategy: AllocateStrategy): (member: string, watch?: Stopwatch) => void {
  const commandOf = addMembers(state, strategy);
  const join = (member: string, watch?: Stopwatch): void => apply(state, commandOf(member), watch);
  join('member-0');
  return join;
}

const snapshotOf =
  (state: BrokerStateMachine): Work =>
  (watch) => {
    const pieces = state.snapshotInPieces();
    prepare(state, entryOf(state, { type: 'offsetCommit', commits: [] }), watch);
    do watch.end();
    while (pieces.next().done !== true);
  };

/** A replica with real ConsumeQueues and an empty state. */
async function emptyReplica(): Promise<BrokerStateMachine> {
  const queues = await ConsumeQueues.open({
    disk: new MemoryDisk({ clock: new NodeClock(), random: new NodeRandom() }),
    directory: '/queues',
    onDamage: () => undefined,
  });
  return new BrokerStateMachine({ brokerName: 'a', queues, ids: new MemoryIds() });
}

/** Routes that encode and merge records as those of a replica do. They have no socket. */
function routingOf(clock: Clock): GossipRouting {
  const place = { endpoint: 'ws://a:1', admin: 'http://a:3', address: { host: 'a', port: 2 }, machine: 'a' };
  const status = { perm: 6, role: 'none', term: 0, featureLevel: NEWEST_FEATURE_LEVEL, belowReserve: false, lagging: false } as const;
  const own = { brokerName: 'a', replicaId: 1, incarnation: '1', priority: 0, ...place, ...status };
  const cluster = { clusterId: 'bench', secret: '', generation: 1, contacts: () => [], replicas: [] };
  return new GossipRouting({ clock, random: new NodeRandom(), own, ...cluster });
}

/** A follower's broker with routes. @param deferred receives the calls that it defers */
function brokerOf(state: BrokerStateMachine, deferred: (() => void)[]): Broker {
  const clock = new FakeClock();
  clock.defer = (resume) => void deferred.push(resume);
  const ports = { clock, replica: new FakeReplica({ machine: state, memoryBytes: 0 }), ids: new MemoryIds(), routes: routingOf(clock) };
  const unused = { hooks: {} as AdminHooks, metrics: NO_METRICS };
  return new Broker({ clusterId: 'bench', brokerName: 'a', state, limits: DEFAULT_BROKER_LIMITS, ...ports, ...unused });
}

/**
 * Restores a snapshot on a follower with a broker and routes. The last piece replaces the state and notifies the broker, and is not ended.
 * @returns the calls that the broker has deferred; they add further ones
 */
async function restore(bytes: Uint8Array, watch: Stopwatch): Promise<{ state: BrokerStateMachine; deferred: (() => void)[] }> {
  const state = await emptyReplica();
  const deferred: (() => void)[] = [];
  brokerOf(state, deferred);
  const pieces = state.restoreInPieces(bytes);
  watch.begin();
  let piece = pieces.next();
  for (; piece.done !== true; piece = pieces.next()) watch.end();
  watch.end();
  piece.value();
  return { state, deferred };
}

function restoreOf(source: BrokerStateMachine): Work {
  const bytes = source.snapshot();
  return async (watch) => {
    await restore(bytes, watch);
  };
}

/** The pieces after a restore, in which the broker publishes the topics. If it is elected before them, its no-op waits for them. */
function publishing(isElected: boolean): Work {
  const bytes = stateWith(StateLimits.maxTopics, 10).snapshot();
  return async (watch) => {
    const { state, deferred } = await restore(bytes, new Stopwatch());
    watch.begin();
    if (isElected) {
      state.onRoleChange({ role: 'leader', term: 1, leader: 1 });
      const noop = { ...entryOf(state, { type: 'offsetCommit', commits: [] }), type: EntryType.noop, body: new Uint8Array(4) };
      prepare(state, noop, watch);
      state.apply(noop);
      state.applied();
      return;
    }
    for (const resume of deferred) {
      watch.end();
      resume();
    }
  };
}

/** A replica has recovered its state and makes its broker. It opens its client port when the topics are published. */
function starting(): Work {
  const bytes = stateWith(StateLimits.maxTopics, 10).snapshot();
  return async (watch) => {
    const state = await emptyReplica();
    state.restore(bytes);
    const deferred: (() => void)[] = [];
    watch.begin();
    for (const _ of brokerOf(state, deferred).finishRestored()) {
      deferred.shift()?.();
      watch.end();
    }
  };
}

function rebalance(topics: number, queues: number, strategy: AllocateStrategy = 'sticky'): Work {
  const state = stateWith(topics, queues);
  const join = withMembers(state, strategy);
  return (watch, run) =>
    run % 2 === 0 ? join('newcomer', watch) : apply(state, { type: 'groupLeave', group: 'large', member: 'newcomer' }, watch);
}

function rejoin(topics: number, queues: number): Work {
  const join = withMembers(stateWith(topics, queues), 'sticky');
  return (watch, run) => join(`member-${run}`, watch);
}

/** The leader follows a change of the group `large`: it tells 1,000 members their queues, and starts the timeouts of revocations. */
function telling(topics: number, queues: number): Work {
  const leader = BrokerHarness.ready(Object.fromEntries(times(topics, (i) => [`t${i}`, queues])));
  const join = withMembers(leader.machine, 'averagely');
  for (const member of leader.machine.groups.named('large')?.members.keys() ?? []) {
    const session = leader.session();
    leader.request(session, Op.groupHeartbeat, { group: 'large', member, epoch: leader.machine.groups.named('large')?.epoch ?? 0 });
    session.push = (kind, body) => void encodePush(kind, body);
  }
  return (watch, run) => {
    if (run % 2 === 0) join('a-newcomer');
    else apply(leader.machine, { type: 'groupLeave', group: 'large', member: 'a-newcomer' });
    const deferred: (() => void)[] = [];
    leader.clock.defer = (resume) => void deferred.push(resume);
    watch.begin();
    leader.machine.applied();
    for (const resume of deferred) {
      watch.end();
      resume();
    }
  };
}

function leaderOf(topics: number, queues: number, prefix = 't'): BrokerHarness {
  const leader = BrokerHarness.ready(Object.fromEntries(times(topics, (i) => [`${prefix}${i}`, queues])));
  leader.replica.propose(EntryType.command, 0, 0, 0, encodeCommand({ type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL }));
  leader.replica.settle();
  return leader;
}

/** A leader whose group `large` has 1,000 members of 1,000 topics, and an offset in each of the 100,000 queues. */
function leaderOfLargeGroup(): BrokerHarness {
  const leader = leaderOf(1_000, 100);
  const { machine } = leader;
  addMembers(machine, 'averagely');
  leader.ask(leader.session(), Op.groupJoin, joinOf(leader, 'large', 'member-0'));
  for (const { topic, queueId } of queuesOf(machine)) machine.groups.setOffset('large', topic.id, queueId, 0);
  leader.clock.runDeferred();
  return leader;
}

/**
 * A client sends requests through the gateway, in one turn, and the leader answers them. Preparing and applying their entries is left out:
 * other cases measure that.
 */
function answering<O extends RequestOp>(leader: BrokerHarness, op: O, bodiesOf: (run: number) => Requests[O][]): Work {
  const net = new FakeNet();
  const listening = NativeGateway.listen({ clock: leader.clock, net, handler: leader.broker, host: '', port: 0 });
  const applied = leader.machine.applied.bind(leader.machine);
  return async (watch, run) => {
    const gateway = await listening;
    const connection = net.connect();
    connection.send = (_, onFlushed) => void (onFlushed && deferred.push(onFlushed));
    connection.receive(encodeRequest(Op.hello, 1, 0, { minVersion: 1, maxVersion: 1, clientId: 'c', namespace: '', zone: '', agent: '' }));
    const frames = bodiesOf(run).map((body, i) => encodeRequest(op, 2 + i, 0, body));
    const deferred: (() => void)[] = [];
    leader.clock.defer = (resume) => void deferred.push(resume);
    leader.machine.applied = () => {
      watch.begin();
      applied();
      watch.end();
    };
    watch.begin();
    for (const frame of frames) connection.receive(frame);
    watch.end();
    do {
      leader.replica.settle();
      await nextTurn();
      watch.end();
      for (const resume of deferred.splice(0)) {
        resume();
        watch.end();
      }
    } while (deferred.length > 0 || gateway.counts().pendingRequests > 0);
  };
}

const joinOf = (leader: BrokerHarness, group: string, member: string): GroupJoinRequest => ({
  group,
  member,
  topics: [...leader.machine.topics.names()],
  strategy: 'averagely',
  sessionTimeoutMs: 10_000,
});

function answeringFirstMember(leader: BrokerHarness, begin: { begin?: GroupBegin } = {}): Work {
  return answering(leader, Op.groupJoin, (run) => [{ ...joinOf(leader, `group-${run}`, 'first'), ...begin }]);
}

/** A state in which `fill` has made one table large. */
function filled(fill: (state: BrokerStateMachine) => void): BrokerStateMachine {
  const state = stateWith(125, 1);
  fill(state);
  return state;
}

const bytesOf = (rows: number[][]): Uint8Array => new Uint8Array(Float64Array.from(rows.flat()).buffer);
/** Positions in no particular order. */
const scattered = (count: number): number[] => times(count, (i) => 4_096 * (1 + ((i * 7_919) % count)));

function fillUsers({ users }: BrokerStateMachine): void {
  const permissions = times(100, (i) => [`topic:orders-${i}`, 'Pub,Sub', [], false]);
  users.unpack(times(StateLimits.maxUsers, (i) => [`user-${i}`, 1, false, true, 'salt', 4_096, [], [], permissions, false]));
}

/** A clock whose deferred calls end a piece. */
function clockOf(watch: Stopwatch): Clock {
  const clock = new NodeClock();
  const defer = clock.defer.bind(clock);
  clock.defer = (resume) => {
    watch.end();
    defer(() => {
      watch.begin();
      resume();
    });
  };
  return clock;
}

function lags(state: BrokerStateMachine): Work {
  return (watch) => consumerLags(state, clockOf(watch));
}

/** Each topic has received messages, and two groups have consumed them. */
function scraping(topics: number): Work {
  const { machine, broker } = leaderOf(topics, 1);
  return async (watch) => {
    const io = { ...nodeIo(), clock: clockOf(watch) };
    const metrics = new ServerMetrics(resolveConfig({ flags: {} }), io, () => undefined);
    metrics.watch({ state: 'running', missing: [], recovered: null, stateMachine: machine, replica: null, broker, gateway: null });
    for (const { id, name } of machine.topics.public()) {
      metrics.broker.messagesIn(name, 1, 100);
      for (const group of ['a', 'b']) {
        machine.groups.setOffset(group, id, 0, 0);
        metrics.broker.messagesOut(name, group, 1, 100);
      }
    }
    watch.begin();
    await metrics.scrape();
  };
}

/** The leader compares its topics with the records that it knows through gossip, as it does every 5 s. */
function reconciling(): Work {
  const state = stateWith(StateLimits.maxTopics, 1);
  const records = state.topics.public().map(recordOf);
  const applied = times(10, (i) => records.map((record) => ({ brokerName: `b${i}`, logIndex: 1, record: { ...record } }))).flat();
  return (watch) => {
    const deferred: (() => void)[] = [];
    const { reconciler } = reconcilerOf(state, 'a', applied, (resume) => void deferred.push(resume));
    watch.begin();
    reconciler.due();
    for (const resume of deferred) {
      watch.end();
      resume();
    }
  };
}

/** Each entry builds its state only when it is measured. */
const STATES: Record<string, () => BrokerStateMachine> = {
  '100,000 queues': () => stateWith(10_000, 10),
  '100,000 producers': () => withProducers(stateWith(100, 10)),
  '1,000,000 offsets in 100 groups': () => withOffsets(stateWith(1_000, 10), 100, maxOffsets / 100),
  '1,000,000 offsets in 50,000 groups': () => withOffsets(stateWith(100, 10), 50_000, maxOffsets / 50_000),
  '100,000 queues, 100,000 producers, 1,000,000 offsets': () => withOffsets(withProducers(stateWith(10_000, 10)), 10, maxOffsets / 10),
  '1,000 members with 1,000 topics of 100 queues': () => {
    const state = stateWith(1_000, 100);
    withMembers(state, 'averagely');
    return state;
  },
  '200,000 invisible deliveries of pop consumers': () =>
    filled(({ pop }) => {
      const checkpoints = times(StateLimits.maxPopCheckpoints / 100, (i) => [i, i, 1, NOW_MS, 1, [0]]);
      pop.unpack(times(100, (i) => ['group', i + 1, 0, checkpoints.length, checkpoints]));
    }),
  '100,000 popped queues': () =>
    filled(({ pop }) => pop.unpack(times(StateLimits.maxPopQueues, (i) => [`group-${i % 10}`, 1 + (i % 7), i >> 1, 0, []]))),
  '1,000,000 messages sent back above the committed offsets': () =>
    filled(({ retries }) =>
      retries.unpack([[['group', ...times(125, (i) => [queueKey(i + 1, 0), ...times(8_000, (offset) => offset)])]], []]),
    ),
  '1,000,000 replayed dead letters': () =>
    filled(({ retries }) =>
      retries.unpack([[], times(10, (i) => [`group-${i}`, ...scattered(StateLimits.maxReplayMarks / 10).map((at) => [at, 1, NOW_MS])])]),
    ),
  '1,000,000 replayed dead letters of one group': () =>
    filled(({ retries }) => {
      const marks = scattered(StateLimits.maxReplayMarks).map((at) => [at / 4_096, 1, NOW_MS]);
      retries.unpack([[], [(['group'] as unknown[]).concat(marks)]]);
    }),
  '500,000 carried batches': () =>
    filled(({ carried }) => {
      const batches = scattered(StateLimits.maxCarried).map((name, i) => [name, 2 ** 40 + 4_096 * i, NOW_MS]);
      carried.unpack([bytesOf(batches), [], [], bytesOf([])]);
    }),
  '262,144 kept batches': () =>
    filled(({ kept }) =>
      kept.unpack([[queueKey(1, 0), bytesOf(times(StateLimits.maxKeptUnits, (i) => [i, 1, 4_096 * i, 4_096 * i, 100, 0, NOW_MS]))]]),
    ),
  '100,000 cancelled messages': () =>
    filled(({ timers }) => timers.cancelled.unpack(scattered(StateLimits.maxCancelledMessages).map((at) => [at, [0]]))),
  '10,000 users with 100 permissions each': () => filled(fillUsers),
  'answers of 65,536 clients': () =>
    filled(({ answers }) => answers.unpack(times(StateLimits.maxAnsweredClients, (i) => [i, 0, 0, NOW_MS, [[1, i, [], [], null]]]))),
  '100,000 open and 100,000 ended transactions': () =>
    filled(({ transactions }) => {
      const halves = times(StateLimits.maxHalfMessages, (i) => [4_096 * i, 4_096 * i, 100, 1, 0, 0, 0, NOW_MS, 0, NOW_MS]);
      const ended = times(StateLimits.maxEndedTransactions, (i) => [i, 1, NOW_MS, i, 0]);
      transactions.unpack([[bytesOf(halves), ['group'], 'a'.repeat(32 * halves.length)], bytesOf(ended)]);
    }),
};

const WORKS: Record<string, () => Work> = {
  ...Object.fromEntries(Object.entries(STATES).map(([name, build]) => [`snapshot: ${name}`, () => snapshotOf(build())])),
  ...Object.fromEntries(Object.entries(STATES).map(([name, build]) => [`restore: ${name}`, () => restoreOf(build())])),
  'routes: a replica starts with 10,000 topics': starting,
  'routes: a follower publishes 10,000 restored topics': () => publishing(false),
  'routes: a replica is elected before it has published 10,000 restored topics': () => publishing(true),
  'rebalance: 1,000 members, 4,096 queues': () => rebalance(1, 4_096),
  'rebalance: 1,000 members, 65,535 queues': () => rebalance(1, maxQueuesPerTopic),
  'rebalance: 1,000 members, 1,000 topics of 100 queues': () => rebalance(1_000, 100),
  'rebalance: 1,000 members, 1,000 topics of 100 queues, consistentHash': () => rebalance(1_000, 100, 'consistentHash'),
  'rejoin: one of 1,000 members, 1,000 queues': () => rejoin(1, 1_000),
  'rejoin: one of 1,000 members, 65,535 queues': () => rejoin(1, maxQueuesPerTopic),
  'rebalance: the first member of 1,000 topics of 100 queues': () => {
    const state = stateWith(1_000, 100);
    const member = { member: 'first', address: '', topics: [...state.topics.names()].sort(), sessionTimeoutMs: 10_000 };
    return (watch, run) => apply(state, { type: 'groupJoin', group: `group-${run}`, strategy: 'sticky', ...member }, watch);
  },
  'leader: tells 1,000 members of 1,000 topics of 100 queues': () => telling(1_000, 100),
  'leader: answers the first member of 65,535 queues': () => answeringFirstMember(leaderOf(1, maxQueuesPerTopic)),
  'leader: answers the first member of 1,000 topics of 100 queues': () => answeringFirstMember(leaderOf(1_000, 100)),
  'leader: answers the first member of 100,000 queues with the longest names': () =>
    answeringFirstMember(leaderOf(10, 10_000, 't'.repeat(MAX_TOPIC_CHARACTERS - 1))),
  'leader: answers the first member of 100,000 queues after it has committed their start offsets': () =>
    answeringFirstMember(leaderOf(1_000, 100), { begin: { from: 'last', timeMs: 0 } }),
  'leader: answers 20 of 1,000 members that join again at once, 100,000 queues': () => {
    const leader = leaderOfLargeGroup();
    const begin = { from: 'first', timeMs: 0 } as const;
    return answering(leader, Op.groupJoin, () => times(20, (i) => ({ ...joinOf(leader, 'large', `member-${i}`), begin })));
  },
  'answer: description of a group with 1,000 members and 100,000 queues': () =>
    answering(leaderOfLargeGroup(), Op.groupDescribe, () => [{ group: 'large' }]),
  'answer: lag of a group with 100,000 queues': () => answering(leaderOfLargeGroup(), Op.groupLag, () => [{ group: 'large', topic: '' }]),
  'answer: list with a group of 100,000 queues': () => answering(leaderOfLargeGroup(), Op.groupList, () => [{ from: '' }]),
  'answer: list with a topic of 65,535 queues': () =>
    answering(leaderOf(1, maxQueuesPerTopic), Op.topicList, () => [{ topics: [], from: 0 }]),
  'answer: list of 10,000 topics at once': () => answering(leaderOf(10_000, 10), Op.topicList, () => [{ topics: [] }]),
  'answer: list of 50,000 groups at once': () => {
    const leader = leaderOf(100, 10);
    withOffsets(leader.machine, 50_000, maxOffsets / 50_000);
    return answering(leader, Op.groupList, () => [{}]);
  },
  'answer: routes of 10,000 topics': () => {
    const leader = leaderOf(10_000, 10);
    return answering(leader, Op.route, () => [{ topics: [...leader.machine.topics.names()] }]);
  },
  'cut: 500,000 carried batches, of which each cut drops 16,384': () => {
    const state = (STATES['500,000 carried batches'] as () => BrokerStateMachine)();
    return (watch, run) => {
      const position = 2 ** 40 + (run + 1) * 2 ** 26;
      state.segments.note(position, NOW_MS);
      apply(state, { type: 'cut', position }, watch);
    };
  },
  'cut: 500,000 carried batches, of which a cut drops 262,144': () => {
    const bytes = (STATES['500,000 carried batches'] as () => BrokerStateMachine)().snapshot();
    return async (watch) => {
      const { state } = await restore(bytes, new Stopwatch());
      const position = 2 ** 40 + 2 ** 30;
      state.segments.note(position, NOW_MS);
      watch.begin();
      apply(state, { type: 'cut', position }, watch);
    };
  },
  'replay: 1,000 marks beside 1,000,000 replayed dead letters of one group': () => {
    const state = (STATES['1,000,000 replayed dead letters of one group'] as () => BrokerStateMachine)();
    state.groups.setOffset('group', 1, 0, 0);
    apply(state, { type: 'retryTopicMake', group: 'group', dead: true });
    const letters = state.topics.named('%DLQ%group')?.queues[0] as QueueState;
    letters.nextOffset = 2 * StateLimits.maxReplayMarks;
    return (_, run) => {
      letters.logMinOffset += 100_000;
      apply(state, { type: 'deadLetterMark', group: 'group', offsets: times(1_000, (i) => letters.nextOffset - 1_000 * run - i - 1) });
    };
  },
  'users: a page of the list of 10,000 users with 100 permissions each': () => {
    const leader = BrokerHarness.ready();
    fillUsers(leader.machine);
    return () => encodeResponse(Op.userList, 1, leader.ask(leader.session(), Op.userList, { name: '', after: '', keys: false }));
  },
  'users: gossip first compares 10,000 users with 100 permissions each': () => {
    const { users } = filled(fillUsers);
    const ports = { stranger: () => null } as UserExchangePorts;
    return (watch) => {
      const clock = new FakeClock();
      const deferred: (() => void)[] = [];
      clock.defer = (resume) => void deferred.push(resume);
      const exchange = new UserExchange(clock, true, ports);
      exchange.share({ users, accepts: () => true, heard: () => undefined });
      exchange.receive(DatagramType.userEqual, new ByteReader(new Uint8Array(0)), { readsEncrypted: true } as Destination);
      for (const resume of deferred) {
        watch.end();
        resume();
      }
    };
  },
  'lag metrics: a group with 65,535 offsets': () => lags(withOffsets(stateWith(1, maxQueuesPerTopic), 1, maxQueuesPerTopic)),
  'lag metrics: 1,000,000 offsets in 50,000 groups': () => lags(withOffsets(stateWith(1, 1_000), 50_000, maxOffsets / 50_000)),
  'scrape: 1,000 busy topics': () => scraping(1_000),
  'scrape: 10,000 busy topics': () => scraping(StateLimits.maxTopics),
  'routes: the leader checks 100,000 records of other broker groups': reconciling,
  'topic: creation with 65,535 queues': () => async (watch) => {
    const state = await emptyReplica();
    watch.begin();
    apply(state, create('large', maxQueuesPerTopic), watch);
  },
  'topic: a change with 10,000 subscribed groups': () => {
    const state = BrokerHarness.ready({ t0: 8 }).machine;
    const member = { member: 'only', address: '', topics: ['t0'], sessionTimeoutMs: 10_000 };
    for (let i = 0; i < 10_000; i++) apply(state, { type: 'groupJoin', group: `group-${i}`, strategy: 'sticky', ...member });
    return (watch, run) => apply(state, { type: 'topicUpdate', name: 't0', queues: 9 + run, perm: -1, replication: -1 }, watch);
  },
  'topic: deletion of 65,535 queues with 1,000,000 offsets': () => (watch) => {
    const state = withOffsets(stateWith(1, maxQueuesPerTopic), 15, maxQueuesPerTopic);
    watch.begin();
    apply(state, { type: 'topicDelete', name: 't0' }, watch);
  },
  'topic: deletion beside 1,000,000 offsets': () => {
    const state = withOffsets(stateWith(1_000, 10), 100, maxOffsets / 100);
    return (_, run) => apply(state, { type: 'topicDelete', name: `t${run}` });
  },
};

/** When the full collections began, by performance.now(). */
const fullGcsAt: number[] = [];
new PerformanceObserver((list) => {
  for (const entry of list.getEntries()) {
    const { detail } = entry as unknown as { detail: { kind: number } };
    if (detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR) fullGcsAt.push(entry.startTime);
  }
}).observe({ entryTypes: ['gc'] });
const hasFullGc = ([from, to]: [number, number]): boolean => fullGcsAt.some((at) => at >= from && at <= to);

for (const [name, build] of Object.entries(WORKS)) {
  if (!new RegExp(values.only).test(name)) continue;
  const work = build();
  const watches: Stopwatch[] = [];
  for (let run = 0; run < runs; run++) {
    await nextTurn();
    const watch = new Stopwatch();
    await work(watch, run);
    watch.end();
    watches.push(watch);
  }
  // Node records a collection in the next turn, and notifies observers in the one after it.
  for (let turn = 0; turn < 3; turn++) await nextTurn();
  const of = (figure: (watch: Stopwatch) => number): number => Math.round(median(watches.map(figure)));
  const line = {
    work: name,
    longest_ms: of(({ piecesMs }) => Math.max(...piecesMs)),
    without_full_gc_ms: of(({ piecesMs, spans }) => Math.max(0, ...piecesMs.filter((_, at) => !hasFullGc(spans[at] as [number, number])))),
    last_ms: of(({ piecesMs }) => piecesMs.at(-1) ?? 0),
    entries_wait_ms: of(({ piecesMs, waitedFor }) => sum(piecesMs.slice(0, waitedFor))),
    total_ms: of(({ piecesMs }) => sum(piecesMs)),
    pieces: of(({ piecesMs }) => piecesMs.length),
  };
  console.log(JSON.stringify(line));
}
