import type { ProcessQueue } from '../process-queue.ts';

/**
 * Things that wait, in order of arrival within each queue. Those of a lost queue are dropped: its next owner has the
 * messages.
 */
export class ByQueue<T> {
  readonly #queues = new Map<ProcessQueue, T[]>();

  get isEmpty(): boolean {
    return this.#queues.size === 0;
  }

  add(queue: ProcessQueue, item: T): void {
    const items = this.#queues.get(queue);
    if (items !== undefined) {
      items.push(item);
      return;
    }
    this.#dropLost();
    if (queue.state !== 'lost') this.#queues.set(queue, [item]);
  }

  /** Removes and returns the oldest item of the first queue that may be served; null if there is none. */
  take(mayServe: (queue: ProcessQueue) => boolean): T | null {
    this.#dropLost();
    for (const [queue, items] of this.#queues) {
      if (!mayServe(queue)) continue;
      const item = items.shift() as T;
      if (items.length === 0) this.#queues.delete(queue);
      return item;
    }
    return null;
  }

  takeAll(): readonly T[] {
    this.#dropLost();
    const all = [...this.#queues.values()].flat();
    this.#queues.clear();
    return all;
  }

  #dropLost(): void {
    for (const queue of this.#queues.keys()) if (queue.state === 'lost') this.#queues.delete(queue);
  }
}
