import { FrozenTable } from '../packed-writer.ts';
import { Checkpoint } from './checkpoints.ts';

export const NO_IDS: ReadonlySet<number> = new Set();

/** The pop state of one group in one queue. */
export class PopQueue {
  readonly group: string;
  readonly topicId: number;
  readonly queueId: number;
  /** Offset of the first message that was never popped. */
  cursor: number;
  readonly #checkpoints = new Map<number, Checkpoint>();
  /** Result of #earliest(); undefined: not known. */
  #knownEarliest: Checkpoint | null | undefined = null;

  constructor(group: string, topicId: number, queueId: number, cursor: number) {
    this.group = group;
    this.topicId = topicId;
    this.queueId = queueId;
    this.cursor = cursor;
  }

  /** By id, in the order in which they were made. */
  get checkpoints(): ReadonlyMap<number, Checkpoint> {
    return this.#checkpoints;
  }

  put(checkpoint: Checkpoint): void {
    const known = this.#knownEarliest;
    if (known?.id === checkpoint.id) this.#knownEarliest = undefined;
    else if (known === null || (known !== undefined && checkpoint.invisibleUntilMs < known.invisibleUntilMs))
      this.#knownEarliest = checkpoint;
    this.#checkpoints.set(checkpoint.id, checkpoint);
  }

  /** @returns whether it was there */
  remove({ id }: Checkpoint): boolean {
    if (this.#knownEarliest?.id === id) this.#knownEarliest = undefined;
    return this.#checkpoints.delete(id);
  }

  /** The checkpoint whose invisible time ends first. It is remembered, since each pop asks every queue for it. */
  #earliest(): Checkpoint | null {
    if (this.#knownEarliest === undefined) this.#knownEarliest = this.#earliestExcept(NO_IDS);
    return this.#knownEarliest;
  }

  /** Of checkpoints with equal times, the one that was made first. */
  #earliestExcept(skip: ReadonlySet<number>): Checkpoint | null {
    const known = this.#knownEarliest;
    if (known === null || (known !== undefined && !skip.has(known.id))) return known;
    let earliest: Checkpoint | null = null;
    for (const checkpoint of this.#checkpoints.values())
      if ((earliest === null || checkpoint.invisibleUntilMs < earliest.invisibleUntilMs) && !skip.has(checkpoint.id)) earliest = checkpoint;
    return earliest;
  }

  /** Whether the invisible time of any checkpoint is over. */
  hasExpired(logTimeMs: number): boolean {
    const earliest = this.#earliest();
    return earliest !== null && earliest.invisibleUntilMs <= logTimeMs;
  }

  /** All messages below are done: acknowledged, dead, or cut by retention. */
  doneOffset(): number {
    let done = this.cursor;
    for (const checkpoint of this.checkpoints.values()) done = Math.min(done, checkpoint.firstLeft());
    return done;
  }

  /** The checkpoint that has been visible again for longest. @param skip ids of checkpoints that are being delivered again already */
  expired(logTimeMs: number, skip: ReadonlySet<number>): Checkpoint | null {
    const oldest = this.hasExpired(logTimeMs) ? this.#earliestExcept(skip) : null;
    return oldest !== null && oldest.invisibleUntilMs <= logTimeMs ? oldest : null;
  }

  /**
   * The checkpoint with the first message that is not done. Its baseOffset does not tell, since a postponed message moves to a checkpoint
   * of its own. Checkpoints without unacknowledged messages do not count; one can exist after acknowledgements during its redelivery.
   */
  first(): Checkpoint | null {
    let first: Checkpoint | null = null;
    for (const checkpoint of this.checkpoints.values())
      if (checkpoint.left > 0 && (first === null || checkpoint.firstLeft() < first.firstLeft())) first = checkpoint;
    return first;
  }

  /** For consumption in order, where messages are delivered again before any later ones: the first checkpoint, if it is visible again. */
  firstIfExpired(logTimeMs: number, skip: ReadonlySet<number>): Checkpoint | null {
    const first = this.first() ?? this.expired(logTimeMs, skip);
    return first !== null && first.invisibleUntilMs <= logTimeMs && !skip.has(first.id) ? first : null;
  }

  /** Log time at which messages become visible again; Infinity: none are invisible. @param skip as in expired() */
  nextVisibleMs(ordered: boolean, skip: ReadonlySet<number>): number {
    const first = ordered ? this.first() : null;
    if (first !== null) return skip.has(first.id) ? Number.POSITIVE_INFINITY : first.invisibleUntilMs;
    return this.#earliestExcept(skip)?.invisibleUntilMs ?? Number.POSITIVE_INFINITY;
  }

  /** Writes a PackedPopQueue. Acknowledgements are the only part of a checkpoint that changes, so only they are copied. */
  freeze(): FrozenTable {
    const head = [this.group, this.topicId, this.queueId, this.cursor];
    const checkpoints = [...this.checkpoints.values()];
    const words: number[] = [];
    for (const checkpoint of checkpoints) checkpoint.copyAckedTo(words);
    return new FrozenTable(function* (out) {
      out.list(head.length + 1);
      for (const value of head) out.value(value);
      out.list(checkpoints.length);
      let at = 0;
      for (const { id, baseOffset, count, invisibleUntilMs, attempts, wordCount } of checkpoints) {
        const acked = words.slice(at, at + wordCount);
        at += wordCount;
        out.value([id, baseOffset, count, invisibleUntilMs, attempts, acked] satisfies PackedCheckpoint, 8 + wordCount);
        if (out.endsPiece()) yield;
      }
    });
  }

  static unpack([group, topicId, queueId, cursor, checkpoints]: PackedPopQueue): PopQueue {
    const queue = new PopQueue(group, topicId, queueId, cursor);
    for (const [id, baseOffset, count, invisibleUntilMs, attempts, acked] of checkpoints)
      queue.put(new Checkpoint(id, baseOffset, count, invisibleUntilMs, attempts, acked));
    return queue;
  }
}

type PackedCheckpoint = readonly [
  id: number,
  baseOffset: number,
  count: number,
  invisibleUntilMs: number,
  attempts: number,
  acked: readonly number[],
];
export type PackedPopQueue = readonly [
  group: string,
  topicId: number,
  queueId: number,
  cursor: number,
  checkpoints: readonly PackedCheckpoint[],
];
