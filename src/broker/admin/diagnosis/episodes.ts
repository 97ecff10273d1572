import type { Clock } from '../../../io/clock.ts';
import { MAX_DIAGNOSED } from '../../../protocol/operations/diagnosis.ts';

/** Events of one kind that follow each other closely. Times are monotonic. */
export interface Episode<T> {
  readonly firstMs: number;
  readonly lastMs: number;
  readonly count: number;
  readonly last: T;
}

/**
 * Remembers recent events, such as refusals, so that a diagnosis can say how often and since when they occur. The
 * events of one key form an episode until they pause for `quietMs`. With MAX_DIAGNOSED keys, the episode that has been
 * quiet for longest is dropped.
 */
export class Episodes<T> {
  readonly #clock: Clock;
  readonly #quietMs: number;
  /** In the order of their last events. */
  readonly #byKey = new Map<string, Episode<T>>();

  /** @param quietMs an episode ends after this time without an event */
  constructor(clock: Clock, quietMs: number) {
    this.#clock = clock;
    this.#quietMs = quietMs;
  }

  /** @returns the number of events in the key's episode */
  add(key: string, event: T): number {
    const nowMs = this.#clock.monotonicMs();
    const known = this.#byKey.get(key);
    const { firstMs, count } =
      known === undefined || nowMs - known.lastMs > this.#quietMs ? { firstMs: nowMs, count: 0 } : known;
    this.#byKey.delete(key);
    for (const [oldest, { lastMs }] of this.#byKey) {
      if (this.#byKey.size < MAX_DIAGNOSED && nowMs - lastMs <= this.#quietMs) break;
      this.#byKey.delete(oldest);
    }
    this.#byKey.set(key, { firstMs, lastMs: nowMs, count: count + 1, last: event });
    return count + 1;
  }

  current(): Episode<T>[] {
    const oldestMs = this.#clock.monotonicMs() - this.#quietMs;
    return [...this.#byKey.values()].filter(({ lastMs }) => lastMs >= oldestMs);
  }

  /** Ends the episodes whose last event matches. */
  drop(matches: (last: T) => boolean): void {
    for (const [key, { last }] of this.#byKey) if (matches(last)) this.#byKey.delete(key);
  }

  clear(): void {
    this.#byKey.clear();
  }
}
