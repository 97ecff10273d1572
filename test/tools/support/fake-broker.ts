import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import type { SettingName } from '../../../src/broker/admin/settings/state/settings.ts';
import { Broker, type BrokerOptions } from '../../../src/broker/broker.ts';
import type { BrokerLimits } from '../../../src/broker/limits.ts';
import { DEFAULT_BROKER_LIMITS } from '../../../src/broker/limits.ts';
import type { BrokerMetrics } from '../../../src/broker/ports.ts';
import { NO_METRICS } from '../../../src/broker/ports.ts';
import type { Request } from '../../../src/broker/requests/session.ts';
import { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { TurnScheduler } from '../../../src/io/turn-scheduler.ts';
import type { EventFields } from '../../../src/metrics/events.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { withHalfDelay } from '../../../src/protocol/half-delay.ts';
import type { PullRequest } from '../../../src/protocol/operations/pull.ts';
import { Op, type RequestOp, type Requests, type Responses } from '../../../src/protocol/operations.ts';
import { Property, type PropertyList } from '../../../src/protocol/properties.ts';
import { BatchFlag } from '../../../src/protocol/record-batch.ts';
import { type BatchHeader, encodeBatch } from '../../../src/protocol/record-batch-encoder.ts';
import type { RequestKey } from '../../../src/protocol/request-key.ts';
import { BrokerCounters } from '../../../src/server/monitoring/broker-counters.ts';
import { RecentHistory } from '../../../src/server/monitoring/recent-history.ts';
import { countingScheduler } from './counting-scheduler.ts';
import { FakeClock } from './fake-clock.ts';
import { FakeReplica } from './fake-replica.ts';
import { FakeRoutes } from './fake-routes.ts';
import { FakeSession } from './fake-session.ts';
import { MemoryIds, MemoryQueues } from './fake-stores.ts';
import { pacing, type TurnSize } from './pacing.ts';
import { newTopic } from './topic-requests.ts';

const NONE = new Uint8Array(0);

export interface BatchOptions {
  readonly producerId?: number;
  readonly epoch?: number;
  readonly sequence?: number;
  readonly count?: number;
  readonly tags?: readonly (string | undefined)[];
  /** Keys of each message. */
  readonly keys?: readonly (readonly string[])[];
  /** Properties of each message; default none. */
  readonly properties?: readonly PropertyList[];
  /** Of all messages. */
  readonly orderingKey?: string;
  readonly idHigh?: Uint8Array;
  readonly idLow?: number;
  readonly bodyBytes?: number;
  /** Producer group; makes the batch a half message of a transaction. */
  readonly half?: string;
  /** Value of the property CHECK_IMMUNITY_TIME_IN_SECONDS. */
  readonly immunity?: string;
  readonly deferral?: BatchHeader['deferral'];
}

/** A complete batch of small messages. Producer id 0 = one-way. */
export function makeBatch(options: BatchOptions = {}): Uint8Array {
  const {
    producerId = 0,
    epoch = 0,
    sequence = 0,
    tags,
    keys,
    properties,
    count = (tags ?? keys ?? properties)?.length ?? 1,
    idLow = 0,
    bodyBytes = 10,
  } = options;
  const messages = Array.from({ length: count }, (_, i) => ({
    body: new Uint8Array(bodyBytes).fill(idLow + i),
    bornTimeMs: 1_700_000_000_000,
    tag: tags?.[i],
    keys: keys?.[i],
    shardingKey: options.orderingKey,
    properties:
      options.half === undefined
        ? properties?.[i]
        : delayedBy(halfProperties(options.half, options.immunity), options.deferral),
  }));
  const idHigh = options.idHigh ?? Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);
  const header = {
    producerId,
    producerEpoch: epoch,
    firstSequence: sequence,
    idHigh,
    idLow,
    deferral: options.half === undefined ? (options.deferral ?? null) : HALF,
  };
  return encodeBatch(messages, header).bytes.slice();
}

const HALF = { flag: BatchFlag.half, delay: 0 };

const delayedBy = (
  properties: [string, string][],
  delay: BatchOptions['deferral'],
): ReturnType<typeof withHalfDelay> =>
  delay === undefined || delay === null ? properties : withHalfDelay(properties, delay);

