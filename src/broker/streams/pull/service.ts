import type { ErrorCode } from '../../../protocol/errors.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { noTopicText, ownerOfTopic } from '../../../protocol/names.ts';
import type { PullRequest } from '../../../protocol/operations/pull.ts';
import { OPERATIONS, Op } from '../../../protocol/operations.ts';
import { Perm } from '../../../protocol/perm.ts';
import type { SqlFilter } from '../../../protocol/sql-filter/sql-filter.ts';
import { GroupAccess } from '../../admin/access/group-access.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import { queueKey, topicIdOf } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { notePassedOver } from '../../jobs/health/events.ts';
import { hiddenIn } from '../../jobs/removal/hidden-messages.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { refuse, refuseUnlessReady } from '../../requests/answers.ts';
import { causeOf } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import { isResetPending, ownership } from '../groups/state/groups.ts';
import { countFiltered, SqlFilters } from './batch-filter.ts';
import type { ReadRange, ReadResult } from './pull-result.ts';
import { Reader } from './reader.ts';
import { Waiter, Waiters } from './waiters.ts';

/**
 * A group member whose filter drops every message gets a response after this time, so that it can commit its progress.
 * Until it does, the group's lag counts messages that it does not want.
 */
const NOTIFY_DROPPED_MS = 1_000;
/**
 * A pull without a group gets the rest of a batch too, unless the batch has more than this many messages for each one
 * requested.
 */
const PLAIN_EXCESS = 8;

/**
 * Serves pulls. Any replica serves what it has applied. A pull for a group is checked against the queue's owner and its
 * epoch at the leader, and again each time it is woken.
 *
 * The leader sends readers of old messages to a follower, so that they do not take its disk and memory from the others.
 * Such a pull is marked `suggested`. The follower checks it against the owner that it has applied, and answers from
 * what it has applied; in every other case, refusals included, it sends the client back to the leader.
 *
 * A pull of a paused group waits as if its queue were empty, and so does one at a seal that its group has not passed.
 *
 * A pull below the first retained offset gets an empty result whose nextOffset is minOffset; consumers continue from
 * there (RocketMQ's PULL_OFFSET_MOVED). A pull above the last message gets OFFSET_OUT_OF_RANGE. A follower may lag
 * behind, so it gives neither answer and redirects to the leader.
 */
export class PullService implements Lifecycle {
  readonly #context: BrokerContext;
  readonly reader: Reader;
  readonly waiters: Waiters;
  readonly #sqlFilters: SqlFilters;
  /**
   * The pulls that wait because their session is congested, until drained() or closed(). The requests that a connection
   * may have open bound their number.
   */
  readonly #stalled = new Map<Session, Set<Waiter>>();

  constructor(context: BrokerContext) {
    this.#context = context;
    this.reader = new Reader(context);
    this.#sqlFilters = new SqlFilters(context.limits.maxSqlFilters);
    this.waiters = new Waiters(context.scheduler, context.deadlines, context.limits, (waiter, timedOut) =>
      this.#resume(waiter, timedOut),
    );
  }

