import { AsyncResource } from 'node:async_hooks';
import type { Clock } from '../../io/clock.ts';
import { DeadlineTimer } from '../waiting/deadline-timer.ts';

interface WaitingCall {
  /** Monotonic ms. */
  readonly deadlineMs: number;
  run(): void;
  reject(error: unknown): void;
}

/** Calls that wait in order, each until its own deadline. */
export class WaitingCalls {
  readonly #clock: Clock;
  readonly #lateError: () => unknown;
  #held: WaitingCall[] = [];
  #timer: DeadlineTimer | null = null;
  #timerMs = Number.POSITIVE_INFINITY;

  /** @param lateError makes the error for the calls whose deadline has passed */
  constructor(clock: Clock, lateError: () => unknown) {
    this.#clock = clock;
    this.#lateError = lateError;
  }

  get size(): number {
    return this.#held.length;
  }

  add<T>(timeoutMs: number, action: () => Promise<T>): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    // Keeps the caller's span as the parent of the send.
    const run = AsyncResource.bind(() => resolve(action()));
    const deadlineMs = this.#clock.monotonicMs() + timeoutMs;
    this.#held.push({ deadlineMs, run, reject });
    if (deadlineMs < this.#timerMs) this.#arm(deadlineMs);
    return promise;
  }

  runAll(): void {
    for (const { run } of this.#takeAll()) run();
  }

  rejectAll(error: unknown): void {
    for (const { reject } of this.#takeAll()) reject(error);
  }

  #takeAll(): WaitingCall[] {
    this.#arm(Number.POSITIVE_INFINITY);
    return this.#held.splice(0);
  }

  #arm(dueMs: number): void {
    this.#timer?.clear();
    this.#timerMs = dueMs;
    const expire = (nowMs: number): void => this.#expire(Math.max(nowMs, dueMs));
    this.#timer = Number.isFinite(dueMs)
      ? new DeadlineTimer(this.#clock, dueMs - this.#clock.monotonicMs(), expire)
      : null;
  }

  #expire(nowMs: number): void {
    const error = this.#lateError();
    for (const { deadlineMs, reject } of this.#held) if (deadlineMs <= nowMs) reject(error);
    this.#held = this.#held.filter(({ deadlineMs }) => deadlineMs > nowMs);
    this.#arm(this.#held.reduce((first, { deadlineMs }) => Math.min(first, deadlineMs), Number.POSITIVE_INFINITY));
  }
}
