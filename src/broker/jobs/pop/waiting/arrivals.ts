import type { QueueState, TopicState } from '../../../admin/topics/state/topics.ts';
import type { Room, Take } from '../serving/plans.ts';

/** Any read covers this many batches, and each message may be one. */
const MAX_TAKE = 512;

interface Size {
  messages: number;
  bytes: number;
}

interface Batch extends Readonly<Size> {
  readonly index: number;
  readonly queue: QueueState;
}

/**
 * The batches that are proposed but not applied, for topics at which pops wait. They tell where each queue is going to
 * end. That is a forecast: a batch may be a repetition, and other entries may place messages before it.
 */
export class Arrivals {
  /** In log order. */
  #batches: Batch[] = [];
  readonly #byTopic = new Map<TopicState, Map<QueueState, Size>>();
  /** Index of the last batch that the forecast leaves out. */
  #missed = new WeakMap<TopicState, number>();
  #appliedIndex = 0;

  has(topic: TopicState): boolean {
    return this.#byTopic.has(topic);
  }

  /** The queues of a topic that are about to grow. */
  queuesOf(topic: TopicState): Iterable<QueueState> {
    return this.#byTopic.get(topic)?.keys() ?? [];
  }

  /** The offset at which a queue is going to end. */
  endOf(queue: QueueState): number {
    return queue.nextOffset + (this.#byTopic.get(queue.topic)?.get(queue)?.messages ?? 0);
  }

  add(batch: Batch): void {
    const { queue, messages, bytes } = batch;
    const queues = this.#byTopic.get(queue.topic) ?? new Map<QueueState, Size>();
    const size = queues.get(queue) ?? { messages: 0, bytes: 0 };
    size.messages += messages;
    size.bytes += bytes;
    this.#byTopic.set(queue.topic, queues.set(queue, size));
    this.#batches.push(batch);
  }

  /**
   * Notes a batch that is left out. Until it is applied, a take could overtake it with a lower priority, or against
   * fairness.
   */
  miss(topic: TopicState, index: number): void {
    this.#missed.set(topic, index);
  }

  /** Whether the forecast has all proposed batches of the topic. */
  isComplete(topic: TopicState): boolean {
    return (this.#missed.get(topic) ?? 0) <= this.#appliedIndex;
  }

  applied(appliedIndex: number): void {
    this.#appliedIndex = appliedIndex;
    let count = 0;
    for (const { index, queue, messages, bytes } of this.#batches) {
      if (index > appliedIndex) break;
      count++;
      const queues = this.#byTopic.get(queue.topic) as Map<QueueState, Size>;
      const size = queues.get(queue) as Size;
      size.messages -= messages;
      size.bytes -= bytes;
      if (size.messages === 0 && queues.delete(queue) && queues.size === 0) this.#byTopic.delete(queue.topic);
    }
    if (count > 0) this.#batches.splice(0, count);
  }

  /**
   * @param starts where the pop may begin to take, best first
   * @returns the takes of arriving messages for which there is room
   */
  takes(starts: Iterable<Omit<Take, 'count'>>, room: Room): Take[] {
    const takes: Take[] = [];
    for (const { queue, from } of starts) {
      const { messages = 0, bytes = 0 } = this.#byTopic.get(queue.topic)?.get(queue) ?? {};
      const left = queue.nextOffset + messages - from;
      if (left <= 0) continue;
      if (bytes > room.bytes) break;
      const take = { queue, from, count: Math.min(left, room.messages, MAX_TAKE) };
      takes.push(take);
      room.use(take, take.count, bytes);
      // The next queue may have a lower priority.
      if (room.isFull || take.count < left) break;
    }
    return takes;
  }

  clear(): void {
    this.#batches = [];
    this.#byTopic.clear();
    this.#missed = new WeakMap();
  }
}
