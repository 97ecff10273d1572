import type { Checkpoint } from '../checkpoints.ts';
import type { PopQueue, QueueWatcher } from '../pop-queue.ts';
import { type ReadonlyOffsets, SortedOffsets } from './sorted-offsets.ts';

/** The hash of a message without an ordering key. */
export const NO_KEY = -1;

/**
 * The ordering keys of one queue's unfinished messages: those that wait, and those of its checkpoints. This is only the leader's memory.
 *
 * Keys are added in the order of the offsets. So a message that is first among the known ones of its key is first among all, and the index
 * can serve pops while it is still being read from the log.
 */
export class KeyIndex implements QueueWatcher {
  readonly #queue: PopQueue;
  readonly #unread: SortedOffsets;
  /** Waiting messages that are first of their key, and that no pop has chosen. */
  readonly #ready = new SortedOffsets();
  /** Hashes by offset, and ascending offsets by hash. Messages without a key are in neither. */
  readonly #hashes = new Map<number, number>();
  readonly #chains = new Map<number, number[]>();
  /** Second messages of their keys that are offered already, because the acknowledgement of the first is proposed. */
  readonly #early = new Set<number>();

  private constructor(queue: PopQueue) {
    this.#queue = queue;
    const unfinished = [...queue.waiting.all];
    for (const checkpoint of queue.checkpoints.values()) unfinished.push(...checkpoint.offsetsLeft());
    this.#unread = new SortedOffsets(unfinished.sort((a, b) => a - b));
  }

  /** null: the queue has none yet, or has lost it by a reset, a change of leader or a pop that ignores keys. */
  static of(queue: PopQueue | undefined): KeyIndex | null {
    return queue?.watcher instanceof KeyIndex ? queue.watcher : null;
  }

  /** Like of(), but makes a missing one. */
  static for(queue: PopQueue): KeyIndex {
    const index = KeyIndex.of(queue) ?? new KeyIndex(queue);
    queue.watcher = index;
    return index;
  }

  /** Messages whose keys must still be read from the log. */
  get unread(): ReadonlyOffsets {
    return this.#unread;
  }

  get hasReady(): boolean {
    return this.#ready.size > 0;
  }

  /** Adds the keys of all unread messages below `end`. @param hashOf NO_KEY for a message that retention has deleted */
  read(end: number, hashOf: (offset: number) => number): void {
    for (const offset of this.#unread.deleteBelow(end)) {
      const hash = hashOf(offset);
      const chain = this.#chains.get(hash);
      if (hash !== NO_KEY) this.#hashes.set(offset, hash);
      if (chain !== undefined) chain.push(offset);
      else {
        if (hash !== NO_KEY) this.#chains.set(hash, [offset]);
        this.#offer(offset);
      }
    }
  }

  /** Whether no unfinished message before this one has its key. False while that is not known. */
  isFirst(offset: number): boolean {
    return offset < this.#unread.first && (this.#chainOf(offset)?.[0] ?? offset) === offset;
  }

  /** Number of messages that wait for this one; 0 unless it is the first of its key. */
  behind(offset: number): number {
    const chain = this.#chainOf(offset);
    return chain?.[0] === offset ? chain.length - 1 : 0;
  }

  /** Number of a checkpoint's messages that may be delivered again together. Only a pop that ignored keys can have put others in it. */
  firstsIn(checkpoint: Checkpoint, minOffset: number): number {
    const offsets = checkpoint.offsetsLeft().filter((offset) => offset >= minOffset);
    const other = offsets.findIndex((offset) => !this.isFirst(offset));
    return other < 0 ? checkpoint.left : other;
  }

  /** Reserves the oldest ready messages for a delivery. Pass them to release() when it has ended. */
  choose(count: number, span: number): number[] {
    const chosen = this.#ready.lowest(count, span);
    this.#ready.deleteAll(chosen);
    // A pop that ignores keys may have picked some.
    return chosen.filter((offset) => this.#queue.waiting.has(offset));
  }

  /** The messages that still wait are ready again. */
  release(chosen: readonly number[]): void {
    for (const offset of chosen) if (this.isFirst(offset) || this.#early.has(offset)) this.#offer(offset);
  }

  /**
   * The acknowledgement of the messages [from, to) is proposed, so the next ones of their keys can be chosen.
   * @returns the function to call when it is applied or has failed
   */
  finishing(from: number, to: number): () => void {
    const offered: number[] = [];
    for (let offset = from; offset < to; offset++) {
      const [first, next] = this.#chainOf(offset) ?? [];
      if (first !== offset || next === undefined || this.#queue.waiting.has(first) || this.#early.has(next)) continue;
      this.#early.add(next);
      this.#offer(next);
      offered.push(next);
    }
    return () => {
      for (const next of offered) if (this.#early.delete(next)) this.#ready.delete(next);
    };
  }

  /** The messages that must be finished before the chosen ones are delivered. */
  before(chosen: readonly number[]): number[] {
    return chosen.flatMap((offset) => (this.#early.has(offset) ? (this.#chainOf(offset)?.[0] ?? []) : []));
  }

  looked(from: number, to: number): void {
    for (let offset = from; offset < to; offset++) this.#unread.add(offset);
  }

  finished(offset: number): void {
    if (offset >= this.#unread.first) this.#unread.delete(offset);
    this.#ready.delete(offset);
    this.#early.delete(offset);
    const hash = this.#hashes.get(offset);
    if (hash === undefined) return;
    this.#hashes.delete(offset);
    const chain = this.#chains.get(hash) as number[];
    if (chain.length === 1) this.#chains.delete(hash);
    else if (chain[0] !== offset) chain.splice(chain.indexOf(offset), 1);
    else {
      chain.shift();
      // A pop may have chosen an early one.
      if (!this.#early.delete(chain[0] as number)) this.#offer(chain[0] as number);
    }
  }

  #offer(first: number): void {
    if (this.#queue.waiting.has(first)) this.#ready.add(first);
  }

  #chainOf(offset: number): readonly number[] | undefined {
    return this.#chains.get(this.#hashes.get(offset) ?? NO_KEY);
  }
}
