import type { ClientIo } from '../connections/link.ts';
import { backoffMs } from '../waiting/backoff.ts';

/**
 * An empty pop was parked by the broker if it took at least half of its wait time. This range limits that half, since a
 * broker may shorten long waits.
 */
const PARKED_MS = { min: 50, max: 1_000 } as const;
const EMPTY_BACKOFF = { baseMs: 50, factor: 2, capMs: 1_000, jitter: true } as const;

/**
 * The pause after an empty pop. If the broker parked it for its time, the next one follows at once. A broker answers
 * immediately if it cannot park more pops or if the wait time is short; without a pause, all consumers together would
 * flood it.
 */
export class IdlePause {
  readonly #io: ClientIo;
  /** Pauses since the last reset(). */
  #pauses = 0;

  constructor(io: ClientIo) {
    this.#io = io;
  }

  /** @param askedMs monotonic time of the pop @returns 0 if it was parked */
  afterEmptyMs(askedMs: number, waitMs: number): number {
    const parkedMs = Math.min(Math.max(waitMs / 2, PARKED_MS.min), PARKED_MS.max);
    if (this.#io.clock.monotonicMs() - askedMs < parkedMs)
      return backoffMs(EMPTY_BACKOFF, this.#pauses++, this.#io.random);
    this.reset();
    return 0;
  }

  reset(): void {
    this.#pauses = 0;
  }
}
