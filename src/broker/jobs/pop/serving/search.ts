import type { Clock } from '../../../../io/clock.ts';
import type { QueueState, TopicState } from '../../../admin/topics/state/topics.ts';
import { queueKey } from '../../../admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../../state/state-machine.ts';
import { type Bid, byBid } from '../by-key/fair-choice.ts';
import { KeyIndex } from '../by-key/key-index.ts';
import { countHeldByKeys, firstToPrepare, hasTrimmed, type KeyedStep, needsPreparing } from '../by-key/keyed-pops.ts';
import { barriersFor, endForPop, isKeyed, isLimitedByKey, type ServedRequest } from '../by-key/pop-order.ts';
import { type Checkpoint, URGENT_MS } from '../state/checkpoints.ts';
import type { PopQueue, Skipped } from '../state/pop-queue.ts';
import { dueNear, mayJoinIn, RetryChoice } from './joined-retries.ts';
import type { Take } from './plans.ts';
import { mayBeSuspect } from './redelivery.ts';
import { type Reservations, WHOLE_QUEUE } from './reservations.ts';

/**
 * The queue that serves a pop, and the step that attempts.ts takes there:
 * - `take`: deliver new messages, from the offset `from` on.
 * - `takeAhead`: deliver new messages whose sends are not committed yet.
 * - `pick`: deliver messages that wait before the cursor, such as those whose keys have become free.
 * - `prepare`: read keys, or drop waiting messages that retention has deleted, so that a pick may become possible.
 * - `chooseFairly`: in a fair group, choose among the *bids*, which are the best job of each queue.
 * - `redeliver`: deliver the messages of one checkpoint again, or make dead letters of them.
 * - `retry`: deliver a job again, together with other retries that are due.
 * - `wake`: deliver sleeping jobs that the leader is waking.
 * - `forget`: drop the pop state of a queue that the members of a stream have consumed since.
 */
export type PopSource = { readonly group: string; readonly queue: QueueState; readonly from: number } & (
  | { readonly step: 'take' | 'forget' | KeyedStep; readonly checkpoint: null }
  | { readonly step: 'takeAhead'; readonly checkpoint: null; readonly takes: readonly Take[] }
  | { readonly step: 'chooseFairly'; readonly checkpoint: null; readonly bids: readonly Bid[] }
  | { readonly step: 'wake'; readonly checkpoint: null; readonly choices: readonly RetryChoice[] }
  | { readonly step: 'redeliver' | 'retry'; readonly checkpoint: Checkpoint }
);

/** Messages that are visible again. Those of a `retry` may join others (joined-retries.ts). */
export type RetrySource = PopSource & { readonly checkpoint: Checkpoint };

/** What comes next among the messages of one group and topic. */
interface Rotation {
  /** The queues that are tried first, for new messages and for those that are visible again. */
  nextNew: number;
  nextDue: number;
  /**
   * Messages that may be delivered again before new ones are served: as many as the last take had. Counting pops would
   * not do, since some retries come alone.
   */
  credit: number;
  /**
   * The log time of the first repeated delivery since the last take; Infinity: there was none. Only messages that were
   * due by then may use the credit. Otherwise a trickle of retries would fill each pop with the few that have just
   * become due.
   */
  dueByMs: number;
}

/** One call of find(). */
interface Search {
  readonly request: ServedRequest;
  queues: readonly QueueState[];
  readonly logTimeMs: number;
  readonly withoutSuspects: boolean;
  /** For an overdue pop (../waiting/overdue-pops.ts): the keys from these offsets on need not be read. */
  queueEnds: readonly number[] | null;
  /** Ends of rests by queue id, and the present, in monotonic ms. */
  readonly resting: ReadonlyMap<number, number> | undefined;
  readonly nowMs: number;
  /** The earliest log time at which messages become visible again, and the earliest end of a rest. */
  visibleMs: number;
  restEndMs: number;
}

