import { assert } from '../../../../base/assert.ts';
import type { Budget, Task } from '../../../../base/task.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { StateLimits } from '../../../limits.ts';

/** How many results a producer's state remembers. A producer may have as many batches in flight to one queue. */
const KEPT = StateLimits.keptBatchResults;
/** Columns of a stored batch result. */
const FIRST = 0;
const COUNT = 1;
const BASE = 2;
const TIME = 3;
const COLUMNS = 4;

/** The parts of a queue that producer states use. */
export interface SequencedQueue {
  readonly topic: { readonly id: number };
  readonly queueId: number;
  producers: Map<number, ProducerState>;
}

/** All queues without a producer share this empty map. A map for each would be most of the cost of creating a queue. */
export const NO_PRODUCERS: Map<number, ProducerState> = new Map();

function putInQueue(state: ProducerState): void {
  if (state.queue.producers === NO_PRODUCERS) state.queue.producers = new Map();
  state.queue.producers.set(state.producerId, state);
}

/** The last batches that one producer stored in one queue, under its highest epoch. */
export class ProducerState {
  readonly queue: SequencedQueue;
  readonly producerId: number;
  /** A producer begins its sequence again at 0 under a higher epoch. Batches of lower epochs are then refused. */
  epoch: number;
  nextSequence = 0;
  /** Log time of its last accepted batch. */
  lastTimeMs = 0;
  /** Ring of the last results: rows of [first sequence, count, base offset, log time]. */
  readonly results = new Float64Array(KEPT * COLUMNS);
  /** Results ever written under this epoch; the ring holds the last KEPT of them. */
  written = 0;
  /** Number of its last use, counted over all producers. Not part of the state. */
  use = 0;
  /** Neighbours in the list of all states, which is sorted by last use. */
  older: ProducerState | null = null;
  newer: ProducerState | null = null;

  constructor(queue: SequencedQueue, producerId: number, epoch: number) {
    this.queue = queue;
    this.producerId = producerId;
    this.epoch = epoch;
  }

  /** Records the result of a stored batch, and advances the sequence. */
  keep(firstSequence: number, count: number, baseOffset: number, logTimeMs: number): void {
    const row = (this.written % KEPT) * COLUMNS;
    this.results[row + FIRST] = firstSequence;
    this.results[row + COUNT] = count;
    this.results[row + BASE] = baseOffset;
    this.results[row + TIME] = logTimeMs;

    this.written++;
    this.nextSequence = firstSequence + count;
    this.lastTimeMs = logTimeMs;
  }

  isExpired(logTimeMs: number): boolean {
    return this.lastTimeMs + StateLimits.producerExpiryMs < logTimeMs;
  }

  /** An equal state that is in no list. */
  copy(): ProducerState {
    const copy = new ProducerState(this.queue, this.producerId, this.epoch);
    copy.nextSequence = this.nextSequence;
    copy.lastTimeMs = this.lastTimeMs;
    copy.results.set(this.results);
    copy.written = this.written;
    return copy;
  }

  /** Copies the retained results to `at`, oldest first, as rows of four. @returns the index after them */
  copyKept(into: Float64Array, at: number): number {
    let next = at;
    for (let i = Math.max(0, this.written - KEPT); i < this.written; i++) {
      const row = (i % KEPT) * COLUMNS;
      for (let column = 0; column < COLUMNS; column++) into[next++] = this.results[row + column] as number;
    }
    return next;
  }
}

/** Result of check(). The object is reused, so a check allocates nothing. */
export interface Verdict {
  error: ErrorCode | null;
  /** The batch is already stored; base offset and time are those of the stored one. */
  duplicate: boolean;
  baseOffset: number;
  logTimeMs: number;
}

/**
 * Makes sends idempotent. A producer numbers its messages for each queue, and sends a batch again with the same
 * sequence if the answer is lost. This table recognises such a duplicate, and gives it the result of the first attempt.
 *
 * Apply decides from the log alone: a retry may reach another leader, and only the log knows what the previous leader
 * stored.
 *
 * Producer states expire and are evicted in the order of last use, which is the order of the log. So the list is part
 * of the state.
 */
export class Producers {
  #oldest: ProducerState | null = null;
  #newest: ProducerState | null = null;
  #size = 0;
  /** Number of uses so far. Not part of the state. */
  #uses = 0;
  /** States whose last use has at most this number may belong to a snapshot: see capture(). */
  #capturedUses = 0;
  readonly verdict: Verdict = { error: null, duplicate: false, baseOffset: -1, logTimeMs: 0 };

  get size(): number {
    return this.#size;
  }

  /** Checks a batch without changing anything. Returns `verdict`, which is valid until the next call. */
  check(queue: SequencedQueue, producerId: number, epoch: number, firstSequence: number, count: number): Verdict {
    const verdict = this.verdict;
    verdict.error = null;
    verdict.duplicate = false;
    verdict.baseOffset = -1;

    const state = queue.producers.get(producerId);
    if (state !== undefined && epoch < state.epoch) {
      verdict.error = 'FENCED';
    } else if (state === undefined || epoch > state.epoch) {
      // A sequence that does not start at 0 belongs to a state that expired, or follows a batch that was rejected.
      if (firstSequence !== 0) verdict.error = 'UNKNOWN_PRODUCER';
    } else if (firstSequence > state.nextSequence) {
      verdict.error = 'OUT_OF_SEQUENCE';
    } else if (firstSequence < state.nextSequence) {
      this.#duplicate(state, firstSequence, count);
    }
    return verdict;
  }

