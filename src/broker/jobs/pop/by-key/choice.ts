import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { Checkpoint } from '../state/checkpoints.ts';
import type { PopQueue } from '../state/pop-queue.ts';
import type { Job, Rule } from './key.ts';
import { KeyIndex, type Offer } from './key-index.ts';

/** The offsets of one delivery lie within a range of this size. Its checkpoint and its answer have a bit for each. */
export const MAX_SPAN = 4_096;

/** Whether the job of a checkpoint may share a delivery with others (../serving/joined-retries.ts). */
export type MayJoin = (checkpoint: Checkpoint) => boolean;

/**
 * Messages of one queue that are reserved for one delivery. ../serving/attempts.ts reads them, drops those that do not
 * fit into the answer, and proposes the entry that delivers the rest.
 */
export interface Choice {
  readonly queue: QueueState;
  /** Ascending; may be empty. */
  readonly offsets: readonly number[];
  /** The message that was chosen first. The delivery must not leave it out. */
  readonly best: number;
  /** Messages whose pending acknowledgements must have succeeded before these are delivered. */
  readonly after: readonly number[];
  /** The checkpoint of each message, if they are retries that share a delivery. Otherwise empty. */
  readonly retries: readonly Checkpoint[];
  /** False once a reset, or a change of leader or of the group's limit, has made the choice void. */
  isValid(): boolean;
  /** Releases the messages outside [from, to). */
  keep(from: number, to: number): void;
  /** Only these messages count towards the rates of their keys. */
  chargeOnly(offsets: readonly number[]): void;
  /** Call it when the delivery is applied or has failed. Safe to repeat. */
  release(): void;
}

/** A choice for a pop that ignores keys: the oldest waiting messages. Its attempt reserves the whole queue. */
export function plainChoice(queue: QueueState, popped: PopQueue, count: number, isValid: () => boolean): Choice {
  const offsets = popped.waiting.lowest(count, MAX_SPAN);
  const nothing = (): void => undefined;
  return {
    queue,
    offsets,
    best: popped.waiting.first,
    after: [],
    retries: [],
    isValid,
    keep: nothing,
    chargeOnly: nothing,
    release: nothing,
  };
}

/**
 * A choice from the offers of a key index. It has jobs of one kind: messages that wait for their first delivery,
 * retries that share a delivery, or messages of one checkpoint.
 */
export class KeyChoice implements Choice {
  readonly queue: QueueState;
  readonly #index: KeyIndex;
  readonly #rule: Rule;
  readonly #popped: () => PopQueue | undefined;
  readonly #mayJoin: MayJoin;
  /** In the order of their choice, each with the ticket that its key had before. */
  #jobs: (readonly [job: Job, ticket: number])[] = [];
  /** The lowest and the highest offset that was chosen. */
  #low = Number.POSITIVE_INFINITY;
  #high = Number.NEGATIVE_INFINITY;

  /** @param popped looks the queue's state up again */
  constructor(queue: QueueState, index: KeyIndex, popped: () => PopQueue | undefined, mayJoin: MayJoin = () => false) {
    this.#mayJoin = mayJoin;
    this.queue = queue;
    this.#index = index;
    this.#rule = index.rule;
    this.#popped = popped;
  }

  get size(): number {
    return this.#jobs.length;
  }

  get offsets(): number[] {
    return this.#jobs.map(([{ offset }]) => offset).sort((a, b) => a - b);
  }

  get best(): number {
    return this.#jobs[0]?.[0].offset ?? 0;
  }

  /** null: the messages wait for their first delivery. */
  get checkpoint(): Checkpoint | null {
    return this.#jobs[0]?.[0].checkpoint ?? null;
  }

  get retries(): Checkpoint[] {
    const { checkpoint } = this;
    if (checkpoint === null || !this.#mayJoin(checkpoint)) return [];
    return this.#jobs.map(([job]) => job.checkpoint as Checkpoint).sort((a, b) => a.baseOffset - b.baseOffset);
  }

  get after(): number[] {
    return this.#jobs.flatMap(([job]) => this.#index.before(job));
  }

  /** Whether one checkpoint could hold the offered job together with the chosen ones. */
  fits({ offset, checkpoint }: Offer): boolean {
    if (this.size === 0) return true;
    const isNear = Math.max(this.#high, offset) - Math.min(this.#low, offset) < MAX_SPAN;
    return isNear && (checkpoint === this.checkpoint || this.#joins(checkpoint, this.checkpoint));
  }

  #joins(a: Checkpoint | null, b: Checkpoint | null): boolean {
    return a !== null && b !== null && a.attempts === b.attempts && this.#mayJoin(a) && this.#mayJoin(b);
  }

  add(offer: Offer): void {
    this.#jobs.push([this.#index.choose(offer), offer.ticket]);
    this.#low = Math.min(this.#low, offer.offset);
    this.#high = Math.max(this.#high, offer.offset);
  }

  isValid(): boolean {
    return KeyIndex.of(this.#popped()) === this.#index && this.#index.rule === this.#rule;
  }

  keep(from: number, to: number): void {
    const isKept = ([{ offset }]: readonly [Job, number]): boolean => offset >= from && offset < to;
    // Last first, so that each goes back to the head of its FIFO.
    for (const chosen of this.#jobs.toReversed()) if (!isKept(chosen)) this.#index.release(...chosen);
    this.#jobs = this.#jobs.filter(isKept);
  }

  chargeOnly(offsets: readonly number[]): void {
    const charged = new Set(offsets);
    for (const [job] of this.#jobs) if (!charged.has(job.offset)) this.#index.exempt(job);
  }

  release(): void {
    this.keep(0, 0);
  }
}
