import type { MessageQueue } from '../../../client/messages/message-queue.ts';
import { queueOfDedupKey } from '../../../client/producing/dedup.ts';
import { configuredQueues, queueOfKeyHash } from '../../../client/producing/selector.ts';
import { findMessageProperty } from '../../../protocol/batch-keys.ts';
import { Property } from '../../../protocol/properties.ts';
import { tagHash } from '../../../protocol/tag-hash.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import type { Layout } from './state/key-moves.ts';

/** What chooses the queue of a message. A deduplication key without an ordering key chooses only the broker group. */
export type PlacingKey = { readonly orderingKeyHash: number } | { readonly dedupKey: string };

/** @returns undefined if message `i` has no key, or its sender has chosen the queue */
export function placingKeyOf(batch: Uint8Array, i: number): PlacingKey | undefined {
  if (findMessageProperty(batch, i, Property.ownQueue) !== null) return undefined;

  const orderingKey = findMessageProperty(batch, i, Property.shardingKey);
  if (orderingKey !== null) return { orderingKeyHash: tagHash(Buffer.from(orderingKey).toString()) };

  const dedupKey = findMessageProperty(batch, i, Property.dedupKey);
  return dedupKey === null ? undefined : { dedupKey: Buffer.from(dedupKey).toString() };
}

/**
 * Computes the queue that producers choose for a key, by the topic's present layout and by its former ones. It copies
 * the layouts, so do not keep it across a change of the topic.
 */
export class KeyQueues {
  /** When the topic's hold began, or was last renewed; 0 if it has none. */
  readonly heldSinceMs: number;
  readonly #brokerName: string;
  readonly #hasPriorities: boolean;
  /**
   * The topic's queues in the present layout, in each former one, and in those former ones that the changes under the
   * present hold have replaced.
   */
  readonly #present: readonly MessageQueue[];
  readonly #former: readonly (readonly MessageQueue[])[];
  readonly #unsettled: readonly (readonly MessageQueue[])[];

  constructor({ brokerName, keyMoves }: BrokerStateMachine, topic: TopicState) {
    const queuesIn = (placement: Layout): MessageQueue[] =>
      configuredQueues({ ...topic, placement, topic: topic.name, topicId: topic.incarnation });

    this.heldSinceMs = keyMoves.holds.get(topic.id)?.sinceMs ?? 0;
    this.#brokerName = brokerName;
    this.#hasPriorities = topic.priorities > 0;
    this.#present = queuesIn(topic.placement);
    this.#former = keyMoves.formerLayouts(topic.id).map(queuesIn);
    this.#unsettled = keyMoves.unsettledLayouts(topic.id).map(queuesIn);
  }

  /**
   * @param queueId of the message in this broker group
   * @returns the queue of its key; undefined if that is this one, or if the topic takes no sends anywhere
   */
  otherQueue(key: PlacingKey, queueId: number): MessageQueue | undefined {
    const queue = this.#queueIn(this.#present, key, queueId);
    return this.#isHere(queue, queueId) ? undefined : queue;
  }

  /**
   * Whether the default selector has given the key this queue in any former layout. If not, the sender has chosen the
   * queue itself, and the message must stay. Newer clients mark such messages, but those before 0.8.0 did not.
   */
  wasHere(key: PlacingKey, queueId: number): boolean {
    return this.#former.some((queues) => this.#isHere(this.#queueIn(queues, key, queueId), queueId));
  }

  /** Whether a change under the topic's hold has brought the key to this queue. */
  hasCome(key: PlacingKey, queueId: number): boolean {
    const isHereIn = (queues: readonly MessageQueue[]): boolean =>
      this.#isHere(this.#queueIn(queues, key, queueId), queueId);
    return isHereIn(this.#present) && !this.#unsettled.every(isHereIn);
  }

  /** Whether the key has left this queue under the topic's hold, and has come back. */
  hasReturned(key: PlacingKey, queueId: number): boolean {
    const hasBeenHere = this.#unsettled.some((queues) => this.#isHere(this.#queueIn(queues, key, queueId), queueId));
    return hasBeenHere && this.hasCome(key, queueId);
  }

  #isHere(queue: MessageQueue | undefined, queueId: number): boolean {
    return queue?.brokerName === this.#brokerName && queue.queueId === queueId;
  }

  #queueIn(queues: readonly MessageQueue[], key: PlacingKey, queueId: number): MessageQueue | undefined {
    if ('dedupKey' in key) {
      const queue = queueOfDedupKey(queues, key.dedupKey);
      return queue === null ? undefined : { ...queue, queueId };
    }

    // The queue of such a topic is the priority of its messages.
    return this.#hasPriorities ? undefined : queueOfKeyHash(queues, key.orderingKeyHash);
  }
}
