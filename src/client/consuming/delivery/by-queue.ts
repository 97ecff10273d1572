import type { ProcessQueue } from '../process-queue.ts';

/**
 * Things that wait, in order of arrival within each queue. Those of a lost queue are dropped: its next owner has the
 * messages.
 */
export class ByQueue<T> {
  readonly #queues = new Map<ProcessQueue, T[]>();

  add(queue: ProcessQueue, item: T): void {
    const items = this.#queues.get(queue);
    if (items !== undefined) {
      items.push(item);
      return;
    }
    this.#dropLost();
    if (queue.state !== 'lost') this.#queues.set(queue, [item]);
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
