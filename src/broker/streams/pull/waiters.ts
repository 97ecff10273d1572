import { hasFairCapacity } from '../../../base/fair-share.ts';
import type { Task } from '../../../base/task.ts';
import type { Scheduler } from '../../../io/scheduler.ts';
import type { PullRequest } from '../../../protocol/operations/pull.ts';
import type { SqlFilter } from '../../../protocol/sql-filter/sql-filter.ts';
import type { BrokerLimits } from '../../limits.ts';
import type { Deadline, Deadlines } from '../../requests/deadlines.ts';
import type { Session } from '../../requests/session.ts';

const ALL = (): boolean => true;

/** A pull that is being served, at once or when messages arrive. */
export class Waiter implements Deadline {
  readonly session: Session;
  readonly requestId: number;
  readonly request: PullRequest;
  readonly waitMs: number;
  readonly arrivedMs: number;
  /** Compiled from the request's filter. */
  readonly sql: SqlFilter | null;
  /** Next offset to read; it advances past messages that the filter drops. */
  offset: number;
  /** Time at which the filter first dropped messages; Infinity: not yet. */
  droppedMs = Number.POSITIVE_INFINITY;
  /** The queueKey() of the queue at which it was last parked; −1 if it never was. */
  key = -1;
  dueMs = 0;
  slot = -1;
  home: Waiters | null = null;

  constructor(
    session: Session,
    requestId: number,
    request: PullRequest,
    waitMs: number,
    arrivedMs: number,
    sql: SqlFilter | null,
  ) {
    this.session = session;
    this.requestId = requestId;
    this.request = request;
    this.waitMs = waitMs;
    this.arrivedMs = arrivedMs;
    this.sql = sql;
    this.offset = request.offset;
  }

  due(): void {
    this.home?.timedOut(this);
  }
}

/**
 * The parked pulls (long polling), by queue. An applied batch wakes only the pulls of its queue, when all entries of
 * that turn are applied. All time-outs share one timer. If waking the pulls exceeds the budget of a turn, the rest stay
 * parked until a later one.
 */
export class Waiters {
  readonly #scheduler: Scheduler;
  readonly #deadlines: Deadlines;
  readonly #limits: BrokerLimits;
  readonly #resume: (waiter: Waiter, timedOut: boolean) => void;
  readonly #byQueue = new Map<number, Set<Waiter>>();
  readonly #bySession = new Map<Session, Set<Waiter>>();
  /** Queues that grew and whose waiters are not woken yet. */
  readonly #grown = new Set<number>();
  #isWakingGrown = false;
  #size = 0;

  constructor(
    scheduler: Scheduler,
    deadlines: Deadlines,
    limits: BrokerLimits,
    resume: (waiter: Waiter, timedOut: boolean) => void,
  ) {
    this.#scheduler = scheduler;
    this.#deadlines = deadlines;
    this.#limits = limits;
    this.#resume = resume;
  }

  get size(): number {
    return this.#size;
  }

  /** @returns false when the limit is reached: the pull gets an empty response at once */
  park(waiter: Waiter, key: number, delayMs: number): boolean {
    let ofQueue = this.#byQueue.get(key);
    const own = this.#bySession.get(waiter.session)?.size ?? 0;
    if (
      !hasFairCapacity(this.#size, own, this.#limits.maxWaiters) ||
      (ofQueue?.size ?? 0) >= this.#limits.maxWaitersPerQueue
    )
      return false;
    if (ofQueue === undefined) {
      ofQueue = new Set();
      this.#byQueue.set(key, ofQueue);
    }
    ofQueue.add(waiter);
    let ofSession = this.#bySession.get(waiter.session);
    if (ofSession === undefined) {
      ofSession = new Set();
      this.#bySession.set(waiter.session, ofSession);
    }
    ofSession.add(waiter);
    waiter.key = key;
    waiter.home = this;
    this.#deadlines.set(waiter, delayMs);
    this.#size++;
    return true;
  }

  /** Called when a queue grew. Costs one look-up when no pull waits for it. */
  grew(key: number): void {
    if (this.#byQueue.has(key)) this.#grown.add(key);
  }

  /** Wakes the pulls of all queues that grew, the oldest of a queue first. Called after entries were applied. */
  wakeGrown(): void {
    if (this.#grown.size === 0 || this.#isWakingGrown) return;
    this.#isWakingGrown = true;
    this.#scheduler.spawn(this.#wakeGrown(), { priority: 'apply' });
  }

  /** A queue that grows between the steps is woken again. */
  *#wakeGrown(): Task {
    for (const key of this.#grown) {
      this.#grown.delete(key);
      const ofQueue = this.#byQueue.get(key);
      if (ofQueue !== undefined) yield* this.#wake(ofQueue, ALL, false);
    }
    this.#isWakingGrown = false;
  }

  /**
   * Ends the wait of the parked pulls for which `wanted` is true, as if their time were over. If many are parked, the
   * work takes several turns, and can include pulls that arrive meanwhile.
   */
  wakeIf(wanted: (waiter: Waiter) => boolean): void {
    this.#scheduler.spawn(this.#wakeIf(wanted), { priority: 'apply' });
  }

  *#wakeIf(wanted: (waiter: Waiter) => boolean): Task {
    for (const ofQueue of [...this.#byQueue.values()]) yield* this.#wake(ofQueue, wanted, true);
  }

  *#wake(ofQueue: Set<Waiter>, wanted: (waiter: Waiter) => boolean, timedOut: boolean): Task {
    for (const waiter of [...ofQueue]) {
      // It may have been answered between two steps.
      const wakes = ofQueue.has(waiter) && wanted(waiter);
      if (wakes) {
        this.#drop(waiter);
        this.#resume(waiter, timedOut);
      }
      if (this.#scheduler.shouldYield(wakes ? undefined : 1)) yield;
    }
  }

  timedOut(waiter: Waiter): void {
    this.#drop(waiter);
    this.#resume(waiter, true);
  }

  /** The parked pulls of a session. */
  of(session: Session): readonly Waiter[] {
    return [...(this.#bySession.get(session) ?? [])];
  }

  release(waiter: Waiter): void {
    this.#drop(waiter);
  }

  dropSession(session: Session): void {
    for (const waiter of [...(this.#bySession.get(session) ?? [])]) this.#drop(waiter);
  }

  #drop(waiter: Waiter): void {
    this.#deadlines.remove(waiter);
    if (this.#remove(this.#byQueue, waiter.key, waiter)) this.#size--;
    this.#remove(this.#bySession, waiter.session, waiter);
  }

  #remove<K>(map: Map<K, Set<Waiter>>, key: K, waiter: Waiter): boolean {
    const set = map.get(key);
    if (set === undefined || !set.delete(waiter)) return false;
    if (set.size === 0) map.delete(key);
    return true;
  }
}
