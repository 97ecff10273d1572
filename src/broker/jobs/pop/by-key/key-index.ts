import { SortedList } from '../../../../base/sorted-list.ts';
import { mayHave } from '../../../rescaling/seals/state/key-filter.ts';
import type { LimitShare } from '../../controls/state/limit-share.ts';
import { type Checkpoint, Phase } from '../state/checkpoints.ts';
import { OffsetRuns } from '../state/offset-runs.ts';
import type { PopQueue, QueueWatcher, Skipped } from '../state/pop-queue.ts';
import {
  type EndState,
  type Job,
  type JobState,
  Key,
  NO_KEY,
  type Rule,
  type RuleSource,
  type WaitReason,
} from './key.ts';
import { KeyFifos } from './key-fifos.ts';
import { KeyRates } from './key-rates.ts';
import { KeylessTenant } from './keyless-tenant.ts';
import { OwnKeys } from './own-keys.ts';
import type { Barrier, ServedRequest } from './pop-order.ts';

/**
 * A fair group keeps the order of keys for this time after a pop has asked for it. Mixed consumers would change the
 * rule at each pop.
 */
const ORDERED_MS = 10_000;

/** Jobs that one call of advance() makes due. After a pause, the time of all retries can be over. */
const DUE_AT_ONCE = 256;

/** The jobs that one pop may get: none of the `skipped` checkpoints, and with `onlyRetries` no new message. */
export interface JobFilter {
  readonly skipped: Skipped;
  readonly onlyRetries: boolean;
}

/**
 * The job that a queue would deliver next. Its *tenant* is the unit that fairness serves: the job's key, or all jobs
 * without a key together (keyless-tenant.ts).
 */
export interface Offer extends Omit<Job, 'state'> {
  /** The jobs that its tenant has in progress. */
  readonly inProgress: number;
  readonly tenantTicket: number;
  /** The ticket of its key in this queue. Jobs without a key have one tenant, and this lets their queues rotate. */
  readonly ticket: number;
}

/** The better offer comes first. */
export const byOffer = (a: Offer, b: Offer): number =>
  a.inProgress - b.inProgress || a.tenantTicket - b.tenantTicket || a.ticket - b.ticket;

/** A key with an urgent job is sorted as if it had this many jobs in progress, so it comes before all others. */
const URGENT_RANK = -1;

const byPlace = (a: Key, b: Key): number => a.rank - b.rank || a.order - b.order;
/** A key draws a ticket whenever it is served. Tickets are compared across queues. Only their order has a meaning. */
let lastTicket = 0;

/**
 * The ordering keys of one group's unfinished messages in one queue. Pops with order by key or fairness ask it which
 * job may start next (keyed-pops.ts has the overview). This is only the leader's memory, and apply keeps it up to date.
 *
 * A message whose key is known is either in the FIFO of its key, or a `Job` (key.ts). The keys of checkpoints are read
 * first, and nothing is offered before all are known. Those of waiting messages are then read in the order of the
 * offsets. So the counts and the head of a known key are final, and the index can serve pops while it is still being
 * read from the log. An urgent job is the exception: it gets its checkpoint while earlier messages may be unread. So in
 * order by key, it is not offered until those are read.
 *
 * Each change of a key ends with #file(), which puts it where its rule says: among the ready keys, among those that
 * wait for a time, or in no list until its next change.
 */
