import type { Clock } from '../../../io/clock.ts';

/** Further requests are answered at once. */
const MAX_WAITS = 10_000;

export interface ResultWait {
  /** Resolves with true when the result is applied, and with false when the wait has ended without it. */
  readonly arrived: Promise<boolean>;
  /** Safe to repeat. */
  end(): void;
}

/** The requests that wait at the leader for the result of a job. */
export class ResultWaits {
  readonly #clock: Clock;
  /** By keyOf(). */
  readonly #waits = new Map<string, Set<(hasArrived: boolean) => void>>();
  #size = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @returns null if too many wait */
  begin(topicId: number, group: string, id: string, waitMs: number): ResultWait | null {
    if (this.#size >= MAX_WAITS) return null;
    const key = keyOf(topicId, group, id);
    const waits = this.#waits.get(key) ?? new Set();
    const { promise: arrived, resolve } = Promise.withResolvers<boolean>();
    const end = (hasArrived: boolean): void => {
      if (!waits.delete(end)) return;
      if (waits.size === 0) this.#waits.delete(key);
      this.#size--;
      this.#clock.clearTimer(timer);
      resolve(hasArrived);
    };
    const timer = this.#clock.setTimer(waitMs, () => end(false));
    this.#waits.set(key, waits.add(end));
    this.#size++;
    return { arrived, end: () => end(false) };
  }

  arrived(topicId: number, group: string, id: string): void {
    if (this.#size > 0) for (const end of this.#waits.get(keyOf(topicId, group, id)) ?? []) end(true);
  }

  endAll(): void {
    for (const waits of this.#waits.values()) for (const end of waits) end(false);
  }
}

const keyOf = (topicId: number, group: string, id: string): string => `${topicId} ${id} ${group}`;
