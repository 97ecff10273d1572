import type { Budget, Task } from '../../../base/task.ts';
import { ACTIONS, onTopic } from '../../../protocol/access/actions.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { GROUP_MARKS } from '../../../protocol/group-mark.ts';
import { awayText, checkNewTopicName } from '../../../protocol/names.ts';
import type { TopicRoute } from '../../../protocol/operations/routes.ts';
import { ReplicationMode } from '../../../protocol/operations/send.ts';
import type { TopicDescription } from '../../../protocol/operations/topics.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import { Perm } from '../../../protocol/perm.ts';
import { prioritiesField } from '../../../protocol/priorities.ts';
import type { TopicRecord } from '../../../routing/records.ts';
import type { BrokerContext } from '../../context.ts';
import type { OwnRoutes } from '../../ports.ts';
import { type Answer, type Asking, checkReady, inSteps } from '../../requests/answers.ts';
import { change } from '../../requests/proposals/changes.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { causeFor } from '../../requests/refusals/causes.ts';
import { recordCause } from '../../requests/refusals/topic-cause.ts';
import type { Session } from '../../requests/session.ts';
import { dedupUseOf } from '../../sending/dedup/service.ts';
import { topicDescription } from '../../streams/groups/describe.ts';
import { beginOffset } from '../../streams/offsets/group-starts.ts';
import { needsOfRecord } from '../access/topic-needs.ts';
import type { ClusterMemory } from './foreign-topic-recorder.ts';
import { overlookedQueues } from './overlooked-queues.ts';
import {
  changeOfRecord,
  mergeOfRecord,
  putFault,
  putOfRecord,
  recordFault,
  recordOfRequest,
  routeOfRecord,
  topicShareOf,
} from './state/topic-records.ts';
import type { TopicState } from './state/topics.ts';
import type { ClusterTopics } from './topic-reconciler.ts';
import { TopicWarnings } from './topic-warnings.ts';

export interface TopicServiceOptions {
  readonly brokerName: string;
  readonly routes: OwnRoutes;
  readonly clusterTopics?: ClusterTopics;
  readonly clusterMemory?: ClusterMemory;
  /** Minimum replication of topics that specify none (ReplicationMode; default quorum). */
  readonly defaultReplication?: number;
}

/**
 * Whether the topic's queues here are closed and have never had a message, as while the topic is being spread to this
 * broker group. Their offsets are then described without the shift, because clients up to 0.5.0 set start offsets only
 * in queues that end at 0. That is safe, since offset 0 is the start of a queue under every shift.
 */
const isArriving = ({ placement, queues }: TopicState, brokerName: string): boolean =>
  topicShareOf(placement, brokerName)?.perm === Perm.read && queues.every(({ nextOffset }) => nextOffset === 0);

const YOUNG = { from: 'young', timeMs: 0 } as const;

/** Queues in one page of the list of topics. Encoding them takes about 3 ms, in which the broker does nothing else. */
const PART_QUEUES = 2_000;

/**
 * Handles requests that create, change, delete and describe topics. Changes are commands in the log.
 *
 * A topic is described by a versioned record that names all its broker groups. The client plans the next record, and
 * sends it to each of these groups (`src/client/admin/topics`). put() checks and proposes it, and
 * `state/topic-commands.ts` applies it. `TopicPublisher` then announces the record by gossip, from which the
 * `TopicReconciler` of a group that has missed the request takes it.
 */
export class TopicService {
  readonly warnings: TopicWarnings;
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #options: TopicServiceOptions;

  constructor(context: BrokerContext, commands: PendingCommands, options: TopicServiceOptions) {
    this.warnings = new TopicWarnings(context);
    this.#context = context;
    this.#commands = commands;
    this.#options = options;
  }

  /** Fills in this broker's default if the record names no replication mode. */
  #withReplication<T extends { readonly replication: number }>(topic: T): T {
    if (topic.replication !== ReplicationMode.topicMinimum) return topic;
    return { ...topic, replication: this.#options.defaultReplication ?? ReplicationMode.quorum };
  }