  pull(session: Session, requestId: number, request: PullRequest): void {
    const { limits, clock, leadership, observations, state } = this.#context;
    const waitMs = Math.min(Math.max(request.waitMs, 0), limits.maxPullWaitMs);

    let sql: SqlFilter | null = null;
    try {
      if (request.filter !== undefined) sql = this.#sqlFilters.get(request.filter);
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
      session.refuse(requestId, error.code, error.detail);
      return;
    }

    if (leadership.ready) {
      observations.filters.asked(request);
      observations.memberFilters.pulled(state.groups.named(request.group), request);
    }

    if (this.#atFollower(request)) this.#context.replica.applyCommitted?.();
    const waiter = new Waiter(session, requestId, request, waitMs, clock.monotonicMs(), sql);
    this.#try(waiter, waitMs === 0);
  }

  #resume(waiter: Waiter, timedOut: boolean): void {
    const { session, requestId, request, key } = waiter;
    if (session.closed || this.#isWithdrawn(waiter)) return;

    // A pull can be woken some turns after its topic was deleted. Its offset means nothing in a new topic of that name.
    const isTopicDeleted = key >= 0 && this.#context.state.topics.withId(topicIdOf(key)) === undefined;
    if (!isTopicDeleted) {
      this.#try(waiter, timedOut);
      return;
    }

    const isRefused = refuseUnlessReady(this.#context, session, requestId);
    if (!isRefused) session.refuse(requestId, 'TOPIC_NOT_FOUND', noTopicText(request.topic));
  }

  /**
   * Answers the pull, or parks it until its queue has messages. @param last answer now, without waiting for messages
   */
  #try(waiter: Waiter, last: boolean): void {
    const { session, request } = waiter;
    if (session.congested) {
      this.#stall(waiter);
      return;
    }

    const found = this.#queueOf(waiter);
    if (typeof found === 'string') {
      // A member that closes leaves its waiting pulls behind, which is no fault. One that has expired learns of it from
      // its next pull.
      const hasLeft = found === 'UNKNOWN_MEMBER' && waiter.key >= 0;
      const topic = hasLeft ? this.#context.state.topics.named(request.topic) : undefined;
      if (topic !== undefined) this.#answer(waiter, topic.queues[request.queueId] as QueueState, null);
      else refuse(this.#context, session, waiter.requestId, found, request);
      return;
    }

    const offset = waiter.offset;
    if (offset < found.minOffset || offset > found.nextOffset) {
      this.#outOfRange(waiter, found, offset);
      return;
    }

    const { controls, seals } = this.#context.state;
    if (offset >= seals.endFor(request.group, found) || controls.isPaused(request.group)) {
      const isParked = !last && this.#park(waiter, found);
      if (!isParked) this.#answer(waiter, found, null);
      return;
    }

    this.#read(waiter, found, last);
  }

  /** The queue that the pull may read now, or why it is refused. */
  #queueOf(waiter: Waiter): QueueState | ErrorCode {
    return this.#atFollower(waiter.request) ? this.#findApplied(waiter) : this.#find(waiter.request);
  }

  #find(request: PullRequest): QueueState | ErrorCode {
    const { state, leadership } = this.#context;
    const topic = state.topics.named(request.topic);
    const grouped = request.group !== '';
    const refusal = grouped ? leadership.refusal() : null;
    if (refusal !== null) return refusal;

    // A follower may not have applied the topic yet: only the leader can say that it does not exist.
    if (topic === undefined) return leadership.refusal() ?? 'TOPIC_NOT_FOUND';
    if ((topic.perm & Perm.read) === 0) return 'NO_PERMISSION';
    const queue = topic.queues[request.queueId];
    if (queue === undefined) return leadership.refusal() ?? 'QUEUE_NOT_FOUND';
    if (!grouped) return queue;

    const group = state.groups.named(request.group);
    if (group === undefined) return request.member === '' ? queue : 'UNKNOWN_MEMBER';
    if (isResetPending(group, queueKey(topic.id, request.queueId))) return 'FENCED';
    // A gateway knows one of RocketMQ's classic clients only from its first heartbeat until it unregisters, so its
    // pulls may name no member. A broadcasting group allows that, because its queues have no owner to protect.
    if (request.member === '' && group.plan.strategy === 'broadcasting') return queue;
    return ownership(group, request.member, topic.id, request.queueId, request.epoch) ?? queue;
  }

