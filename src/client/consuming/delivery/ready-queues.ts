import type { ProcessQueue } from '../process-queue.ts';

interface Topic {
  /** Its listed queues, in round-robin order. */
  readonly queues: ProcessQueue[];
  /** Number of its handlers that run. */
  running: number;
}

/**
 * The queues that have messages for a handler. The topic with the fewest running handlers goes first; equal topics, and
 * the queues of one topic, rotate. If all queues rotated, a quick topic would get only one message for each round of a
 * slow topic's handlers.
 */
export class ReadyQueues {
  readonly #topics = new Map<string, Topic>();
  /** Topics with listed queues, in round-robin order. */
  readonly #rotation: Topic[] = [];
  readonly #listed = new Set<ProcessQueue>();

  get isEmpty(): boolean {
    return this.#rotation.length === 0;
  }

  /** Lists a queue, unless it is listed. */
  add(queue: ProcessQueue): void {
    if (this.#listed.has(queue)) return;
    this.#listed.add(queue);
    const topic = this.#topicOf(queue);
    if (topic.queues.push(queue) === 1) this.#rotation.push(topic);
  }

  /** Removes and returns the next queue; null if none is listed. */
  take(): ProcessQueue | null {
    const rotation = this.#rotation;
    let topic = rotation[0];
    if (topic === undefined) return null;
    let at = 0;
    for (let i = 1; i < rotation.length && topic.running > 0; i++) {
      const other = rotation[i] as Topic;
      if (other.running >= topic.running) continue;
      topic = other;
      at = i;
    }
    if (at === 0) rotation.shift();
    else rotation.splice(at, 1);
    const queue = topic.queues.shift() as ProcessQueue;
    this.#listed.delete(queue);
    if (topic.queues.length > 0) rotation.push(topic);
    return queue;
  }

  /** A handler of the queue began (1) or ended (−1). */
  count(queue: ProcessQueue, change: 1 | -1): void {
    this.#topicOf(queue).running += change;
  }

  #topicOf({ queue }: ProcessQueue): Topic {
    let topic = this.#topics.get(queue.topic);
    if (topic === undefined) {
      topic = { queues: [], running: 0 };
      this.#topics.set(queue.topic, topic);
    }
    return topic;
  }
}