  #duplicate(state: ProducerState, firstSequence: number, count: number): void {
    const { results, written } = state;
    const verdict = this.verdict;
    const oldest = Math.max(0, written - KEPT);

    for (let i = oldest; i < written; i++) {
      const row = (i % KEPT) * COLUMNS;
      if (results[row + FIRST] !== firstSequence) continue;
      if (results[row + COUNT] !== count) break;

      verdict.duplicate = true;
      verdict.baseOffset = results[row + BASE] as number;
      verdict.logTimeMs = results[row + TIME] as number;
      return;
    }

    const oldestKept = results[(oldest % KEPT) * COLUMNS + FIRST] as number;
    // A batch older than the retained results was stored, but its offset is forgotten. A range that overlaps them with
    // other bounds is not a retry, so it is rejected.
    verdict.error = firstSequence + count <= oldestKept ? 'DUPLICATE_FORGOTTEN' : 'OUT_OF_SEQUENCE';
  }

  /** Records a batch that check() passed. */
  accept(
    queue: SequencedQueue,
    producerId: number,
    epoch: number,
    firstSequence: number,
    count: number,
    baseOffset: number,
    logTimeMs: number,
  ): void {
    let state = queue.producers.get(producerId);
    if (state === undefined) {
      if (this.#size >= StateLimits.maxProducerStates) this.#forget(this.#oldest as ProducerState);
      state = new ProducerState(queue, producerId, epoch);
      putInQueue(state);
      this.#size++;
    } else {
      this.#unlink(state);
      if (state.use <= this.#capturedUses) {
        state = state.copy();
        putInQueue(state);
      }
      if (epoch > state.epoch) {
        state.epoch = epoch;
        state.written = 0;
      }
    }

    state.keep(firstSequence, count, baseOffset, logTimeMs);
    this.#linkNewest(state);
  }

  /** Forgets producers that stored nothing for 24 h of log time. */
  expire(logTimeMs: number): void {
    while (this.#oldest?.isExpired(logTimeMs) === true) this.#forget(this.#oldest);
  }

  /**
   * Whether a state certainly survives the next `entries` entries, if none has a later log time than `logTimeMs`: it
   * neither expires nor is evicted before they are applied. ../uncommitted-sequences.ts asks before a send is
   * acknowledged early.
   */
  outlasts(state: ProducerState, entries: number, logTimeMs: number): boolean {
    if (state.isExpired(logTimeMs)) return false;

    // Each entry takes at most one free row or evicts one older state. Every use after this state's last one may have
    // made another state newer.
    const older = this.#size - 1 - (this.#uses - state.use);
    return entries <= StateLimits.maxProducerStates - this.#size + Math.max(0, older);
  }

  dropTopic(topic: { readonly queues: readonly SequencedQueue[] }): void {
    for (const queue of topic.queues) {
      for (const state of queue.producers.values()) this.#unlink(state);
      this.#size -= queue.producers.size;
      queue.producers = NO_PRODUCERS;
    }
  }

  /**
   * All states, the least recently used first. Their sequences and results never change afterwards: the next batch of a
   * producer replaces its state with a copy. So a snapshot can pack them while entries are applied.
   */
  *capture(budget: Budget): Task<ProducerState[]> {
    this.#capturedUses = this.#uses;

    const states = new Array<ProducerState>(this.#size);
    let at = 0;
    for (let state = this.#oldest; state !== null; state = state.newer) {
      states[at++] = state;
      if (budget.shouldYield(1)) yield;
    }
    return states;
  }

  /** Adds a state from a snapshot. Called in the order of capture(). */
  restore(state: ProducerState): void {
    assert(!state.queue.producers.has(state.producerId), 'a producer state twice in a snapshot');
    putInQueue(state);
    this.#linkNewest(state);
    this.#size++;
  }

  clear(): void {
    this.#oldest = null;
    this.#newest = null;
    this.#size = 0;
  }

  #forget(state: ProducerState): void {
    const { queue } = state;
    // Deleting the last key would make V8 allocate a new table for the map. That is slow when 100,000 states expire
    // with one entry.
    if (queue.producers.size === 1) queue.producers = NO_PRODUCERS;
    else queue.producers.delete(state.producerId);

    this.#unlink(state);
    this.#size--;
  }

  #linkNewest(state: ProducerState): void {
    this.#uses++;
    state.use = this.#uses;

    state.older = this.#newest;
    state.newer = null;
    if (this.#newest === null) this.#oldest = state;
    else this.#newest.newer = state;
    this.#newest = state;
  }

  #unlink(state: ProducerState): void {
    if (state.older === null) this.#oldest = state.newer;
    else state.older.newer = state.newer;

    if (state.newer === null) this.#newest = state.older;
    else state.newer.older = state.older;

    state.older = null;
    state.newer = null;
  }
}