export class KeyIndex implements QueueWatcher {
  expectsTakesTo = 0;
  readonly #queue: PopQueue;
  /** By hash. A key is removed when it has no unfinished message, and its rate has recovered. */
  readonly #keys = new Map<number, Key>();
  readonly #fifos = new KeyFifos();
  /** By offset. A job is removed when it is finished, or goes back into its FIFO. */
  readonly #jobs = new Map<number, Job>();
  /** The messages whose keys must be read before any offer: those in checkpoints, and those with a doubtful id. */
  readonly #unreadStarted = new OffsetRuns();
  /** The keys of the waiting messages before this offset are read. */
  #readTo = 0;
  /**
   * Ids of keys that may stand for other keys now, because the list of keys with their own limits has changed
   * (own-keys.ts). Their FIFOs are searched from #doubtfulFrom on, and the messages in them count as unread again.
   */
  readonly #doubtful = new Set<number>();
  #doubtfulFrom = 0;
  #ownKeys: OwnKeys;
  /** The highest offset that an urgent job has had. */
  #lastUrgent = -1;
  /** The keys that may start a job, best first, and those of them with a retry that is due. */
  readonly #ready = new SortedList(byPlace);
  readonly #retrying = new SortedList(byPlace);
  /**
   * The keys that wait for their rate, and the keys without messages whose rate has not recovered yet. Their rank is
   * the log time at which that wait ends.
   */
  readonly #timed = new SortedList(byPlace);
  /** The keys that a handler has backed off, or that have too many retries, even if none of their jobs waits. */
  readonly #stopped = new Set<Key>();
  readonly #rates: KeyRates;
  /** Chosen jobs that do not count towards the rate. */
  readonly #exempt = new WeakSet<Job>();
  #rule: Rule;
  /** The seals at which some keys of this queue must wait. */
  #barriers: readonly Barrier[] = [];
  /** null: the group is not fair. */
  #keyless: KeylessTenant | null;
  readonly #held: Record<RuleSource, number> = { common: 0, own: 0, paused: 0 };
  /** Log time until which each key keeps its order (ORDERED_MS). */
  #orderedUntilMs = Number.NEGATIVE_INFINITY;
  /** The log time up to which the states of the jobs are right. */
  #nowMs: number;

  private constructor(queue: PopQueue, { perKey }: ServedRequest, logTimeMs: number) {
    this.#queue = queue;
    this.#nowMs = logTimeMs;
    this.#rule = { isOrdered: perKey === undefined, limit: perKey };
    this.#keyless = KeylessTenant.of(perKey);
    this.#ownKeys = OwnKeys.of(perKey);
    this.#rates = new KeyRates(perKey, Math.min(logTimeMs, queue.lastDeliveryMs));
    for (const checkpoint of queue.checkpoints.values()) this.placed(checkpoint);
  }

  /** null: the queue has none yet, or has lost it by a reset, a change of leader or a pop that ignores keys. */
  static of(queue: PopQueue | undefined): KeyIndex | null {
    return queue?.watcher instanceof KeyIndex ? queue.watcher : null;
  }

  /** The index as a pop sees it now. A missing one is made. */
  static for(queue: PopQueue, request: ServedRequest, logTimeMs: number): KeyIndex {
    const index = KeyIndex.of(queue) ?? new KeyIndex(queue, request, logTimeMs);
    queue.watcher = index;
    index.advance(logTimeMs);
    index.#follow(request);
    return index;
  }

  // ---- rule and time ------------------------------------------------------------------------------------------------

  /** A new object after each change. */
  get rule(): Rule {
    return this.#rule;
  }

