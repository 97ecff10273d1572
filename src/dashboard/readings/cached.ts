import type { Clock } from '../../io/clock.ts';
import { within } from '../../io/waits.ts';

/** A value and the wall time at which it was read. */
export interface Dated<T> {
  readonly value: T;
  readonly atMs: number;
}

/** A value is read again when it is older than this. Shorter than the refresh of the pages, which is 5 s. */
const FRESH_MS = 4_000;
/** A value that is slow to read is read less often, so that reading takes a small part of the time. */
const REST_FACTOR = 20;
/**
 * But not less often than this: waiting for a broker group is slow, too, and the page must soon show that it is back.
 */
const MAX_REST_MS = 10_000;
/** How long a request waits for a new value when there is an old one, such as while a broker group is down. */
const TIMEOUT_MS = 300;
/** Older values are not shown. */
const STALE_MS = 30_000;

/** A value that all viewers share. It is read on request only, by one request at a time. */
export class Cached<T> {
  readonly #clock: Clock;
  readonly #read: () => Promise<T>;
  #last: (Dated<T> & { readonly readAt: number; readonly tookMs: number }) | null = null;
  #reading: Promise<Dated<T>> | null = null;

  constructor(clock: Clock, read: () => Promise<T>) {
    this.#clock = clock;
    this.#read = read;
  }

  async get(): Promise<Dated<T>> {
    const last = this.#last;
    const age = last === null ? Number.POSITIVE_INFINITY : this.#clock.monotonicMs() - last.readAt;
    if (last !== null && age < Math.max(FRESH_MS, Math.min(MAX_REST_MS, last.tookMs * REST_FACTOR))) return last;
    const reading = this.fresh();
    if (last === null || age > STALE_MS) return reading;
    return soon(this.#clock, reading, TIMEOUT_MS, last);
  }

  /** Reads a new value, for actions that depend on it. */
  fresh(): Promise<Dated<T>> {
    if (this.#reading !== null) return this.#reading;
    const reading: Promise<Dated<T>> = this.#load(() => this.#reading === reading).finally(() => {
      if (this.#reading === reading) this.#reading = null;
    });
    this.#reading = reading;
    return reading;
  }

  /**
   * The next request reads a new value, because an action has changed it. A value that is being read now may be from
   * before the action.
   */
  forget(): void {
    this.#last = null;
    this.#reading = null;
  }

  async #load(isWanted: () => boolean): Promise<Dated<T>> {
    const beganAt = this.#clock.monotonicMs();
    const value = await this.#read();
    const readAt = this.#clock.monotonicMs();
    const read = { value, atMs: this.#clock.wallMs(), readAt, tookMs: readAt - beganAt };
    if (isWanted()) this.#last = read;
    return read;
  }
}

/** Waits for `work`, but not longer than `timeoutMs`. Then, or if it fails, returns `instead`. */
export function soon<T>(clock: Clock, work: Promise<T>, timeoutMs: number, instead: T): Promise<T> {
  return within(clock, timeoutMs, work).then(
    (value) => (value === undefined ? instead : value),
    () => instead,
  );
}