function halfProperties(group: string, immunity: string | undefined): [string, string][] {
  return [
    [Property.producerGroup, group],
    ...(immunity === undefined ? [] : [[Property.checkImmunitySeconds, immunity] as [string, string]]),
  ];
}

/**
 * A complete broker on a fake replica. The test sends requests, reads responses, advances the clock and commits
 * entries.
 */
export class BrokerHarness {
  readonly clock = new FakeClock();
  readonly turn: TurnSize = { rows: 10_000, steps: 400 };
  readonly scheduler = new TurnScheduler(this.clock, pacing.stopwatch(this.turn));
  readonly queues = new MemoryQueues();
  readonly ids = new MemoryIds();
  readonly machine: BrokerStateMachine;
  readonly replica: FakeReplica;
  readonly broker: Broker;
  readonly routing: FakeRoutes;
  readonly events: string[] = [];
  /** Fields of the last event of each name. */
  readonly lastEvents = new Map<string, EventFields>();
  readonly damaged: number[] = [];
  filteredBytes = 0;
  /** The group's first leader raises it to the announced level, and at least to the lowest that it serves. */
  readonly featureLevel = { announcedLevel: () => NEWEST_FEATURE_LEVEL, autoRaise: true };
  /** Stands for the replica's handling of a membership change. */
  membershipChange: (change: unknown) => Promise<void> = () => Promise.resolve();
  #requestId = 0;
  /** Number of messages reported to the metrics, by event. */
  readonly counted: Record<string, number> = {};
  readonly counters = new BrokerCounters({ hasTopic: () => true, hasGroup: () => true }, () => {});
  #history: RecentHistory | undefined;

  constructor(
    limits: Partial<BrokerLimits> = {},
    segmentBytes?: number,
    settings: Partial<Record<SettingName, number>> = {},
    cluster: Partial<
      Pick<
        BrokerOptions,
        'brokerName' | 'clusterTopics' | 'clusterUsers' | 'featureLevel' | 'diskWatermark' | 'delayLevelsMs' | 'access'
      >
    > & {
      routing?: FakeRoutes;
      newestFeatureLevel?: number;
    } = {},
  ) {
    const brokerName = cluster.brokerName ?? 'broker-a';
    this.machine = new BrokerStateMachine({
      brokerName,
      queues: this.queues,
      ids: this.ids,
      budget: pacing.stateBudget(),
      newestFeatureLevel: cluster.newestFeatureLevel ?? NEWEST_FEATURE_LEVEL,
    });
    this.routing = cluster.routing ?? new FakeRoutes(brokerName);
    this.replica = new FakeReplica({ machine: this.machine, ...(segmentBytes === undefined ? {} : { segmentBytes }) });
    const metrics: BrokerMetrics = {
      ...NO_METRICS,
      event: (name, fields) => {
        this.events.push(name);
        this.lastEvents.set(name, fields);
      },
      filteredOut: (_topic, _group, bytes) => {
        this.filteredBytes += bytes;
      },
      jobsStarted: (...observed) => this.counters.jobsStarted(...observed),
      jobsRetried: (...observed) => this.counters.jobsRetried(...observed),
      jobsHandled: (...observed) => this.counters.jobsHandled(...observed),
      damagedRead: (position) => this.damaged.push(position),
      timersEnqueued: (topic, messages) => this.#count(`enqueued ${topic}`, messages),
      timersDequeued: (topic, messages) => this.#count(`dequeued ${topic}`, messages),
      delayedDelivered: (messages) => this.#count('delivered', messages),
      transactionsDiscarded: (messages) => this.#count('discarded', messages),
    };
    const history = (): RecentHistory | undefined => this.#history;
    const status = { brokerName: 'broker-a' } as never;
    this.broker = new Broker({
      clusterId: 'test',
      brokerName,
      clock: this.clock,
      scheduler: this.scheduler,
      replica: this.replica,
      state: this.machine,
      ids: this.ids,
      routes: this.routing,
      hooks: {
        get history() {
          return history();
        },
        raftStatus: () => status,
        transfer: () =>
          this.replica.role().role === 'leader' ? Promise.resolve() : Promise.reject(new LedgerError('NOT_LEADER')),
        addReplica: (member) => this.membershipChange(member),
        removeReplica: (replicaId) => this.membershipChange(replicaId),
        verifyChain: () => Promise.reject(new Error('none')),
      },
      limits: { ...DEFAULT_BROKER_LIMITS, ...limits },
      metrics,
      settings,
      featureLevel: cluster.featureLevel ?? this.featureLevel,
      ...(cluster.delayLevelsMs === undefined ? {} : { delayLevelsMs: cluster.delayLevelsMs }),
      ...(cluster.access === undefined ? {} : { access: cluster.access }),
      ...(cluster.diskWatermark === undefined ? {} : { diskWatermark: cluster.diskWatermark }),
      ...(cluster.clusterTopics === undefined ? {} : { clusterTopics: cluster.clusterTopics }),
      ...(cluster.clusterUsers === undefined ? {} : { clusterUsers: cluster.clusterUsers }),
    });
  }

