import { Fifo } from '../../../base/fifo.ts';
import { batchCount, batchFirstSequence, batchProducerEpoch, batchProducerId } from '../../../protocol/record-batch.ts';
import { type QueueState, queueKey } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';

/** Next sequence after a batch that apply may still reject. NaN equals no sequence, so no batch counts as the next. */
const UNCERTAIN = Number.NaN;

/** A batch with a sequence, and the index of its entry. */
interface Proposed {
  readonly index: number;
  readonly queue: QueueState;
  readonly producerId: number;
  readonly epoch: number;
  readonly firstSequence: number;
  readonly nextSequence: number;
}

/**
 * Producer sequences of entries that the leader has proposed but not applied yet. In replication mode `leader` a send
 * is acknowledged before apply checks its sequence. So its batch must directly follow the applied batches and these.
 *
 * Only sends in that mode call isLastNext(). The batches of other modes just wait in a list, and are checked if a later
 * send calls it before they are applied.
 */
export class UncommittedSequences {
  readonly #context: BrokerContext;
  /** The proposed batches that isLastNext() has not looked at, oldest first. */
  readonly #unchecked = new Fifo<Proposed>();
  /**
   * The *tail* of a producer is its last checked batch that apply is going to accept; a rejected batch does not advance
   * the sequence. By queue key and producer id. A tail goes when its batch is applied.
   */
  readonly #tails = new Map<number, Map<number, Proposed>>();

  constructor(context: BrokerContext) {
    this.#context = context;
  }

  /** @param isPlaced false if apply may refuse the batch although its sequence is right */
  proposed(queue: QueueState, batch: Uint8Array, index: number, isPlaced: boolean): void {
    const firstSequence = batchFirstSequence(batch, 0);
    this.#unchecked.push({
      index,
      queue,
      producerId: batchProducerId(batch, 0),
      epoch: batchProducerEpoch(batch, 0),
      firstSequence,
      nextSequence: isPlaced ? firstSequence + batchCount(batch, 0) : UNCERTAIN,
    });
  }

  /** Whether apply will certainly accept the sequence of the batch that was just given to proposed(). */
  isLastNext(): boolean {
    let isNext = false;
    for (let batch = this.#unchecked.shift(); batch !== undefined; batch = this.#unchecked.shift()) {
      isNext = this.#isNext(batch);
      if (isNext) this.#setTail(batch);
    }
    return isNext;
  }

  #isNext({ index, queue, producerId, epoch, firstSequence }: Proposed): boolean {
    const { state, replica } = this.#context;
    const applied = queue.producers.get(producerId);

    // If the producer's state may be forgotten before this batch is applied, apply may reject the sequence.
    const entriesAhead = index - 1 - state.appliedIndex;
    if (applied !== undefined && !state.producers.outlasts(applied, entriesAhead, replica.logTimeMs())) return false;

    const known = this.#tails.get(keyOf(queue))?.get(producerId) ?? applied;
    if (known === undefined || epoch > known.epoch) return firstSequence === 0;
    return epoch === known.epoch && firstSequence === known.nextSequence;
  }

  #setTail(batch: Proposed): void {
    const tails = this.#tails.getOrInsertComputed(keyOf(batch.queue), () => new Map());
    // Reinserting keeps the map in the order of the indexes, so applied() can stop at the first tail that stays.
    tails.delete(batch.producerId);
    tails.set(batch.producerId, batch);
  }

  /**
   * A batch of this queue was applied. Producers whose last proposed entry it was are up to date in the state, so
   * their tails are removed.
   */
  applied(topicId: number, queueId: number, index: number): void {
    if (this.#unchecked.first?.index === index) this.#unchecked.shift();
    if (this.#tails.size === 0) return;

    const key = queueKey(topicId, queueId);
    const tails = this.#tails.get(key);
    if (tails === undefined) return;
    for (const tail of tails.values()) {
      if (tail.index > index) break;
      tails.delete(tail.producerId);
    }
    if (tails.size === 0) this.#tails.delete(key);
  }

  /** Whether it remembers no batch. */
  get isEmpty(): boolean {
    return this.#unchecked.size + this.#tails.size === 0;
  }

  clear(): void {
    this.#unchecked.clear();
    this.#tails.clear();
  }
}

const keyOf = ({ topic, queueId }: QueueState): number => queueKey(topic.id, queueId);