  #atFollower({ suggested, group }: PullRequest): boolean {
    return suggested === true && group !== '' && !this.#context.leadership.leader;
  }

  /** A follower may lag behind, so it redirects every pull that it cannot serve, or would refuse, to the leader. */
  #findApplied({ request, offset }: Waiter): QueueState | ErrorCode {
    const { controls, topics, groups, seals } = this.#context.state;
    if (controls.isPaused(request.group)) return 'NOT_LEADER';

    const topic = topics.named(request.topic);
    const queue = topic?.queues[request.queueId];
    if (topic === undefined || queue === undefined || (topic.perm & Perm.read) === 0) return 'NOT_LEADER';

    const group = groups.named(request.group);
    if (group === undefined) return 'NOT_LEADER';
    if (ownership(group, request.member, topic.id, request.queueId, request.epoch) !== null) return 'NOT_LEADER';

    return offset >= queue.minOffset && offset < seals.endFor(request.group, queue) ? queue : 'NOT_LEADER';
  }

  #outOfRange(waiter: Waiter, queue: QueueState, offset: number): void {
    const refusal = this.#context.leadership.refusal();
    if (refusal !== null || offset > queue.nextOffset) {
      const code = refusal ?? 'OFFSET_OUT_OF_RANGE';
      refuse(this.#context, waiter.session, waiter.requestId, code, { ...waiter.request, offset });
    } else {
      waiter.offset = queue.minOffset;
      this.#answer(waiter, queue, null);
    }
  }

  #park(waiter: Waiter, queue: QueueState): boolean {
    const endMs = Math.min(waiter.arrivedMs + waiter.waitMs, waiter.droppedMs + NOTIFY_DROPPED_MS);
    const leftMs = endMs - this.#context.clock.monotonicMs();
    return leftMs > 0 && this.waiters.park(waiter, queueKey(queue.topic.id, queue.queueId), leftMs);
  }

  #read(waiter: Waiter, queue: QueueState, last: boolean): void {
    const { request } = waiter;
    const { maxPullBytes, maxPullMessages } = this.#context.limits;
    const result = this.reader.read(queue, {
      offset: waiter.offset,
      endOffset: this.#context.state.seals.endFor(request.group, queue),
      maxBytes: Math.min(request.maxBytes, maxPullBytes),
      maxMessages: Math.min(request.maxMessages, maxPullMessages),
      tagHashes: request.tagHashes,
      sql: waiter.sql,
      // A group member consumes the whole batch. A client that reads a few messages at offsets of its choice would get
      // the rest of the batch again and again.
      maxExcess: request.group === '' ? PLAIN_EXCESS : Number.POSITIVE_INFINITY,
      series: request.series === true,
      gaps: queue.gaps,
      hidden: request.group === '' ? hiddenIn(this.#context.state, queue, waiter.offset) : undefined,
      beginsExactly: this.#context.state.shift.isBeforeFork(waiter.offset, queue.topic.id, queue.queueId),
      refusalOf: queue.topic.internal ? this.#letterCheck(waiter) : undefined,
      session: waiter.session,
    });

    if (!(result instanceof Promise)) {
      this.#done(waiter, queue, result, last);
      return;
    }
    result.then(
      (read) => this.#readLater(waiter, queue, read, last),
      (error: unknown) => this.#failed(waiter, error),
    );
  }

  /** A group's retries and dead letters come from several topics, and each needs the permission to read its own. */
  #letterCheck({ session, request }: Waiter): ReadRange['refusalOf'] {
    const { access, state } = this.#context;
    if (ownerOfTopic(request.topic) === null || access.isUnrestricted(session)) return undefined;

    const letters = new GroupAccess(this.#context, session, 'pull');
    return ({ originTopicId }) => letters.letterRefusal(request.topic, state.topics.withId(originTopicId)?.name);
  }

  /**
   * Continues a pull after a read from files. The state may have changed meanwhile: the queue may have another owner or
   * be deleted, and the member may have left.
   */
  #readLater(waiter: Waiter, queue: QueueState, read: ReadResult | null, last: boolean): void {
    if (waiter.session.closed || this.#isWithdrawn(waiter)) return;

    // The session is congested, so nothing was read, or the group was paused meanwhile. All checks are repeated later.
    if (read === null || this.#context.state.controls.isPaused(waiter.request.group)) this.#try(waiter, last);
    else if (this.#queueOf(waiter) === queue) this.#done(waiter, queue, read, last);
    else this.#try(waiter, true);
  }

  /** Ends a pull whose permission was withdrawn while it was reading, or before recheck() has reached it. */
  #isWithdrawn({ session, requestId, request }: Waiter): boolean {
    const refusal = this.#context.access.refusalSince(session, 'pull', OPERATIONS.pull.needs, request);
    if (refusal !== null) session.refuse(requestId, 'NO_PERMISSION', refusal);
    return refusal !== null;
  }

  #failed(waiter: Waiter, error: unknown): void {
    if (this.#isWithdrawn(waiter)) return;
    if (error instanceof LedgerError && error.code === 'OFFSET_OUT_OF_RANGE') {
      // Retention has trimmed the log during the read. The second attempt is an ordinary pull below the minimum offset.
      this.#try(waiter, true);
      return;
    }

    const code = error instanceof LedgerError ? error.code : 'INTERNAL';
    this.#context.metrics.event('pull failed', {
      topic: waiter.request.topic,
      queueId: waiter.request.queueId,
      requestId: waiter.requestId,
      client: waiter.session.clientId,
      code,
      error: String(error),
    });

    const cause = error instanceof LedgerError ? error.detail : causeOf(this.#context, code, waiter.request);
    waiter.session.refuse(waiter.requestId, code, cause);
  }

  #done(waiter: Waiter, queue: QueueState, read: ReadResult, last: boolean): void {
    const { request } = waiter;
    // The reader may not get the next message. The pull fails, because skipping the message would lose a retry, and
    // make a list of dead letters look complete.
    if (read.refusal && read.raw === null) {
      waiter.session.refuse(waiter.requestId, 'NO_PERMISSION', read.refusal);
      return;
    }

    const isDropping = request.group !== '' && read.raw === null && read.nextOffset > waiter.offset;
    if (isDropping) waiter.droppedMs = Math.min(waiter.droppedMs, this.#context.clock.monotonicMs());

    const examined = queue.countBetween(waiter.offset, read.nextOffset);
    this.#context.observations.filters.read(request, examined, read.raw !== null);
    const filtered = queue.countBetween(waiter.offset, read.wantedEnd) - read.messages;
    countFiltered(this.#context, request, filtered);
    notePassedOver(this.#context, request.group, queue.topic.id, filtered);
    waiter.offset = read.nextOffset;
    if (read.filteredBytes > 0) this.#context.metrics.filteredOut(request.topic, request.group, read.filteredBytes);

    // The filter dropped everything up to the queue's end: the pull keeps waiting from there.
    const waits = read.raw === null && !last && read.nextOffset === queue.nextOffset && !this.#atFollower(request);
    const isParked = waits && this.#park(waiter, queue);
    if (!isParked) this.#answer(waiter, queue, read);
  }

  #answer(waiter: Waiter, queue: QueueState, read: ReadResult | null): void {
    const { session, requestId, request } = waiter;
    const { clock, metrics } = this.#context;
    metrics.pullLatencyMs(clock.monotonicMs() - waiter.arrivedMs, waiter.waitMs > 0);

    const suggest = read === null ? 0 : this.#suggestion(read, session);
    const body = {
      minOffset: queue.minOffset,
      maxOffset: queue.nextOffset,
      nextOffset: waiter.offset,
      batches: read?.batches ?? [],
      ...(suggest === 0 ? {} : { suggest }),
    };
    if (read === null || read.raw === null) {
      session.respond(Op.pull, requestId, body);
      return;
    }

    metrics.messagesOut(request.topic, request.group, read.messages, read.raw.length - read.headroomBytes);
    session.respond(Op.pull, requestId, body, read.raw, read.headroomBytes);
  }

  /**
   * @returns the replica to read from next, 0 = the leader. Sessions are spread over the followers, and each session
   * stays with one
   */
  #suggestion({ coldFrom }: ReadResult, session: Session): number {
    const { replica, limits, leadership } = this.#context;
    const endPosition = replica.endPosition?.() ?? 0;
    if (coldFrom < 0 || limits.followerReadBehindBytes === 0) return 0;
    if (endPosition - coldFrom <= limits.followerReadBehindBytes) return 0;

    if (!leadership.leader) return replica.id;
    const followers = replica.readFollowers?.() ?? [];
    return followers[session.id % followers.length] ?? 0;
  }

  #stall(waiter: Waiter): void {
    this.#stalled.getOrInsertComputed(waiter.session, () => new Set()).add(waiter);
  }

  drained(session: Session): void {
    const stalled = this.#stalled.get(session);
    this.#stalled.delete(session);

    for (const waiter of stalled ?? []) {
      const timedOut = this.#context.clock.monotonicMs() >= waiter.arrivedMs + waiter.waitMs;
      this.#resume(waiter, timedOut);
    }
  }

  /** Ends the parked pulls for which the session has no permission any more. */
  *recheck(session: Session): Iterable<void> {
    for (const waiter of [...this.waiters.of(session), ...(this.#stalled.get(session) ?? [])]) {
      const stalled = this.#stalled.get(session);
      // It may have been resumed between two steps.
      const isWaiting = waiter.slot >= 0 || stalled?.has(waiter) === true;
      const isRefused = isWaiting && this.#isWithdrawn(waiter);
      if (isRefused) {
        stalled?.delete(waiter);
        this.waiters.release(waiter);
      }
      yield;
    }
  }

  closed(session: Session): void {
    this.#stalled.delete(session);
    this.waiters.dropSession(session);
  }

  afterApply(): void {
    this.waiters.wakeGrown();
  }

  /** Wakes the pulls of groups: they may wait only at the leader, which knows the owners of queues. */
  leadershipLost(): void {
    this.waiters.wakeIf((waiter) => waiter.request.group !== '');
  }
}