  /** Adopts the order and the limits with which a pop is served. */
  #follow({ byKey, perKey: limit }: ServedRequest): void {
    if (byKey !== undefined) this.#orderedUntilMs = this.#nowMs + ORDERED_MS;
    const isOrdered = this.#nowMs < this.#orderedUntilMs;
    if (isOrdered === this.#rule.isOrdered && limit === this.#rule.limit) return;
    const keepsPlaces = (limit === undefined) === (this.#rule.limit === undefined);
    this.#rule = { isOrdered, limit };
    this.#keyless = KeylessTenant.of(limit);
    this.#followOwnKeys(OwnKeys.of(limit));
    this.#rates.change(limit, this.#keys.values(), this.#nowMs);
    // Two keys must never have the same sort key in a list, but the sort keys with and without fairness may coincide.
    if (!keepsPlaces) for (const key of this.#keys.values()) this.#place(key, null, 0, 0);
    for (const key of this.#keys.values()) this.#file(key);
  }

  get ownKeys(): OwnKeys {
    return this.#ownKeys;
  }

  #followOwnKeys(ownKeys: OwnKeys): void {
    if (ownKeys === this.#ownKeys) return;

    for (const id of ownKeys.changedSince(this.#ownKeys)) {
      const key = this.#keys.get(id);
      if (key === undefined) continue;

      for (const offset of key.started.all) this.#markUnread(offset);
      if (key.fifo.length === 0) continue;
      this.#doubtfulFrom = this.#doubtful.size === 0 ? key.fifo.head : Math.min(this.#doubtfulFrom, key.fifo.head);
      this.#doubtful.add(id);
    }

    this.#ownKeys = ownKeys;
    for (const [id, key] of this.#keys) key.own = ownKeys.limits.get(id);
  }

  /** Sets the seals at which keys must wait. Call it before the index is asked for offers. */
  stopAt(barriers: readonly Barrier[]): void {
    const old = this.#barriers;
    if (
      barriers.length === old.length &&
      barriers.every(({ end, unfinishedKeys }, i) => end === old[i]?.end && unfinishedKeys === old[i].unfinishedKeys)
    )
      return;
    this.#barriers = barriers;
    for (const key of this.#keys.values()) if (key.isBarred !== this.#isBarred(key)) this.#file(key);
  }

  /** The messages that wait at a seal. It passes over all keys. */
  countBarred(): number {
    let count = 0;
    for (const { isBarred, fifo } of this.#keys.values()) if (isBarred) count += fifo.length;
    return count;
  }

  #isBarred({ fifo, isKeyless }: Key): boolean {
    if (this.#barriers.length === 0 || fifo.length === 0 || isKeyless) return false;
    return this.#barriers.some(
      ({ end, unfinishedKeys }) =>
        fifo.head >= end && (unfinishedKeys === undefined || mayHave(unfinishedKeys, fifo.hash)),
    );
  }

  /**
   * Makes the jobs due whose invisible time is over, and the keys ready whose rate has recovered. After DUE_AT_ONCE
   * jobs, the index stays at an earlier time until the next call. That only holds keys back for longer.
   */
  advance(logTimeMs: number): void {
    if (logTimeMs <= this.#nowMs) return;
    let left = DUE_AT_ONCE;
    let endMs = logTimeMs;
    for (const checkpoint of this.#queue.visibleAfter(this.#nowMs)) {
      if (checkpoint.invisibleUntilMs > endMs) break;
      this.#nowMs = checkpoint.invisibleUntilMs;
      for (const offset of checkpoint.offsetsLeft()) {
        const job = this.#jobs.get(offset);
        if (job !== undefined && job.state !== 'finishing') this.#settle(job.key, offset, checkpoint);
      }
      left -= checkpoint.left;
      if (left <= 0) endMs = this.#nowMs;
    }
    this.#nowMs = endMs;
    for (let key = this.#timed.first; key !== undefined && key.rank <= endMs; key = this.#timed.first) this.#file(key);
  }

  /** The log time at which advance() next changes something; Infinity: never. */
  get nextChangeMs(): number {
    const [next] = this.#queue.visibleAfter(this.#nowMs);
    return Math.min(
      next?.invisibleUntilMs ?? Number.POSITIVE_INFINITY,
      this.#timed.first?.rank ?? Number.POSITIVE_INFINITY,
    );
  }

  // ---- reading keys -------------------------------------------------------------------------------------------------

  /** Whether the keys of all messages in checkpoints are read, and no key is in doubt. */
  get knowsStarted(): boolean {
    return this.#unreadStarted.size === 0 && this.#doubtful.size === 0;
  }

  get hasUnread(): boolean {
    return !this.knowsStarted || this.#queue.waiting.firstFrom(this.#readTo) < this.#queue.cursor;
  }

  /** The keys of all messages before this offset are read. */
  get firstUnread(): number {
    return this.knowsStarted ? Math.min(this.#queue.waiting.firstFrom(this.#readTo), this.#queue.cursor) : 0;
  }

  /** For order by key: whether an urgent job cannot start, because an unread message before it may have its key. */
  get hasUnreadBeforeUrgent(): boolean {
    return this.#hasUnreadBefore(this.#lastUrgent);
  }

  #hasUnreadBefore(offset: number): boolean {
    return this.#readTo < offset && this.#queue.waiting.firstFrom(this.#readTo) < offset;
  }

  /** Whether a job is the oldest unfinished message of its key. */
  #isFirst({ key, offset, checkpoint }: Job): boolean {
    return key.first === offset && !(checkpoint?.isUrgent === true && this.#hasUnreadBefore(offset));
  }

  /** The messages whose keys must be read next, ascending. During a search of doubtful FIFOs, it may find none yet. */
  unread(count: number): number[] {
    if (this.knowsStarted) return this.#queue.waiting.lowest(count, undefined, this.#readTo);

    if (this.#unreadStarted.size === 0) this.#searchDoubtful(count);
    return this.#unreadStarted.lowest(count);
  }

  /** It goes in steps, because a FIFO can have a million messages. */
  #searchDoubtful(count: number): void {
    const offsets = this.#queue.waiting.lowest(count, undefined, this.#doubtfulFrom);
    for (const offset of offsets)
      if (this.#doubtful.has(this.#fifos.hashOf(offset) ?? NO_KEY)) this.#markUnread(offset);

    this.#doubtfulFrom = (offsets.at(-1) ?? this.#readTo) + 1;
    if (this.#doubtfulFrom >= this.#readTo) this.#doubtful.clear();
  }

  #markUnread(offset: number): void {
    if (!this.#unreadStarted.has(offset)) this.#unreadStarted.add(offset, offset + 1);
  }

  /**
   * Records the key of a message. Call it for the offsets from unread(), in their order; the last ones may be left out.
   * The messages may have been delivered or finished during the read.
   */
  learn(offset: number, hash: number): void {
    if (this.#unreadStarted.delete(offset)) this.#assign(offset, hash);
    else if (offset >= this.#readTo && this.#queue.waiting.has(offset)) {
      this.#readTo = offset + 1;
      this.#enqueue(this.#keyOf(hash), offset);
    }
  }

  /** Gives a message its key, or moves it there from a key with which it has shared a hash. */
  #assign(offset: number, hash: number): void {
    const job = this.#jobs.get(offset);
    const known = job?.key.fifo.hash ?? this.#fifos.hashOf(offset);
    if (known === hash) return;

    if (job !== undefined) {
      // The object must stay the same, because a pending delivery or acknowledgement refers to it.
      this.#end(job);
      job.key = this.#keyOf(hash);
      this.#set(job);
    } else if (known !== undefined) {
      this.#file(this.#dequeue(offset) as Key);
      this.#enqueue(this.#keyOf(hash), offset);
    } else {
      const checkpoint = this.#queue.checkpointWith(offset);
      if (checkpoint !== undefined) this.#settle(this.#keyOf(hash), offset, checkpoint);
    }
  }

  #enqueue(key: Key, offset: number): void {
    this.#fifos.add(key.fifo, offset);
    this.#file(key);
  }

  /** For a message that was delivered before its key was read. Its key counts as served. */
  learnTaken(offset: number, hash: number): void {
    if (!this.#unreadStarted.has(offset)) return;
    const key = this.#keyOf(hash);
    key.ticket = ++lastTicket;
    if (key.isKeyless && this.#keyless !== null) this.#keyless.ticket = key.ticket;
    this.learn(offset, hash);
  }

  /** Forgets up to `count` waiting messages that retention has deleted. @returns whether more are left */
  forgetBelow(minOffset: number, count: number): boolean {
    for (let left = count; left > 0 && this.#fifos.first < minOffset; left--) this.finished(this.#fifos.first);
    return this.#fifos.first < minOffset;
  }

  #keyOf(hash: number): Key {
    let key = this.#keys.get(hash);
    if (key === undefined) {
      key = new Key(hash, ++lastTicket);
      key.own = this.#ownKeys.limits.get(hash);
      this.#keys.set(hash, key);
    }
    return key;
  }

  // ---- choosing -----------------------------------------------------------------------------------------------------

  get hasReady(): boolean {
    return this.knowsStarted && this.#ready.first !== undefined;
  }

  /** For order by key: whether the next read or offer brings an urgent job nearer to its start. */
  get leadsToUrgent(): boolean {
    return !this.knowsStarted || this.hasUnreadBeforeUrgent || this.#ready.first?.rank === URGENT_RANK;
  }

  /** For a fair group without limits for keys: whether a new job might have to wait for its key. */
  get hasThrottledKey(): boolean {
    return this.#rule.isOrdered || this.#stopped.size > 0;
  }

  /**
   * In a fair group, the next job of the key whose turn it is. Otherwise the oldest waiting message whose key is free.
   * It reserves nothing: choose() does.
   */
  offer(filter: JobFilter): Offer | null {
    if (!this.knowsStarted) return null;
    const keys = filter.onlyRetries ? this.#retrying : this.#ready;
    // The lists rank the jobs without a key by this queue alone, but their tenant has jobs in all queues. So their
    // offer is made separately.
    const keyless = this.#keyless === null ? undefined : this.#keys.get(NO_KEY);
    const best = this.#offerOf(
      keys.find((key) => key !== keyless && this.#nextOf(key, filter) !== undefined),
      filter,
    );
    const other = keyless?.list === this.#ready ? this.#offerOf(keyless, filter) : null;
    return best === null || (other !== null && byOffer(other, best) < 0) ? other : best;
  }

  #offerOf(key: Key | undefined, filter: JobFilter): Offer | null {
    const offset = key && this.#nextOf(key, filter);
    if (key === undefined || offset === undefined) return null;
    const { inProgress, ticket: tenantTicket } = (key.isKeyless && this.#keyless) || key;
    return {
      key,
      offset,
      checkpoint: this.#jobs.get(offset)?.checkpoint ?? null,
      inProgress: key.urgentCount > 0 ? URGENT_RANK : inProgress,
      tenantTicket,
      ticket: key.ticket,
    };
  }

  /** A retry goes before its key's FIFO. Without fairness, the search finds retries as for any pop. */
  #nextOf(key: Key, { skipped, onlyRetries }: JobFilter): number | undefined {
    const isOrdered = this.#rule.isOrdered && !key.isKeyless;
    const isFree = (offset: number): boolean => !skipped.has(this.#jobs.get(offset)?.checkpoint?.id ?? 0);
    const urgent = isOrdered || this.#rule.limit === undefined ? undefined : key.urgent?.all.find(isFree);
    if (urgent !== undefined) return urgent;

    for (const offset of this.#rule.limit === undefined ? [] : key.due.all) {
      if (isOrdered && !this.#isFirst(this.#jobs.get(offset) as Job)) break;
      if (isFree(offset)) return offset;
    }

    const isHeadFree = isOrdered ? key.isHeadNext : !key.hasTooManyRetries;
    return isHeadFree && !key.isBarred && !onlyRetries && key.fifo.length > 0 ? key.fifo.head : undefined;
  }

  /** Reserves the job of an offer that was just made. Pass it to release() when its delivery has ended. */
  choose({ key, offset, checkpoint }: Offer): Job {
    if (checkpoint === null) this.#fifos.delete(key.fifo, offset);
    key.ticket = ++lastTicket;
    const job = this.#set({ key, offset, checkpoint, state: 'chosen' });
    if (key.isKeyless) this.#keyless?.chosen(job);
    return job;
  }

  /** Spares a chosen job the charge to its key's rate. It will not run: the filter rejects it, or it has expired. */
  exempt(job: Job): void {
    this.#exempt.add(job);
  }

  /**
   * Unless it was delivered, the job can be chosen again, and its key keeps its place.
   * @param ticket that of its offer
   */
  release(job: Job, ticket: number): void {
    const { key, offset, checkpoint } = job;
    if (this.#jobs.get(offset) !== job) return;
    key.ticket = Math.min(key.ticket, ticket);
    if (key.isKeyless) this.#keyless?.released(job);
    if (checkpoint !== null) this.#settle(key, offset, checkpoint);
    else {
      if (this.#queue.waiting.has(offset)) this.#fifos.add(key.fifo, offset);
      this.#end(job);
    }
  }

  /** For order by key: the messages that must be finished before a chosen job is delivered. */
  before({ key, offset }: Job): number[] {
    return this.#rule.isOrdered && !key.isKeyless ? key.started.all.slice(0, key.started.countBelow(offset)) : [];
  }

  /**
   * An entry is proposed that ends the delivery of the messages [from, to), so they take their next state already.
   * @returns the function to call when it is applied or has failed
   */
  ending(checkpoint: Checkpoint, from: number, to: number, state: EndState): () => void {
    const jobs: Job[] = [];
    for (let offset = Math.max(from, checkpoint.baseOffset); offset < Math.min(to, checkpoint.endOffset); offset++) {
      const job = this.#jobs.get(offset);
      if (job?.state === 'running' && job.checkpoint === checkpoint) jobs.push(this.#set({ ...job, state }));
    }
    return () => {
      for (const job of jobs) if (this.#jobs.get(job.offset) === job) this.#settle(job.key, job.offset, checkpoint);
    };
  }

  /** The rate to which the delivery of a message was charged. */
  bucketAt(offset: number): LimitShare | null {
    return this.#jobs.get(offset)?.key.bucket ?? null;
  }

  /**
   * Undoes the charges of jobs that no handler has seen.
   * @param returnedTo id of the checkpoint that their return has made
   */
  refund(offsets: readonly number[], returnedTo: number, deliveredMs: number): void {
    for (const offset of new Set(offsets)) {
      const job = this.#jobs.get(offset);
      if (job?.checkpoint?.id !== returnedTo) continue;
      this.#rates.refund(job.key, deliveredMs);
      this.#file(job.key);
    }
  }

  /**
   * For order by key: how many of a checkpoint's messages, from its start, are each the oldest of their key. Only these
   * may be delivered again now.
   */
  firstsIn(checkpoint: Checkpoint, minOffset: number): number {
    if (!this.knowsStarted) return 0;
    const isFirst = (job: Job | undefined): boolean => job !== undefined && (job.key.isKeyless || this.#isFirst(job));
    const offsets = checkpoint.offsetsLeft().filter((offset) => offset >= minOffset);
    const other = offsets.findIndex((offset) => !isFirst(this.#jobs.get(offset)));
    return other < 0 ? checkpoint.left : other;
  }

  // ---- describing ---------------------------------------------------------------------------------------------------

  /** Includes keys without messages, until their rate has recovered. */
  get keys(): ReadonlyMap<number, Key> {
    return this.#keys;
  }

  /** Number of messages whose keys are known. */
  get knownCount(): number {
    return this.#fifos.size + this.#jobs.size;
  }

  /** Numbers of the messages whose keys a fair group's limits and pauses hold back now. */
  get held(): Readonly<Record<RuleSource, number>> {
    return this.#held;
  }

  waitReasonOf(key: Key): WaitReason | null {
    return key.waitReason(this.#rule, this.#rates.bucketOf(key), this.#nowMs);
  }

  /** Number of messages that wait for this one, in order by key; 0 unless it is the first of its key. */
  behind(offset: number): number {
    const key = this.#rule.isOrdered ? this.#jobs.get(offset)?.key : undefined;
    return key?.first === offset && !key.isKeyless ? key.size - 1 : 0;
  }

  /**
   * The checkpoint of the message for which this one waits in order by key; null if it is the first of its key, or that
   * is not known.
   */
  aheadOf(offset: number): Checkpoint | null {
    if (!this.#rule.isOrdered) return null;
    const key = this.#jobs.get(offset)?.key ?? this.#keys.get(this.#fifos.hashOf(offset) ?? NO_KEY);
    if (key === undefined || key.isKeyless || key.first === offset) return null;
    return this.#jobs.get(key.first)?.checkpoint ?? null;
  }

  // ---- following apply ----------------------------------------------------------------------------------------------

  placed(checkpoint: Checkpoint): void {
    if (checkpoint.isUrgent) this.#lastUrgent = Math.max(this.#lastUrgent, checkpoint.baseOffset);
    for (const offset of checkpoint.offsetsLeft()) {
      const job = this.#jobs.get(offset);
      const key = job?.key ?? this.#dequeue(offset);
      if (job?.state === 'chosen' && delivers(checkpoint, job) && !this.#exempt.has(job))
        this.#rates.charge(job.key, checkpoint.delivery.sinceMs);
      if (key !== undefined) this.#settle(key, offset, checkpoint);
      if (key === undefined || (this.#doubtful.size > 0 && this.#doubtful.has(key.fifo.hash))) this.#markUnread(offset);
    }
  }

  finished(offset: number): void {
    const job = this.#jobs.get(offset);
    const key = job === undefined ? this.#dequeue(offset) : undefined;
    if (job !== undefined) this.#end(job);
    else if (key !== undefined) this.#file(key);
    if (this.#unreadStarted.size > 0) this.#unreadStarted.delete(offset);
  }

  dropped(below: number): void {
    this.forgetBelow(below, Number.POSITIVE_INFINITY);
  }

  // ---- bookkeeping --------------------------------------------------------------------------------------------------

  /** @returns the key of the message, if it was in a FIFO */
  #dequeue(offset: number): Key | undefined {
    const hash = this.#fifos.hashOf(offset);
    const key = hash === undefined ? undefined : this.#keys.get(hash);
    if (key !== undefined) this.#fifos.delete(key.fifo, offset);
    return key;
  }

  /** Gives a message the state that its checkpoint has now. */
  #settle(key: Key, offset: number, checkpoint: Checkpoint): void {
    this.#set({
      key,
      offset,
      checkpoint,
      state: checkpoint.invisibleUntilMs <= this.#nowMs ? 'due' : invisibleState(checkpoint),
    });
  }

  #set(job: Job): Job {
    const { key, offset } = job;
    const old = this.#jobs.get(offset);
    if (old === undefined) key.started.add(offset);
    else key.remove(old);
    key.add(job);
    this.#jobs.set(offset, job);
    this.#file(key);
    return job;
  }

  #end(job: Job): void {
    const { key, offset } = job;
    key.started.delete(offset);
    key.remove(job);
    this.#jobs.delete(offset);
    this.#file(key);
  }

  /** Puts a key into the list that fits its state. Call it after each change of the key. */
  #file(key: Key): void {
    const nowMs = this.#nowMs;
    const isFair = this.#rule.limit !== undefined;
    key.isBarred = this.#isBarred(key);
    const reason = key.fifo.length > 0 || (isFair && key.due.size > 0) ? this.waitReasonOf(key) : undefined;
    this.#countHeld(key, reason);
    if (key.counts.resting > 0 || key.hasTooManyRetries) this.#stopped.add(key);
    else if (this.#stopped.size > 0) this.#stopped.delete(key);
    if (key.isKeyless) this.#keyless?.changed(this.#queue, this, key);
    if (key.size === 0) {
      // With a new bucket, the key could send its next message early.
      const keptMs = key.bucket?.emptyInMs(nowMs) ?? 0;
      this.#place(key, keptMs > 0 ? this.#timed : null, nowMs + keptMs, key.ticket);
      if (keptMs === 0) this.#keys.delete(key.fifo.hash);
    } else if (reason === null) {
      const rank = isFair ? key.inProgress : 0;
      this.#place(key, this.#ready, key.urgentCount > 0 ? URGENT_RANK : rank, isFair ? key.ticket : key.fifo.head);
    } else if (reason !== 'rate') this.#place(key, null, 0, 0);
    else
      this.#place(
        key,
        this.#timed,
        nowMs + Math.max(1, this.#rates.bucketOf(key)?.waitMs(key.counts.chosen + 1, nowMs) ?? 0),
        key.ticket,
      );
  }

  #countHeld(key: Key, reason: WaitReason | null | undefined): void {
    if (key.heldCount > 0) this.#held[key.heldBy] -= key.heldCount;
    key.heldCount = 0;
    if (reason === null || reason === undefined || reason === 'order') return;

    key.heldCount = key.fifo.length + (reason === 'pause' ? key.due.size : 0);
    if (reason === 'pause') key.heldBy = 'paused';
    else key.heldBy = key.own === undefined ? 'common' : 'own';
    this.#held[key.heldBy] += key.heldCount;
  }

  #place(key: Key, list: SortedList<Key> | null, rank: number, order: number): void {
    const offersRetry = list === this.#ready && key.due.size > 0;
    if (key.list === list && key.rank === rank && key.order === order && key.offersRetry === offersRetry) return;
    key.list?.delete(key);
    if (key.offersRetry) this.#retrying.delete(key);
    key.list = list;
    key.rank = rank;
    key.order = order;
    key.offersRetry = offersRetry;
    list?.add(key);
    if (offersRetry) this.#retrying.add(key);
  }
}

/**
 * Whether a checkpoint is the new delivery of a chosen job. A late renewal of the job's earlier delivery also makes a
 * checkpoint. That has the time of the earlier delivery, and a charge at that time would grant a second burst.
 */
function delivers({ isHeld, delivery }: Checkpoint, chosen: Job): boolean {
  return isHeld && delivery.sinceMs >= (chosen.checkpoint?.invisibleUntilMs ?? 0);
}

function invisibleState({ isHeld, delivery: { phase } }: Checkpoint): JobState {
  if (isHeld) return 'running';
  if (phase === Phase.failed) return 'retrying';
  return phase === Phase.resting ? 'resting' : 'postponed';
}
