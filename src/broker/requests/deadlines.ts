import type { Clock, Timer } from '../../io/clock.ts';

/**
 * Bounds a turn: a deadline that answers a request or proposes an entry takes 5 to 10 µs, and 100,000 can be due at the
 * same moment.
 */
const MAX_DUE_PER_TURN = 400;

/** Something that is due at a certain time. It can be in only one Deadlines at a time. */
export interface Deadline {
  /** Monotonic time, ms. Deadlines.set() sets it. */
  dueMs: number;
  /** Index in the heap; −1 while it is not in one. */
  slot: number;
  /** How many ordinary deadlines due() is as expensive as; default 1. */
  readonly weight?: number;
  /** It waits for a log time, which due() checks again. So it may be called early. */
  readonly awaitsLogTime?: boolean;
  /** Called once, after the deadline was removed from the heap. */
  due(): void;
}

/**
 * Many deadlines that share one timer. Each deadline knows its index in the binary heap, so that it can be removed
 * without a search. 10,000 parked pulls cost one armed timer, and no work while nothing happens.
 */
export class Deadlines {
  readonly #clock: Clock;
  readonly #heap: Deadline[] = [];
  #timer: Timer | null = null;
  #armedMs = Number.POSITIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#heap.length;
  }

  /** Adds the deadline, or moves it if it is in the heap already. */
  set(deadline: Deadline, delayMs: number): void {
    this.remove(deadline);
    deadline.dueMs = this.#clock.monotonicMs() + delayMs;
    deadline.slot = this.#heap.length;
    this.#heap.push(deadline);
    this.#up(deadline.slot);
    if (deadline.dueMs < this.#armedMs) this.#arm();
  }

  /** Does nothing if the deadline is not in the heap. */
  remove(deadline: Deadline): void {
    const at = deadline.slot;
    if (at < 0) return;
    deadline.slot = -1;
    const last = this.#heap.pop() as Deadline;
    if (last === deadline) return;
    this.#heap[at] = last;
    last.slot = at;
    this.#up(at);
    this.#down(last.slot);
  }

  /** Makes all deadlines with `awaitsLogTime` due at once. Called when a test has moved log time forwards. */
  wakeAwaitingLogTime(): void {
    for (const deadline of this.#heap.filter(({ awaitsLogTime }) => awaitsLogTime)) this.set(deadline, 0);
  }

  /** Removes all deadlines without calling due(). */
  clear(): void {
    for (const deadline of this.#heap) deadline.slot = -1;
    this.#heap.length = 0;
    this.#disarm();
  }

  #disarm(): void {
    if (this.#timer !== null) this.#clock.clearTimer(this.#timer);
    this.#timer = null;
    this.#armedMs = Number.POSITIVE_INFINITY;
  }

  #arm(): void {
    this.#disarm();
    const first = this.#heap[0];
    if (first === undefined) return;
    this.#armedMs = first.dueMs;
    this.#timer = this.#clock.setTimer(Math.max(0, first.dueMs - this.#clock.monotonicMs()), () => this.#fire());
  }

  #fire(): void {
    this.#timer = null;
    this.#armedMs = Number.POSITIVE_INFINITY;
    const now = this.#clock.monotonicMs();
    for (let count = 0; count < MAX_DUE_PER_TURN;) {
      const first = this.#heap[0];
      if (first === undefined || first.dueMs > now) break;
      count += first.weight ?? 1;
      this.remove(first);
      first.due();
    }
    if (this.#timer === null) this.#arm();
  }

  #up(from: number): void {
    let at = from;
    while (at > 0) {
      const up = (at - 1) >> 1;
      if ((this.#heap[up] as Deadline).dueMs <= (this.#heap[at] as Deadline).dueMs) return;
      this.#swap(at, up);
      at = up;
    }
  }

  #down(from: number): void {
    for (let at = from; ;) {
      let least = at;
      for (let child = 2 * at + 1; child <= 2 * at + 2 && child < this.#heap.length; child++) {
        if ((this.#heap[child] as Deadline).dueMs < (this.#heap[least] as Deadline).dueMs) least = child;
      }
      if (least === at) return;
      this.#swap(at, least);
      at = least;
    }
  }

  #swap(a: number, b: number): void {
    const one = this.#heap[a] as Deadline;
    const other = this.#heap[b] as Deadline;
    this.#heap[a] = other;
    this.#heap[b] = one;
    other.slot = a;
    one.slot = b;
  }
}