/**
 * A queue that could not be read is skipped for this time. Otherwise it could be tried first each time and keep pops
 * from the messages in other queues.
 */
export const REST_MS = 1_000;
/** From this fraction of a limit on checkpoints, retries that are due go before new messages. */
const CROWDED = 0.75;

/**
 * Chooses the queues that serve a pop, at the leader: find() the first, and further() those that fill its answer. It
 * reads no message and proposes nothing. Queues are served in rotation. Messages are left out while they are
 * *reserved*: another pop is about to deliver them, and its entry is not applied yet (reservations.ts).
 *
 * There are three kinds of pops (../by-key/keyed-pops.ts explains the last two):
 *
 *  - A plain pop gets retries from #findDue(), and takes new messages at the cursor (#unpopped()).
 *  - With order by key, retries also come from #findDue(), but only those that are the oldest of their key. New
 *    messages first wait before the cursor while their keys are read, and are then picked (#waiting()).
 *  - In a fair group, the key index of each queue offers both kinds (#findBids()). If no index has an offer, the
 *    search goes on to #waiting(), but only to find a queue with further keys to read.
 */
export class PopSearch {
  readonly #state: BrokerStateMachine;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #reservations: Reservations;
  /** group and topic → queue id → monotonic ms until which the queue is skipped. */
  readonly #resting = new Map<string, Map<number, number>>();
  /** Monotonic ms from which the expired entries of #resting are removed again. */
  #sweepMs = 0;
  /** By group and topic. An entry ends with its group or its topic. */
  readonly #rotations = new Map<string, WeakMap<TopicState, Rotation>>();

  constructor(state: BrokerStateMachine, clock: Pick<Clock, 'monotonicMs'>, reservations: Reservations) {
    this.#state = state;
    this.#clock = clock;
    this.#reservations = reservations;
  }

  /**
   * Finds the first source for a pop. Messages that are visible again and new ones alternate, so that neither kind
   * starves the other. With priorities, they do so only within the highest priority that has any. In a fair group, the
   * tickets of the keys decide instead. Urgent jobs, which a user has moved ahead with `runNow()`, go before all of
   * them.
   * @param withoutSuspects leave out messages with which two consumers have died, because this consumer has one already
   * (redelivery.ts)
   * @param queueEnds for an overdue pop, where the queues ended when its wait was over
   * @returns the source or, if there is none, the log time at which to search again: when messages that are not
   * reserved become visible in the requested queues, or a queue's rest is over; Infinity if neither is ahead
   */
  find(
    topic: TopicState,
    request: ServedRequest,
    logTimeMs: number,
    withoutSuspects = false,
    queueEnds: Search['queueEnds'] = null,
  ): PopSource | number {
    const { group } = request;
    const search = this.#begin(topic, request, logTimeMs, withoutSuspects);
    search.queueEnds = queueEnds;
    const rotation = this.#rotations.get(group)?.get(topic) ?? newRotation();

    let found: PopSource | null;
    if (request.perKey !== undefined) found = this.#findBids(search) ?? this.#findNew(search, rotation.nextNew);
    else {
      found = this.#state.pop.urgentCount(group, topic.id) > 0 ? this.#findUrgent(search, rotation) : null;
      found ??= topic.priorities === 0 ? this.#findInRotation(search, rotation) : this.#findHighest(search, rotation);
    }
    if (found === null) return nextLookMs(search);

    pass(rotation, found);
    rotation.dueByMs = found.checkpoint === null ? Number.POSITIVE_INFINITY : Math.min(rotation.dueByMs, logTimeMs);

    const byTopic = this.#rotations.get(group) ?? new WeakMap<TopicState, Rotation>();
    byTopic.set(topic, rotation);
    this.#rotations.set(group, byTopic);
    return found;
  }

