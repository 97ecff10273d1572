import type { Budget, Task } from '../../base/task.ts';
import { onTopic } from '../../protocol/access/actions.ts';
import type { ErrorCode } from '../../protocol/errors.ts';
import { GROUP_MARKS } from '../../protocol/group-mark.ts';
import { checkNewTopicName } from '../../protocol/names.ts';
import type { TopicRoute } from '../../protocol/operations/routes.ts';
import { ReplicationMode } from '../../protocol/operations/send.ts';
import type { TopicDescription } from '../../protocol/operations/topics.ts';
import { Op, type RequestBody } from '../../protocol/operations.ts';
import { isPerm } from '../../protocol/perm.ts';
import { prioritiesField } from '../../protocol/priorities.ts';
import type { RequestKey } from '../../protocol/request-key.ts';
import type { TopicRecord } from '../../routing/records.ts';
import { needsOfRecord } from '../access/topic-needs.ts';
import { refuse, refuseUnlessReady, refuseWith, reportChange } from '../answers.ts';
import type { BrokerContext } from '../context.ts';
import { dedupUseOf } from '../dedup/service.ts';
import { topicDescription, topicRoute } from '../groups/describe.ts';
import { StateLimits } from '../limits.ts';
import { beginOffset } from '../offsets/group-starts.ts';
import type { OwnRoutes } from '../ports.ts';
import { proposeChange } from '../proposals/changes.ts';
import type { CommandDone, PendingCommands } from '../proposals/pending-commands.ts';
import { nameRefusal } from '../refusals/name-refusal.ts';
import { recordCause, type TopicChange, topicCause } from '../refusals/topic-cause.ts';
import type { Session } from '../session.ts';
import type { StoredResult } from '../state/stored-result.ts';
import type { ClusterTopics } from './topic-reconciler.ts';
import { changeOfRecord, putFault, putOfRecord, recordFault, recordOfRequest, routeOfRecord } from './topic-records.ts';
import { TopicWarnings } from './topic-warnings.ts';

export interface TopicServiceOptions {
  readonly brokerName: string;
  readonly routes: OwnRoutes;
  readonly clusterTopics?: ClusterTopics;
  /** Minimum replication of topics that specify none (ReplicationMode; default quorum). */
  readonly defaultReplication?: number;
}

const isReplication = (mode: number): boolean => Number.isInteger(mode) && mode >= ReplicationMode.leader && mode <= ReplicationMode.all;

const YOUNG = { from: 'young', timeMs: 0 } as const;

/** Queues in one part of the list of topics. Encoding them takes about 3 ms, in which the broker does nothing else. */
const PART_QUEUES = 2_000;