  /** The topic's route, as gossip has reported it. It may be older or newer than this group's state. */
  #heard(topic: string): TopicRoute | undefined {
    return this.#options.routes.route([topic]).topics[0];
  }

  /** Fills in the topic's priorities from the state, or from gossip if the record brings the topic to this group. */
  #withPriorities(record: TopicRecord): TopicRecord {
    const { topics } = this.#context.state;
    if (topics.named(record.name) !== undefined) return topics.withPriorities(record);
    const route = this.#heard(record.name);
    return route?.topicId === record.incarnation ? { ...record, ...prioritiesField(route.priorities) } : record;
  }

  /** Refuses a new topic with queues here while this group is drained or removed. */
  #checkOpen(): void {
    const { brokerName } = this.#options;
    const mark = GROUP_MARKS[this.#context.state.setting('groupMark')];
    if (mark === 'open') return;
    const remedy = `to use it again, run 'ledgermq cluster drain ${brokerName} --undo'`;
    throw new LedgerError('QUEUES_CLOSED', `broker group ${brokerName} is ${mark}; ${remedy}`);
  }

  #checkQuota(topic: string): void {
    const { quotas } = this.#context;
    if (!quotas.hasCapacityFor(topic)) throw new LedgerError('QUOTA_EXCEEDED', quotas.topicsCause(topic));
  }

  /**
   * Applies the cluster-wide record of a topic. The client sends it to all groups, and each applies its own part. Safe
   * to repeat.
   */
  put(request: RequestBody<'topicPut'>, { session, key }: Asking): Answer<'topicPut'> {
    const earlier = this.#commands.answerOf(key);
    if (earlier !== null) return { replication: earlier.note[0] ?? request.replication };
    checkReady(this.#context);
    const { clock, metrics, state } = this.#context;
    const record = this.#withReplication(this.#withPriorities(recordOfRequest(request)));
    const { name: topic, incarnation, version, replication } = record;
    const isNew = !record.deleted && state.topics.named(topic) === undefined;
    const { known = false, replaces } = request;
    if (replaces !== undefined)
      this.#context.access.check(session, 'topicPut', [onTopic(topic, 'Update'), onTopic(topic, 'Delete')]);
    else if (!this.#mayPut(record, known, session)) return { replication };
    this.#checkRecord(record, isNew);
    const arrivedMs = clock.monotonicMs();
    const placement = record.placement.map(({ brokerName, queues }) => `${brokerName}:${queues}`).join(',');
    const plain = known ? changeOfRecord(record) : putOfRecord(record);
    return change({
      command: replaces === undefined ? plain : mergeOfRecord(record, replaces),
      note: [replication],
      logged: [record.deleted ? 'topic delete' : 'topic put', { topic, incarnation, version, placement }],
      cause: (code) => recordCause(this.#context, code, record),
      response: (_results, before) => {
        if (isNew && before === null) metrics.topicCreatedMs(clock.monotonicMs() - arrivedMs);
        return { replication: before?.note[0] ?? replication };
      },
    });
  }

  /**
   * Checks the permissions for a record. Every user of a topic may repeat its creation.
   * @returns false if the request must be answered without a proposal: see Access.mayChange()
   */
  #mayPut(record: TopicRecord, isKnown: boolean, session: Session): boolean {
    const { access, state } = this.#context;
    const { topics } = state;
    const verdict = topics.verdict(record, isKnown);
    const route = this.#heard(record.name);
    const here = topics.record(record.name);
    const [need, ...further] = needsOfRecord(record, verdict, this.#options.brokerName, here, route);
    const isPresent = verdict === 'done' && !record.deleted && here?.version === record.version;
    if (!access.mayChange(session, 'topicPut', need, isPresent && access.seesTopic(session, record.name))) return false;

    // A creation also needs Delete if gossip still describes a topic that was just deleted. Clients repeat it after
    // TOPIC_CONFLICT.
    const refusal = access.refusalOf(session, 'topicPut', further);
    const isEarly = verdict === 'make' && record.version === 1 && route !== undefined;
    if (refusal !== null) throw new LedgerError(isEarly ? 'TOPIC_CONFLICT' : 'NO_PERMISSION', refusal);
    return true;
  }

  #checkRecord(record: TopicRecord, isNew: boolean): void {
    const { name, placement, version } = record;
    if (isNew) checkNewTopicName(name);
    const fault = recordFault(record) ?? putFault(record);
    if (fault !== null) throw new LedgerError(fault, recordCause(this.#context, fault, record));
    const overlooked = overlookedQueues(this.#context.state, record);
    if (overlooked !== null) throw new LedgerError('TOPIC_CONFLICT', overlooked);
    if (!isNew) return;
    if (version === 1) this.#checkNotAway(record);
    if (placement.some(({ brokerName }) => brokerName === this.#options.brokerName)) this.#checkOpen();
    this.#checkQuota(name);
  }

  /**
   * Refuses a new topic while the routes have another one of its name in a broker group that is down or has just got a
   * new leader. The client may not have been able to ask that group, and with two topics of one name, the messages of
   * one would be hidden. Broker groups that run need no check: they have told the client that they have no such topic.
   */
  #checkNotAway({ name, incarnation }: TopicRecord): void {
    const { routes, clusterMemory, brokerName: own } = this.#options;
    const { brokers, topics } = routes.route([name]);
    const places = topics.filter(({ topicId }) => topicId !== incarnation).flatMap(({ placement }) => placement);
    const others = places.map(({ brokerName }) => brokerName).filter((brokerName) => brokerName !== own);
    const down = others.filter(
      (other) => !brokers.some(({ brokerName, leader }) => brokerName === other && leader !== 0),
    );
    if (down.length > 0) throw new LedgerError('TOPIC_CONFLICT', awayText(name, down));
    const back = others.find((other) => clusterMemory?.isSettled(other) === false);
    if (back !== undefined)
      throw new LedgerError('TOPIC_CONFLICT', `${name} was last seen on ${back}, which has a new leader; try again`);
  }

  /** Describes topics with their queues here: the named ones, those with a `number`, or all, in pages from `from`. */
  list(request: RequestBody<'topicList'>, session: Session): Answer<'topicList'> {
    const { state, access, replica } = this.#context;
    const { topics } = state;
    const { from, topics: names, number, numbered, confinedTo } = request;
    this.#checkSingle(names, session);
    const named = [...new Set(names)].flatMap((name) => topics.named(name) ?? []);
    let wanted: Iterable<TopicState> = named;
    if (number !== undefined) wanted = topics.withRemainder(number);
    else if (names.length === 0) wanted = topics.public();

    const mark = GROUP_MARKS[state.setting('groupMark')] ?? 'open';
    const marked = mark === 'open' ? {} : { mark };
    const shifted = state.shift.current > 0 && { shifts: state.shift.all() };
    const { warnings } = this;
    const viewer = access.pinned(session);
    const [only] = names.length === 1 && named.length === 0 ? names : [];
    const route = only !== undefined && access.seesTopic(viewer, only) ? this.#heard(only) : undefined;
    const elsewhere = route && { elsewhere: route.placement.map(({ brokerName }) => brokerName) };
    const confinedIn = (brokerName: string, budget: Budget): Task<TopicRecord[]> =>
      this.#confinedIn(brokerName, budget);
    return inSteps(function* (budget) {
      const described: TopicDescription[] = [];
      let queues = 0;
      for (const topic of wanted) {
        if (topic.id < (from ?? 0)) continue;
        if (access.mode === 'enforce' && budget.shouldYield()) yield;
        if (!access.seesTopic(viewer, topic.name)) continue;
        queues += topic.queues.length;
        if (from !== undefined && queues > PART_QUEUES && described.length > 0)
          return { topics: described, next: topic.id, ...marked };
        const dedup = dedupUseOf(state, topic.id, replica.logTimeMs());
        const movedAway = state.seals.closedBy(topic.id);
        const isUnsettled = state.keyMoves.holds.has(topic.id) || state.moves.parcels.has(topic.id);
        const description = {
          ...(yield* topicDescription(topic, budget)),
          ...(numbered && { number: topic.id }),
          ...(dedup && { dedup }),
          ...(movedAway !== null && movedAway !== 'order' && { movedAway }),
          ...(isUnsettled && { isUnsettled }),
          ...(!(names.length === 1 && isArriving(topic, state.brokerName)) && shifted),
        };
        described.push(warnings.isUnordered(topic) ? { ...description, unordered: true } : description);
      }
      if (confinedTo === undefined) return { topics: described, ...marked, ...elsewhere };
      const seen = (yield* confinedIn(confinedTo, budget)).filter(({ name }) => access.seesTopic(viewer, name));
      const confined = seen.map((record) => ({ ...routeOfRecord(record), replication: record.replication }));
      return { topics: described, ...marked, confined };
    });
  }

  /**
   * Refuses the request for a single topic that the user may not see, because a client would take an empty list for "no
   * such topic". The refusal is the same whether the topic exists or not.
   * @throws LedgerError NO_PERMISSION
   */
  #checkSingle([name, ...others]: readonly string[], session: Session): void {
    if (name === undefined || others.length > 0) return;
    const need = onTopic(name, ACTIONS);
    // Lists ask for the retries and dead letters of all groups that they show, which may be just one.
    if (need.kind === 'Topic') this.#context.access.check(session, 'topicList', [need]);
  }

  /**
   * The topics that have queues only in the named broker group, not counting groups that were given up. The client asks
   * for them when it gives up that group, which can no longer answer (`src/client/admin/topics/lost-group.ts`).
   */
  *#confinedIn(brokerName: string, budget: Budget): Task<TopicRecord[]> {
    const { clusterTopics, clusterMemory } = this.#options;
    const found = new Map<string, TopicRecord>();
    const consider = (record: TopicRecord): void => {
      const placement = record.placement.filter(
        (place) => place.brokerName === brokerName || !clusterMemory?.isGivenUp(place.brokerName),
      );
      const route =
        placement.length === 1 && placement[0]?.brokerName === brokerName ? this.#heard(record.name) : undefined;
      if (route?.topicId === record.incarnation && route.version === record.version)
        found.set(record.name, { ...record, placement });
    };
    for (const record of clusterMemory?.memory.unconfirmed() ?? []) {
      consider(record);
      if (budget.shouldYield(1)) yield;
    }
    for (const applied of clusterTopics?.allAppliedTopics() ?? []) {
      if (applied.brokerName === brokerName) consider(applied.record);
      if (budget.shouldYield(1)) yield;
    }
    return [...found.values()];
  }

  /** The first and the next offset of a queue, and the offset at a time. */
  queueRange(request: RequestBody<'queueRange'>, session: Session): Answer<'queueRange'> {
    const topic = this.#context.state.topics.named(request.topic);
    const queue = topic?.queues[request.queueId];
    const missing = topic === undefined ? 'TOPIC_NOT_FOUND' : 'QUEUE_NOT_FOUND';
    if (queue === undefined) throw new LedgerError(missing, causeFor(this.#context, session, missing, request));
    const { offset } = request;
    const rangeOf = ([timeOffset, youngOffset]: readonly [number, number | undefined]): ResponseBody<'queueRange'> => {
      const { minOffset, nextOffset: maxOffset, gaps } = queue;
      const deleted = gaps.countBetween(Math.max(minOffset, request.deletedFrom ?? maxOffset), maxOffset);
      const range = {
        minOffset,
        maxOffset,
        timeOffset,
        ...(deleted > 0 && { deleted }),
        ...(offset !== undefined && { offset }),
      };
      const shift = this.#context.state.shift.current;
      return youngOffset === undefined ? range : { ...range, youngOffset, ...(shift > 0 && { shift }) };
    };
    const timeOffset = queue.offsetAtTime(request.timeMs);
    const youngOffset = request.young ? beginOffset(queue, YOUNG, this.#context.state) : undefined;
    if (typeof timeOffset === 'number' && !(youngOffset instanceof Promise)) return rangeOf([timeOffset, youngOffset]);
    return Promise.all([timeOffset, youngOffset]).then(rangeOf);
  }
}
