import { type QueueState, queueKey } from '../../admin/topics/state/topics.ts';

interface Tail {
  readonly producerId: number;
  epoch: number;
  nextSequence: number;
  lastIndex: number;
}

/**
 * Producer sequences of entries that the leader has proposed but not applied yet. In replication mode `leader` a send
 * is acknowledged before apply checks its sequence. So its batch must directly follow the applied batches and these.
 */
export class UncommittedSequences {
  /**
   * By queue key, not by queue: entries proposed after a topic's deletion must not keep the deleted topic in memory.
   */
  readonly #byQueue = new Map<number, Map<number, Tail>>();

  /** @returns whether apply will certainly accept the batch as the next one */
  isNext(queue: QueueState, producerId: number, epoch: number, firstSequence: number): boolean {
    const tail = this.#byQueue.get(keyOf(queue))?.get(producerId);
    const applied = queue.producers.get(producerId);
    const knownEpoch = tail?.epoch ?? applied?.epoch ?? -1;
    if (epoch > knownEpoch) return firstSequence === 0;
    return epoch === knownEpoch && firstSequence === (tail?.nextSequence ?? applied?.nextSequence);
  }

  /**
   * Call it only for a batch for which isNext() is true: a batch that apply rejects does not advance the sequence.
   * `nextSequence`: that of the batch after it.
   */
  proposed(queue: QueueState, producerId: number, epoch: number, nextSequence: number, index: number): void {
    const key = keyOf(queue);
    let producers = this.#byQueue.get(key);
    if (producers === undefined) {
      producers = new Map();
      this.#byQueue.set(key, producers);
    }
    const tail = producers.get(producerId) ?? { producerId, epoch, nextSequence: 0, lastIndex: 0 };
    tail.epoch = epoch;
    tail.nextSequence = nextSequence;
    tail.lastIndex = index;
    // Reinserting keeps the map in the order of the last index, so applied() can stop at the first tail that stays.
    producers.delete(producerId);
    producers.set(producerId, tail);
  }

  /**
   * An entry of this queue was applied. Producers whose last proposed entry it was are up to date in the state, so
   * their tails are removed.
   */
  applied(topicId: number, queueId: number, index: number): void {
    const key = queueKey(topicId, queueId);
    const producers = this.#byQueue.get(key);
    if (producers === undefined) return;
    for (const tail of producers.values()) {
      if (tail.lastIndex > index) break;
      producers.delete(tail.producerId);
    }
    if (producers.size === 0) this.#byQueue.delete(key);
  }

  clear(): void {
    this.#byQueue.clear();
  }
}

const keyOf = ({ topic, queueId }: QueueState): number => queueKey(topic.id, queueId);