/** Handles requests that create, change, delete and describe topics. Changes are commands in the log. */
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

  create(session: Session, requestId: number, request: RequestBody<'topicCreate'>, key: RequestKey | null): void {
    const { topic, queues, perm, messageType } = request;
    const { clock, metrics } = this.#context;
    const arrivedMs = clock.monotonicMs();
    const replication =
      request.replication === ReplicationMode.topicMinimum
        ? (this.#options.defaultReplication ?? ReplicationMode.quorum)
        : request.replication;
    const done: CommandDone = (error, _results, _index, before) => {
      if (error === null && before === null) metrics.topicCreatedMs(clock.monotonicMs() - arrivedMs);
      reportChange(this.#context, session, requestId, 'topic create', { topic, queues, perm, messageType, replication }, error);
      this.#answerRoute(session, requestId, Op.topicCreate, { ...request, replication }, error, before);
    };
    if (this.#commands.repeated(key, done)) return;
    const name = nameRefusal(() => checkNewTopicName(topic));
    const fits = Number.isInteger(queues) && queues >= 1 && queues <= StateLimits.maxQueuesPerTopic;
    const known = messageType === 'normal' || messageType === 'fifo';
    if (name !== null || !fits || !isPerm(perm) || !isReplication(replication) || !known) {
      session.refuse(
        requestId,
        name?.code ?? 'BAD_REQUEST',
        name?.detail ?? topicCause(this.#context, 'BAD_REQUEST', { ...request, replication }),
      );
      return;
    }
    if (refuseUnlessReady(this.#context, session, requestId)) return;
    const isNew = this.#context.state.topics.named(topic) === undefined;
    // The new topic has a low incarnation, so clients would leave a topic of this name in other groups for it.
    const takesOver = isNew && this.#heard(topic) !== undefined;
    const refusal = takesOver ? this.#context.access.refusalOf(session, 'topicCreate', [onTopic(topic, 'Delete')]) : null;
    if (refusal !== null) {
      session.refuse(requestId, 'NO_PERMISSION', refusal);
      return;
    }
    if (isNew && !(this.#takesTopics(session, requestId) && this.#isWithinQuota(session, requestId, topic))) return;
    this.#commands.propose({ type: 'topicCreate', name: topic, queues, perm, messageType, replication }, done, [], { key });
  }

  /** The topic by gossip. */
  #heard(topic: string): TopicRoute | undefined {
    return this.#options.routes.route([topic]).topics[0];
  }

  /** A client of an earlier release may extend a topic to this group without naming its priorities. */
  #withPriorities(record: TopicRecord): TopicRecord {
    const { topics } = this.#context.state;
    if (topics.named(record.name) !== undefined) return topics.withPriorities(record);
    const route = this.#heard(record.name);
    return route?.topicId === record.incarnation ? { ...record, ...prioritiesField(route.priorities) } : record;
  }

  /** Rejects a new topic with queues here while this group is drained or removed. @returns whether the topic may be created */
  #takesTopics(session: Session, requestId: number): boolean {
    const mark = GROUP_MARKS[this.#context.state.setting('groupMark')];
    if (mark === 'open') return true;
    session.refuse(
      requestId,
      'QUEUES_CLOSED',
      `broker group ${this.#options.brokerName} is ${mark}; to use it again, run 'ledgermq cluster drain ${this.#options.brokerName} --undo'`,
    );
    return false;
  }

  #isWithinQuota(session: Session, requestId: number, topic: string): boolean {
    const fits = this.#context.quotas.hasCapacityFor(topic);
    if (!fits) session.refuse(requestId, 'QUOTA_EXCEEDED', this.#context.quotas.topicsCause(topic));
    return fits;
  }

  update(session: Session, requestId: number, request: RequestBody<'topicUpdate'>, key: RequestKey | null): void {
    const { topic, queues, perm, replication } = request;
    const fits = queues === -1 || (Number.isInteger(queues) && queues >= 1 && queues <= StateLimits.maxQueuesPerTopic);
    if (!fits || !(perm === -1 || isPerm(perm)) || !(replication === -1 || isReplication(replication))) {
      session.refuse(requestId, 'BAD_REQUEST', topicCause(this.#context, 'BAD_REQUEST', request));
      return;
    }
    const done: CommandDone = (error, _results, _index, before) => {
      reportChange(this.#context, session, requestId, 'topic update', { topic, queues, perm, replication }, error);
      this.#answerRoute(session, requestId, Op.topicUpdate, request, error, before);
    };
    const command = { type: 'topicUpdate', name: topic, queues, perm, replication } as const;
    if (!this.#commands.repeated(key, done)) this.#commands.propose(command, done, [], { key });
  }

  #answerRoute(
    session: Session,
    requestId: number,
    op: typeof Op.topicCreate | typeof Op.topicUpdate,
    change: TopicChange,
    error: ErrorCode | null,
    before: StoredResult | null,
  ): void {
    const topic = this.#context.state.topics.named(change.topic);
    const code = error ?? 'TOPIC_NOT_FOUND';
    // A retry gets the original answer: the topic may have been changed or deleted since.
    if (before !== null && before.topic !== null) session.respond(op, requestId, routeOfRecord(before.topic));
    else if (error !== null || topic === undefined) session.refuse(requestId, code, topicCause(this.#context, code, change));
    else session.respond(op, requestId, topicRoute(topic));
  }

  delete(session: Session, requestId: number, topic: string, key: RequestKey | null): void {
    proposeChange(
      this.#context,
      this.#commands,
      { session, requestId, key },
      {
        op: Op.topicDelete,
        command: { type: 'topicDelete', name: topic },
        logged: ['topic delete', { topic }],
        cause: (code) => topicCause(this.#context, code, { topic }),
        response: () => ({}),
      },
    );
  }

  /** Applies the cluster-wide record of a topic. The client sends it to all groups, and each applies its own part. Safe to repeat. */
  put(session: Session, requestId: number, request: RequestBody<'topicPut'>, key: RequestKey | null): void {
    const repeat: CommandDone = (_error, _results, _index, before) =>
      session.respond(Op.topicPut, requestId, { replication: before?.note[0] ?? request.replication });
    if (this.#commands.repeated(key, repeat)) return;
    if (refuseUnlessReady(this.#context, session, requestId)) return;
    const named = this.#withPriorities(recordOfRequest(request));
    const record =
      named.replication === ReplicationMode.topicMinimum
        ? { ...named, replication: this.#options.defaultReplication ?? ReplicationMode.quorum }
        : named;
    const { topics } = this.#context.state;
    const verdict = topics.verdict(record, request.known === true);
    const route = this.#heard(record.name);
    const needs = needsOfRecord(record, verdict, this.#options.brokerName, topics.record(record.name), route);
    const refusal = this.#context.access.refusalOf(session, 'topicPut', needs);
    if (refusal !== null) {
      // Gossip may still describe a topic that was just deleted. Clients repeat a creation after this error.
      const isEarly = verdict === 'make' && record.version === 1 && route !== undefined;
      session.refuse(requestId, isEarly ? 'TOPIC_CONFLICT' : 'NO_PERMISSION', refusal);
      return;
    }
    const isNew = !record.deleted && topics.named(record.name) === undefined;
    const name = isNew ? nameRefusal(() => checkNewTopicName(record.name)) : null;
    const fault = name?.code ?? recordFault(record) ?? putFault(record);
    if (fault !== null) {
      session.refuse(requestId, fault, name?.detail ?? recordCause(this.#context, fault, record));
      return;
    }
    const down = isNew && record.version === 1 ? this.#downWith(record) : [];
    if (down.length > 0) {
      session.refuse(
        requestId,
        'TOPIC_CONFLICT',
        `${record.name} exists on ${down.join(', ')}, which has no leader at the moment; try again when it has one`,
      );
      return;
    }
    const here = record.placement.some(({ brokerName }) => brokerName === this.#options.brokerName);
    if (isNew && here && !this.#takesTopics(session, requestId)) return;
    if (isNew && !this.#isWithinQuota(session, requestId, record.name)) return;
    const { clock, metrics } = this.#context;
    const arrivedMs = clock.monotonicMs();
    const done: CommandDone = (error, _results, _index, before) => {
      if (error === null && isNew && before === null) metrics.topicCreatedMs(clock.monotonicMs() - arrivedMs);
      const { name: topic, incarnation, version } = record;
      const placement = record.placement.map(({ brokerName, queues }) => `${brokerName}:${queues}`).join(',');
      reportChange(
        this.#context,
        session,
        requestId,
        record.deleted ? 'topic delete' : 'topic put',
        { topic, incarnation, version, placement },
        error,
      );
      if (error !== null) session.refuse(requestId, error, recordCause(this.#context, error, record));
      else session.respond(Op.topicPut, requestId, { replication: before?.note[0] ?? record.replication });
    };
    const command = request.known === true ? changeOfRecord(record) : putOfRecord(record);
    this.#commands.propose(command, done, [], { key, note: [record.replication] });
  }

  /**
   * Broker groups that, according to gossip, have a different topic of this name, and that have no leader to confirm it. With two
   * topics of one name, messages would be split between them. Groups with a leader have already answered that they have none.
   */
  #downWith({ name, incarnation }: TopicRecord): string[] {
    const { brokers, topics } = this.#options.routes.route([name]);
    const places = topics.filter(({ topicId }) => topicId !== incarnation).flatMap(({ placement }) => placement);
    const leads = (brokerName: string): boolean => brokers.some((broker) => broker.brokerName === brokerName && broker.leader !== 0);
    return places.map(({ brokerName }) => brokerName).filter((brokerName) => brokerName !== this.#options.brokerName && !leads(brokerName));
  }

  list(session: Session, requestId: number, request: RequestBody<'topicList'>): void {
    const { state, access, replica } = this.#context;
    const { topics } = state;
    const { from, topics: names, number, numbered, confinedTo } = request;
    const named = [...new Set(names)].flatMap((name) => topics.named(name) ?? []);
    const wanted = number !== undefined ? topics.withRemainder(number) : names.length === 0 ? topics.public() : named;
    const mark = GROUP_MARKS[state.setting('groupMark')] ?? 'open';
    const marked = mark === 'open' ? {} : { mark };
    const able = names.length > 0 && topics.changesType ? { changesType: true } : {};
    const { warnings } = this;
    const viewer = access.pinned(session);
    const confinedIn = (brokerName: string, budget: Budget): Task<TopicRecord[]> => this.#confinedIn(brokerName, budget);
    session.respondInSteps(Op.topicList, requestId, function* (budget) {
      const described: TopicDescription[] = [];
      let queues = 0;
      for (const topic of wanted) {
        if (topic.id < (from ?? 0)) continue;
        if (access.mode === 'enforce' && budget.shouldYield()) yield;
        if (!access.seesTopic(viewer, topic.name)) continue;
        queues += topic.queues.length;
        if (from !== undefined && queues > PART_QUEUES && described.length > 0) return { topics: described, next: topic.id, ...marked };
        const dedup = dedupUseOf(state, topic.id, replica.logTimeMs());
        const description = { ...(yield* topicDescription(topic, budget)), ...(numbered && { number: topic.id }), ...(dedup && { dedup }) };
        described.push(warnings.isUnordered(topic) ? { ...description, unordered: true } : description);
      }
      if (confinedTo === undefined) return { topics: described, ...marked, ...able };
      const seen = (yield* confinedIn(confinedTo, budget)).filter(({ name }) => access.seesTopic(viewer, name));
      const confined = seen.map((record) => ({ ...routeOfRecord(record), replication: record.replication }));
      return { topics: described, ...marked, ...able, confined };
    });
  }

  /** The topics whose routes name only this broker group. */
  *#confinedIn(brokerName: string, budget: Budget): Task<TopicRecord[]> {
    const found: TopicRecord[] = [];
    for (const { brokerName: appliedBy, record } of this.#options.clusterTopics?.allAppliedTopics() ?? []) {
      const isConfined = appliedBy === brokerName && record.placement.every((place) => place.brokerName === brokerName);
      const route = isConfined ? this.#heard(record.name) : undefined;
      if (route?.topicId === record.incarnation && route.version === record.version) found.push(record);
      if (budget.shouldYield(1)) yield;
    }
    return found;
  }

  queueRange(session: Session, requestId: number, request: RequestBody<'queueRange'>): void {
    const topic = this.#context.state.topics.named(request.topic);
    const queue = topic?.queues[request.queueId];
    if (queue === undefined) {
      refuse(this.#context, session, requestId, topic === undefined ? 'TOPIC_NOT_FOUND' : 'QUEUE_NOT_FOUND', request);
      return;
    }
    const answer = ([timeOffset, youngOffset]: readonly [number, number | undefined]): void => {
      const range = { minOffset: queue.minOffset, maxOffset: queue.nextOffset, timeOffset };
      session.respond(Op.queueRange, requestId, youngOffset === undefined ? range : { ...range, youngOffset });
    };
    const timeOffset = queue.offsetAtTime(request.timeMs);
    const youngOffset = request.young ? beginOffset(queue, YOUNG, this.#context.state.endPosition) : undefined;
    if (typeof timeOffset === 'number' && !(youngOffset instanceof Promise)) answer([timeOffset, youngOffset]);
    else Promise.all([timeOffset, youngOffset]).then(answer, (error: unknown) => refuseWith(session, requestId, error));
  }
}