  /** Notes one step of the history. Until the first one, the broker has none. */
  async noteHistory(): Promise<void> {
    this.#history ??= new RecentHistory({ clock: this.clock, scheduler: countingScheduler(this.clock) }, this.counters);
    await this.#history.note(this.machine);
  }

  #count(what: string, messages: number): void {
    this.counted[what] = (this.counted[what] ?? 0) + messages;
  }

  /** A broker that leads and has these topics. @param topics number of queues by topic */
  static ready(
    topics: Record<string, number> = { T: 4 },
    limits: Partial<BrokerLimits> = {},
    segmentBytes?: number,
    more: Pick<BrokerOptions, 'diskWatermark'> = {},
  ): BrokerHarness {
    const harness = new BrokerHarness(limits, segmentBytes, {}, more);
    harness.replica.leadReady();
    const session = harness.session();
    for (const [topic, queues] of Object.entries(topics)) {
      harness.ask(session, Op.topicPut, newTopic(harness, topic, { queues }));
    }
    return harness;
  }

  /** @param user that has logged in; default: none */
  session(user?: string): FakeSession {
    const session = new FakeSession();
    if (user !== undefined) session.identity = { user, storedKey: null, tls: { holds: () => true } };
    this.broker.opened(session, {
      minVersion: 1,
      maxVersion: 1,
      clientId: session.clientId,
      namespace: '',
      zone: '',
      agent: 'test',
    });
    return session;
  }

  /** Sends a request without committing its entries. @returns its id */
  request<O extends RequestOp>(
    session: FakeSession,
    op: O,
    body: Requests[O],
    raw: Uint8Array = NONE,
    key?: RequestKey,
  ): number {
    const requestId = ++this.#requestId;
    this.broker.request(session, { op, requestId, deadlineMs: 0, body, raw, key } as unknown as Request);
    return requestId;
  }

  /** Sends a request and commits the entries that it proposed. @returns the response, or the error code */
  ask<O extends RequestOp>(session: FakeSession, op: O, body: Requests[O]): Responses[O] {
    const requestId = this.request(session, op, body);
    this.replica.settle();
    return session.answers.get(requestId) as Responses[O];
  }

  send(session: FakeSession, topic: string, queueId: number, batch: Uint8Array, replication = 0): number {
    return this.request(
      session,
      Op.send,
      { oneWay: false, replication, parts: [{ topic, queueId, sizeBytes: batch.length }] },
      batch,
    );
  }

  /** @returns [error, base offset] */
  sent(session: FakeSession, topic: string, queueId: number, batch: Uint8Array): unknown[] {
    const requestId = this.send(session, topic, queueId, batch);
    this.replica.settle();
    return (session.answers.get(requestId) as unknown[]).slice(0, 2);
  }

  pull(session: FakeSession, request: Partial<PullRequest>): number {
    return this.request(session, Op.pull, {
      topic: 'T',
      queueId: 0,
      offset: 0,
      maxBytes: 1 << 20,
      maxMessages: 1000,
      waitMs: 0,
      group: '',
      member: '',
      epoch: 0,
      tagHashes: [],
      ...request,
    });
  }

  /** Gives a topic a reader without a backlog, so that retention deletes its messages with the log. */
  markRead(topic: string): void {
    this.pull(this.session(), { topic });
    this.replica.settle();
  }

  join(session: FakeSession, group: string, member: string, topics: string[] = ['T']): Responses[typeof Op.groupJoin] {
    return this.ask(session, Op.groupJoin, { group, member, topics, strategy: 'sticky', sessionTimeoutMs: 10_000 });
  }
}
