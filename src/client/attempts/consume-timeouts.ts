import { Roster, type RosterEntry } from '../../base/roster.ts';
import type { Clock } from '../../io/clock.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { DeadlineTimer } from '../waiting/deadline-timer.ts';

export const timedOut = (timeoutMs: number): LedgerError =>
  new LedgerError('DEADLINE_EXCEEDED', `a handler took longer than consumeTimeoutMs ${timeoutMs}`);

/** A running handler call. Only ConsumeTimeouts uses these fields. */
export interface WatchedCall {
  /** When watching began. */
  watchedMs: number;
  watchEntry: RosterEntry<WatchedCall> | null;
}

/**
 * Detects handler calls that exceed the timeout. One timer is enough: all calls have the same timeout and are watched
 * in the order in which they began.
 */
export class ConsumeTimeouts<Call extends WatchedCall> {
  readonly #clock: Clock;
  /** 0 = none. */
  readonly #timeoutMs: number;
  readonly #onTimeout: (call: Call) => void;
  /** Oldest first. At most `concurrency`. */
  readonly #calls = new Roster<WatchedCall>();
  #timer: DeadlineTimer | null = null;
  #closed = false;

  constructor(clock: Clock, timeoutMs: number, onTimeout: (call: Call) => void) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#onTimeout = onTimeout;
  }

  /** Starts the timeout of a call, or starts it again. */
  watch(call: Call): void {
    // A handler may close its own client and still be running afterwards.
    if (this.#timeoutMs === 0 || this.#closed) return;
    call.watchedMs = this.#clock.monotonicMs();
    this.forget(call);
    call.watchEntry = this.#calls.add(call);
    this.#arm();
  }

  forget(call: Call): void {
    this.#calls.remove(call.watchEntry);
  }

  close(): void {
    this.#closed = true;
    this.#timer?.clear();
    this.#timer = null;
    this.#calls.clear();
  }

  #arm(): void {
    const oldest = this.#calls.head;
    if (this.#timer !== null || oldest === null) return;
    const leftMs = oldest.item.watchedMs + this.#timeoutMs - this.#clock.monotonicMs();
    this.#timer = new DeadlineTimer(this.#clock, leftMs, (now) => {
      this.#timer = null;
      this.#look(now);
    });
  }

  #look(now: number): void {
    for (let oldest = this.#calls.head; oldest !== null; oldest = this.#calls.head) {
      if (oldest.item.watchedMs + this.#timeoutMs > now) break;
      this.#calls.remove(oldest);
      this.#onTimeout(oldest.item as Call);
    }
    this.#arm();
  }
}
