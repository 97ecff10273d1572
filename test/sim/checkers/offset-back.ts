import { PairMap } from './pair-map.ts';
import { type QueueName, Violation } from './violation.ts';

/**
 * Invariant: a group's committed offset never goes back. A fetch that began after a commit was acknowledged, or after
 * another fetch was answered, shows at least that offset.
 */
export class OffsetBackChecker {
  readonly #floors = new PairMap<string, QueueName, number>();

  /** Called at the start of a fetch. @returns the lowest offset that its response may have */
  floor(group: string, queue: QueueName): number {
    return this.#floors.get(group, queue) ?? -1;
  }

  committed(group: string, queue: QueueName, offset: number): void {
    this.#floors.set(group, queue, Math.max(offset, this.#floors.get(group, queue) ?? -1));
  }

  fetched(group: string, queue: QueueName, floor: number, offset: number): void {
    if (offset < floor)
      throw new Violation('offset gone back', `group ${group}, ${queue}: ${offset} was read after ${floor}`);
    this.committed(group, queue, offset);
  }
}
