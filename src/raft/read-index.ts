/** Maximum number of reads that wait for a ReadIndex round. Further reads are refused at once. */
export const MAX_PENDING_READS = 16_384;

export interface ReadAnswer {
  readonly context: number;
  readonly index: number | null;
}

/**
 * Linearizable reads without a log entry (ReadIndex): record the commit index, confirm with a majority that this
 * replica still leads, then answer with that index.
 *
 * One round is in progress at a time. It serves the reads that were queued when it began. Later reads wait for the next
 * round.
 */
export class ReadQueue {
  #queued: number[] = [];
  #asked: number[] = [];
  #askedIndex = 0;
  #round = 0;

  /** Number of the round in progress, 0 = none. */
  get openRound(): number {
    return this.#asked.length > 0 ? this.#round : 0;
  }

  get canBegin(): boolean {
    return this.#asked.length === 0 && this.#queued.length > 0;
  }

  /** @returns false when the queue is full and the caller must refuse the read */
  add(context: number): boolean {
    if (this.#queued.length + this.#asked.length >= MAX_PENDING_READS) return false;
    this.#queued.push(context);
    return true;
  }

  begin(commitIndex: number): void {
    this.#asked = this.#queued;
    this.#queued = [];
    this.#askedIndex = commitIndex;
    this.#round += 1;
  }

  finish(answers: ReadAnswer[]): void {
    for (const context of this.#asked) answers.push({ context, index: this.#askedIndex });
    this.#asked = [];
  }

  refuseAll(answers: ReadAnswer[]): void {
    for (const context of this.#asked) answers.push({ context, index: null });
    for (const context of this.#queued) answers.push({ context, index: null });
    this.#asked = [];
    this.#queued = [];
  }
}
