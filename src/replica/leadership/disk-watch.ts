import type { Log } from '../../log/types.ts';

/**
 * Measures how long closed groups wait for the own disk. A leader's disk that syncs nothing for an election timeout
 * delays the whole broker group.
 */
export class DiskWatch {
  readonly #log: Pick<Log, 'durableIndex' | 'lastIndex'>;
  readonly #timeoutMs: number;
  /** Start of the wait, monotonic ms; 0 = nothing waits. */
  #sinceMs = 0;
  #stuck = false;

  constructor(log: Pick<Log, 'durableIndex' | 'lastIndex'>, timeoutMs: number) {
    this.#log = log;
    this.#timeoutMs = timeoutMs;
  }

  /** Monotonic time after which changed() reports a stuck disk. */
  get dueMs(): number {
    return this.#sinceMs === 0 || this.#stuck ? Number.POSITIVE_INFINITY : this.#sinceMs + this.#timeoutMs;
  }

  get isStuck(): boolean {
    return this.#stuck;
  }

  /** Groups were given to the disk. @returns whether a wait has begun */
  given(nowMs: number): boolean {
    if (this.#sinceMs !== 0 || !this.#waits) return false;
    this.#sinceMs = nowMs;
    return true;
  }

  /** The disk has stored something. */
  stored(nowMs: number): void {
    this.#sinceMs = this.#waits ? nowMs : 0;
  }

  /**
   * Reports each change once.
   * @returns the waiting time in ms when it has become too long; 0 when the disk syncs again; null: nothing changed
   */
  changed(nowMs: number): number | null {
    // The groups that waited may have been truncated, and then no write reports them.
    if (!this.#waits) this.#sinceMs = 0;

    const waitingMs = this.#sinceMs === 0 ? 0 : nowMs - this.#sinceMs;
    const stuck = waitingMs > this.#timeoutMs;
    if (stuck === this.#stuck) return null;

    this.#stuck = stuck;
    return stuck ? waitingMs : 0;
  }

  get #waits(): boolean {
    return this.#log.durableIndex < this.#log.lastIndex;
  }
}