  /**
   * The log time from which the group has a due job in any queue; 0: now. A closed broker group asks for a loan only
   * then. A job also counts if it only waits for the limit that all keys have by default.
   */
  dueAtMs(topic: TopicState, request: ServedRequest, logTimeMs: number): number {
    const search = this.#begin(topic, { ...request, queueId: -1 }, logTimeMs, false);
    const isHeldByKeys = (queue: QueueState): boolean => {
      const popped = this.#state.pop.queue(request.group, topic.id, queue.queueId);
      return popped !== undefined && countHeldByKeys(queue, popped, logTimeMs).common > 0;
    };

    const due = request.perKey === undefined ? this.#findDue(search, 0) : this.#findBids(search);
    const found = due ?? this.#findNew(search, 0);
    return found !== null || topic.queues.some(isHeldByKeys) ? 0 : nextLookMs(search);
  }

  /**
   * The sources whose messages may join those of `origin` in one answer. If a queue has both new messages and retries,
   * it offers the kind that `origin` has. The caller reserves the messages of each source before it asks for the next,
   * and stops at a source that it cannot use. The next pop begins at that source.
   */
  *further(origin: PopSource, request: ServedRequest, logTimeMs: number): Iterable<PopSource> {
    const { group, queue: first } = origin;
    const { topic } = first;
    const search = this.#begin(topic, request, logTimeMs, false);
    const rotation = this.#rotations.get(group)?.get(topic);
    const hasPriorities = topic.priorities > 0;
    const { length } = topic.queues;

    for (let i = 1; i <= length; i++) {
      const queueId = hasPriorities ? length - i : (first.queueId + i) % length;
      const queue = topic.queues[queueId] as QueueState;
      const source = queue === first ? null : this.#furtherIn(search, queue, origin.checkpoint !== null);
      if (source !== null) {
        const { step } = source;
        const mayJoin = step === 'take' || step === 'retry' || (step === 'pick' && request.byKey !== undefined);
        if (!mayJoin) return;

        yield source;
        if (rotation !== undefined) pass(rotation, source);
      }
      if (hasPriorities && this.#holdsUpLower(search, queue)) return;
    }
  }

  /** For the step `retry`: its job, and those that can join it. Call it in the turn in which the source was found. */
  retriesAt(source: RetrySource, request: ServedRequest, logTimeMs: number, maxMessages: number): RetryChoice {
    const { group, queue, checkpoint } = source;
    const popped = this.#state.pop.queue(group, queue.topic.id, queue.queueId) as PopQueue;
    const skipped = this.#skipped(queue, popped, this.#begin(queue.topic, request, logTimeMs, false));
    const mayJoin = mayJoinIn(queue, request);

    const isFree = (other: Checkpoint): boolean =>
      other.invisibleUntilMs <= logTimeMs && mayJoin(other) && !skipped.has(other.id);
    return new RetryChoice(queue, checkpoint, dueNear(popped, checkpoint, logTimeMs), isFree, maxMessages);
  }

  /**
   * Where a pop can take messages before they are stored: in the queues in which its group has taken all others. There
   * are none unless the pop would get those messages whatever they contain. A fair group also needs leavesNoChoice().
   * @param growing the queues for which sends are proposed
   */
  *ahead(
    topic: TopicState,
    growing: Iterable<QueueState>,
    request: ServedRequest,
    logTimeMs: number,
  ): Iterable<Omit<Take, 'count'>> {
    const { group, queueId, ordered, tagHashes, filter } = request;
    if (ordered || isLimitedByKey(request) || tagHashes.length > 0 || filter !== undefined) return;
    // An arriving message may have a paused key.
    if (request.perKey?.ofKeys !== undefined) return;

    const search = topic.priorities === 0 ? null : this.#begin(topic, request, logTimeMs, false);
    for (const queue of search?.queues.toReversed() ?? growing) {
      if (search !== null && this.#holdsUpLower(search, queue)) return;

      const popped = this.#state.pop.queue(group, topic.id, queue.queueId);
      const initial = request.from === 'first' ? queue.minOffset : WHOLE_QUEUE;
      const reservedTo = this.#reservations.cursor(group, queue);
      const from = reservedTo ?? this.#state.pop.cursor(group, topic.id, queue.queueId, initial);

      const isCaughtUp = from >= queue.nextOffset && from !== WHOLE_QUEUE && (popped?.waiting.size ?? 0) === 0;
      const isRequested = queueId < 0 || queueId === queue.queueId;
      if (isCaughtUp && isRequested) yield { queue, from };
    }
  }

  /**
   * Whether a fair group may take arriving messages without their keys: none can belong to a key that is held back, and
   * no other job of the queue could start in their place.
   * @param taken number of those messages in this queue; may be 0
   * @param end where the queue is going to end
   */
  leavesNoChoice(queue: QueueState, taken: number, end: number, request: ServedRequest, logTimeMs: number): boolean {
    const { group } = request;
    const reservedTo = this.#reservations.cursor(group, queue);
    const from = reservedTo ?? this.#state.pop.cursor(group, queue.topic.id, queue.queueId, queue.minOffset);
    if (from + taken !== end) return false;

    const popped = this.#state.pop.queue(group, queue.topic.id, queue.queueId);
    if (popped === undefined || (taken === 0 && !popped.isPopping())) return true;

    const index = this.#indexOf(popped, { request, logTimeMs });
    return !index.hasUnread && !index.hasReady && (taken === 0 || !index.hasThrottledKey);
  }

  /** For LookAhead: up to `count` queues in which a fair group has keys to read, from the queue `first` on. */
  toPrepare(topic: TopicState, request: ServedRequest, logTimeMs: number, first: number, count: number): PopSource[] {
    const search = this.#begin(topic, request, logTimeMs, false);
    const { queues } = search;

    const sources: PopSource[] = [];
    for (let searched = 0; searched < queues.length && sources.length < count; searched++) {
      const queue = queues[(first + searched) % queues.length] as QueueState;
      const source = this.#newIn(search, queue);
      if (source?.step === 'prepare') sources.push(source);
    }
    return sources;
  }

  #begin(topic: TopicState, request: ServedRequest, logTimeMs: number, withoutSuspects: boolean): Search {
    const { group, queueId } = request;
    const queues = queueId >= 0 ? [topic.queues[queueId] as QueueState] : topic.queues;
    const resting = this.#resting.size === 0 ? undefined : this.#resting.get(keyOf(group, topic));
    const nowMs = resting === undefined ? 0 : this.#clock.monotonicMs();

    const never = Number.POSITIVE_INFINITY;
    return {
      request,
      queues,
      logTimeMs,
      withoutSuspects,
      queueEnds: null,
      resting,
      nowMs,
      visibleMs: never,
      restEndMs: never,
    };
  }

  #newIn(search: Search, queue: QueueState): PopSource | null {
    search.queues = [queue];
    return this.#findNew(search, 0);
  }

