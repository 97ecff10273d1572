import { SortedRows } from '../../../../base/sorted-rows.ts';

/**
 * The batches that references point at, and that the leader still has to copy before a trim. Each is known by its
 * *name*: the position at which it was stored first. They can be too many for a Map, whose resizing would block the
 * event loop.
 */
export class NeededBatches {
  /** Rows [name, size of the entry]. */
  readonly #rows = new SortedRows(2);
  #bytes = 0;

  get size(): number {
    return this.#rows.size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Safe to repeat: many references may point at one batch. */
  add(name: number, sizeBytes: number): void {
    const before = this.#rows.size;
    this.#rows.set([name, sizeBytes]);
    if (this.#rows.size > before) this.#bytes += sizeBytes;
  }

  /** Removes up to `count` batches, the oldest first. @returns name → size of the entry */
  take(count: number): Map<number, number> {
    const taken = new Map<number, number>();
    let rest = Number.POSITIVE_INFINITY;
    for (const row of this.#rows.between(0, rest)) {
      const name = row[0] as number;
      const sizeBytes = row[1] as number;
      if (taken.size === count) {
        rest = name;
        break;
      }
      taken.set(name, sizeBytes);
      this.#bytes -= sizeBytes;
    }
    this.#rows.deleteBelow(rest);
    return taken;
  }
}