  #furtherIn(search: Search, queue: QueueState, prefersRetries: boolean): PopSource | null {
    const fresh = this.#newIn(search, queue);
    if (fresh !== null && !prefersRetries) return fresh;

    const due = this.#findDue(search, 0);
    return due?.step === 'retry' ? due : fresh;
  }

  /** Whether a queue has messages that must be delivered before those of a lower priority. */
  #holdsUpLower(search: Search, queue: QueueState): boolean {
    return (
      this.#newIn(search, queue) !== null || this.#findDue(search, 0) !== null || this.#isAboutToFree(search, queue)
    );
  }

  /**
   * Finds an urgent job that may start. With order by key, an urgent job waits for the earlier messages of its key, so
   * this may instead find the pick or the read of keys that brings its start nearer. A fair group does not need this,
   * because its indexes offer urgent jobs first.
   */
  #findUrgent(search: Search, rotation: Rotation): PopSource | null {
    const { request } = search;
    // At the log time URGENT_MS, only urgent jobs are visible.
    const urgent = this.#findDue({ ...search, logTimeMs: URGENT_MS }, rotation.nextDue);
    if (urgent !== null || request.byKey === undefined) return urgent;

    const queues = search.queues.filter(({ topic, queueId }) => {
      const popped = this.#state.pop.queue(request.group, topic.id, queueId);
      return popped?.hasExpired(URGENT_MS) === true && this.#indexOf(popped, search).leadsToUrgent;
    });
    return this.#findNew({ ...search, queues }, 0);
  }

  /** Alternates between retries and new messages, by the credit of the rotation. */
  #findInRotation(search: Search, rotation: Rotation): PopSource | null {
    const due = this.#findDue(search, rotation.nextDue);
    const hasCredit = due !== null && rotation.credit > 0 && due.checkpoint.invisibleUntilMs <= rotation.dueByMs;
    if (due !== null && (hasCredit || this.#isCrowded(due))) return due;
    return this.#findNew(search, rotation.nextNew) ?? due;
  }

  /** For a topic with priorities, where each priority has one queue and the last queue has the highest. */
  #findHighest(search: Search, rotation: Rotation): PopSource | null {
    for (const queue of search.queues.toReversed()) {
      search.queues = [queue];
      const found = this.#findInRotation(search, rotation);
      if (found !== null || this.#isAboutToFree(search, queue)) return found;
    }
    return null;
  }

  /**
   * Whether another pop has reserved more of the queue than it may deliver: the whole queue, or a checkpoint of which
   * it takes a part. The end of that reservation wakes the parked pops, so they wait for it. If they went on to a lower
   * priority, a backlog that is read from files would get only the share of one consumer.
   */
  #isAboutToFree({ request: { group }, queueEnds }: Search, queue: QueueState): boolean {
    if (queueEnds !== null && !this.#reservations.concernOlder(group, queue.topic, queue.queueId, queueEnds)) {
      return false;
    }
    if (this.#reservations.cursor(group, queue) === WHOLE_QUEUE) return true;

    const checkpoints = this.#state.pop.queue(group, queue.topic.id, queue.queueId)?.checkpoints;
    return this.#reservations.splitting(group, queue).some((id) => checkpoints?.has(id));
  }

  /**
   * For a fair group: asks the key index of each queue for its best job, and sorts these bids. The source names the
   * queue of the best bid, but ../by-key/fair-choice.ts chooses among all of them.
   */
  #findBids(search: Search): PopSource | null {
    const { request, queues, logTimeMs } = search;
    const { group } = request;

    const bids: Bid[] = [];
    for (const queue of queues) {
      const popped = this.#state.pop.queue(group, queue.topic.id, queue.queueId);
      if (popped?.isPopping() !== true || hasTrimmed(queue, popped)) continue;
      if (isResting(search, queue)) continue;

      const index = this.#indexOf(popped, search);
      const skipped = this.#skipped(queue, popped, search);

      // A checkpoint can be left without messages, by acknowledgements during its redelivery. No key would offer it,
      // and it would hold the group's offset back for ever. The step `redeliver` ends it.
      const empty = popped.firstIfEmpty(logTimeMs);
      if (empty !== null && !skipped.has(empty.id)) {
        return { group, queue, from: 0, step: 'redeliver', checkpoint: empty };
      }

      // Near the limit on checkpoints, due retries go first, because each new job may fail and need another checkpoint.
      const prefersRetries = popped.hasExpired(logTimeMs) && this.#isCrowded({ group, queue });
      const onlyRetries = prefersRetries && index.offer({ skipped, onlyRetries: true }) !== null;
      const filter = { skipped, onlyRetries };
      const offer = index.offer(filter);
      if (offer !== null) bids.push({ queue, index, filter, offer, mayJoin: mayJoinIn(queue, request) });
    }

    const [best] = bids.sort(byBid);
    if (best === undefined) return null;
    return { group, queue: best.queue, from: 0, step: 'chooseFairly', checkpoint: null, bids };
  }

  /**
   * The key index of a queue, brought up to date with the time, the pop's limits and the seals. It is made if missing.
   */
  #indexOf(popped: PopQueue, { request, logTimeMs }: Pick<Search, 'request' | 'logTimeMs'>): KeyIndex {
    const index = KeyIndex.for(popped, request, logTimeMs);
    index.stopAt(barriersFor(this.#state.seals, popped.topicId, popped.queueId, request));
    this.#state.pop.room.noteKeys(popped, index.keys.size);
    return index;
  }

  /** Finds a checkpoint whose messages are visible again. It tries the queues in rotation, from number `first` on. */
  #findDue(search: Search, first: number): RetrySource | null {
    const { request, queues, logTimeMs } = search;
    const { group, ordered } = request;
    const ofGroup = this.#state.pop.queuesOf(group);

    for (let searched = 0; searched < queues.length; searched++) {
      const queue = queues[(first + searched) % queues.length] as QueueState;
      const popped = ofGroup?.get(queueKey(queue.topic.id, queue.queueId));
      if (popped?.hasExpired(logTimeMs) !== true || isResting(search, queue)) continue;

      const skipped = this.#skipped(queue, popped, search);
      const checkpoint = ordered ? popped.firstIfExpired(logTimeMs, skipped) : popped.expired(logTimeMs, skipped);
      if (checkpoint === null) continue;

      const step = mayJoinIn(queue, request)(checkpoint) ? 'retry' : 'redeliver';
      return { group, queue, from: 0, step, checkpoint };
    }
    return null;
  }

  /**
   * Finds messages that were never delivered, or the step that leads to them. It tries the queues in rotation, from
   * number `first` on. If it finds nothing, it records in `search` when to search again.
   */
  #findNew(search: Search, first: number): PopSource | null {
    const { request, queues, resting, nowMs } = search;
    const ofGroup = this.#state.pop.queuesOf(request.group);

    for (let searched = 0; searched < queues.length; searched++) {
      const queue = queues[(first + searched) % queues.length] as QueueState;
      const restsUntilMs = resting?.get(queue.queueId);
      if (restsUntilMs !== undefined && restsUntilMs > nowMs) {
        search.restEndMs = Math.min(search.restEndMs, restsUntilMs);
        continue;
      }

      const popped = ofGroup?.get(queueKey(queue.topic.id, queue.queueId));
      const found = this.#unpopped(queue, popped, search);
      if (found !== null) {
        return this.#isOvertaken(found, popped) ? { ...found, step: 'forget', checkpoint: null } : found;
      }

      if (popped !== undefined) {
        const visibleMs = this.#nextVisibleMs(queue, popped, search);
        search.visibleMs = Math.min(search.visibleMs, visibleMs);
      }
    }
    return null;
  }

  #nextVisibleMs(queue: QueueState, popped: PopQueue, search: Search): number {
    const { ordered, perKey } = search.request;
    if (perKey === undefined) return popped.nextVisibleMs(ordered, this.#skipped(queue, popped, search));
    return KeyIndex.of(popped)?.nextChangeMs ?? Number.POSITIVE_INFINITY;
  }

  /**
   * Whether members have consumed the queue since the last pop. A take from the old cursor would move their committed
   * offset back.
   */
  #isOvertaken({ group, queue, from }: PopSource, popped: PopQueue | undefined): boolean {
    const key = queueKey(queue.topic.id, queue.queueId);
    const committed = this.#state.groups.named(group)?.offsets.get(key) ?? 0;
    return committed > from && (popped?.checkpoints.size ?? 0) === 0;
  }

  /**
   * The checkpoints that this pop may not deliver again: reserved ones, suspects if its consumer has one, and with
   * order by key those that wait for an earlier message of their key.
   */
  #skipped(queue: QueueState, popped: PopQueue, { request, withoutSuspects, logTimeMs }: Search): Skipped {
    const { group, checkpoints } = popped;
    const reserved = this.#reservations.checkpoints(group, queue);

    // In a fair group, the index offers only retries whose keys are free.
    const checksKeys = request.byKey !== undefined && request.perKey === undefined;
    if (!withoutSuspects && !checksKeys) return reserved;

    const waitsForKey = (checkpoint: Checkpoint): boolean => {
      if (!checksKeys || checkpoint.left === 0) return false;
      const firsts = KeyIndex.of(popped)?.firstsIn(checkpoint, queue.minOffset) ?? 0;
      return firsts === 0;
    };
    const isWithheld = (checkpoint: Checkpoint): boolean => {
      if (checkpoint.invisibleUntilMs > logTimeMs) return false;
      return (withoutSuspects && mayBeSuspect(checkpoint)) || waitsForKey(checkpoint);
    };
    return { has: (id) => reserved.has(id) || isWithheld(checkpoints.get(id) as Checkpoint) };
  }

  /**
   * Each failed message has a checkpoint. If most messages fail, new ones must wait before the limits refuse their
   * retries.
   */
  #isCrowded({ group, queue }: Pick<PopSource, 'group' | 'queue'>): boolean {
    return this.#state.pop.fullness(group, queue.topic.id, queue.queueId) >= CROWDED;
  }

  /** Call it for each delivery. New messages set the credit of the rotation, and retries use it up. */
  count({ group, queue, checkpoint }: PopSource, messages: number): void {
    const rotation = this.#rotations.get(group)?.get(queue.topic);
    if (rotation === undefined) return;
    rotation.credit = checkpoint === null ? messages : Math.max(0, rotation.credit - messages);
  }

  /** The next search for new messages begins at this queue again. */
  stayAt({ group, queue }: PopSource): void {
    const rotation = this.#rotations.get(group)?.get(queue.topic);
    if (rotation !== undefined) rotation.nextNew = queue.queueId;
  }

  /** Skips a queue for REST_MS after a failed read: damage is being repaired, or there are too many reads at once. */
  rest(group: string, queue: QueueState): void {
    const now = this.#clock.monotonicMs();

    // The entry of a queue that is never popped again would stay. A pass in each call would take quadratic time.
    if (now >= this.#sweepMs) {
      for (const [key, resting] of this.#resting) {
        for (const [queueId, untilMs] of resting) {
          if (untilMs <= now) resting.delete(queueId);
        }
        if (resting.size === 0) this.#resting.delete(key);
      }
      this.#sweepMs = now + REST_MS;
    }

    const key = keyOf(group, queue.topic);
    this.#resting.getOrInsertComputed(key, () => new Map()).set(queue.queueId, now + REST_MS);
  }

  /** Whether one of the requested queues rests. */
  skipsAny(topic: TopicState, request: ServedRequest): boolean {
    if (this.#resting.size === 0) return false;
    const search = this.#begin(topic, request, 0, false);
    return search.queues.some((queue) => isResting(search, queue));
  }

  /** Includes queues whose rest is over, until they are removed. */
  get restingCount(): number {
    return [...this.#resting.values()].reduce((count, { size }) => count + size, 0);
  }

  /** The messages of the queue that the group has never popped, if it may take them now. */
  #unpopped(queue: QueueState, popped: PopQueue | undefined, search: Search): PopSource | null {
    const { request } = search;
    const { group, ordered, from } = request;
    const { pop } = this.#state;
    const topicId = queue.topic.id;
    const reservedTo = this.#reservations.cursor(group, queue);
    const isReserved = reservedTo !== undefined;
    if (isKeyed(request) || (popped?.waiting.size ?? 0) > 0) {
      return this.#waiting(queue, popped, search, isReserved);
    }

    const takenTo = reservedTo ?? Math.max(popped?.cursor ?? 0, queue.minOffset);
    if (takenTo >= queue.nextOffset) return null;
    if (ordered && (isReserved || (popped?.first() ?? null) !== null)) return null;

    const initial = from === 'first' ? queue.minOffset : queue.nextOffset;
    const cursor =
      reservedTo === undefined ? pop.cursor(group, topicId, queue.queueId, initial) : queue.gaps.skip(reservedTo);
    const end = endForPop(this.#state.seals, queue, request);
    return cursor < end ? { group, queue, from: cursor, step: 'take', checkpoint: null } : null;
  }

  /**
   * Takes the place of #unpopped() for a pop that looks at keys, and for a queue in which messages wait before the
   * cursor. The step is `pick` if some of these can be delivered, and `prepare` if that needs a look or a read of keys.
   * @param isBusy another pop has reserved new messages of the queue, or all of it
   */
  #waiting(queue: QueueState, popped: PopQueue | undefined, search: Search, isBusy: boolean): PopSource | null {
    const { request, queueEnds } = search;
    const { group, ordered, perKey } = request;
    const { pop } = this.#state;
    const initial = request.from === 'first' ? queue.minOffset : queue.nextOffset;
    const from = pop.cursor(group, queue.topic.id, queue.queueId, initial);
    const isTrimmed = hasTrimmed(queue, popped);

    let step: KeyedStep | null = null;
    if (isKeyed(request)) {
      const needsIndex = popped !== undefined && (popped.isPopping() || popped.watcher !== null);
      const index = needsIndex ? this.#indexOf(popped, search) : null;
      // An urgent job cannot start until the keys before it are read, so that read goes before the ready keys.
      const readsFirst = index?.hasUnreadBeforeUrgent === true && !isBusy && pop.room.keysFor(popped) > 0;
      // A fair group never picks here: its ready keys are served through #findBids().
      if (perKey === undefined && index?.hasReady === true && !isTrimmed && !readsFirst) {
        step = 'pick';
      } else if (!isBusy) {
        const end = endForPop(this.#state.seals, queue, request);
        // An overdue pop reads only the keys of messages that were stored when its wait ended.
        const isOwed = queueEnds === null || firstToPrepare(queue, popped, from) < (queueEnds[queue.queueId] ?? 0);
        if (isOwed && needsPreparing(queue, popped, from, pop.room, end)) step = 'prepare';
      }
    } else if (popped !== undefined && !isBusy) {
      // This pop ignores keys, but an earlier pop by key or an urgent job has left messages waiting. With order by
      // queue, they must wait until the checkpoint before them is finished.
      const isBlocked = ordered && popped.first() !== null && popped.waitingBeforeUrgent === 0;
      if (!isBlocked) step = isTrimmed ? 'prepare' : 'pick';
    }

    return step === null ? null : { group, queue, from, checkpoint: null, step };
  }

  /**
   * Call it when a group may have been deleted, or its first take has failed. Short-lived groups would otherwise fill
   * the leader's memory.
   */
  forgetIfMissing(group: string): void {
    if (this.#state.groups.named(group) === undefined) this.#rotations.delete(group);
  }

  clear(): void {
    this.#resting.clear();
    this.#rotations.clear();
  }
}

const newRotation = (): Rotation => ({ nextNew: 0, nextDue: 0, credit: 1, dueByMs: Number.POSITIVE_INFINITY });

/** The next search for this kind of messages begins behind the source. */
function pass(rotation: Rotation, { queue, checkpoint }: PopSource): void {
  if (checkpoint === null) rotation.nextNew = queue.queueId + 1;
  else rotation.nextDue = queue.queueId + 1;
}

const isResting = ({ resting, nowMs }: Search, { queueId }: QueueState): boolean =>
  (resting?.get(queueId) ?? nowMs) > nowMs;
const nextLookMs = ({ visibleMs, logTimeMs, restEndMs, nowMs }: Search): number =>
  Math.min(visibleMs, logTimeMs + Math.ceil(restEndMs - nowMs));
const keyOf = (group: string, { id }: TopicState): string => `${id} ${group}`;
