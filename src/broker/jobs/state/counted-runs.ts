import { SortedRows } from '../../../base/sorted-rows.ts';
import { OffsetRuns } from '../pop/state/offset-runs.ts';

const BLOCK = 4_096;
/** A row is [number of the block, its offsets that are in the set]. */
const COUNT = 1;

/**
 * Runs that are also counted by blocks of offsets. Each lag subtracts the removed jobs, so it must not take a step for
 * each of their runs.
 */
export class CountedRuns extends OffsetRuns {
  readonly #blocks = new SortedRows(2);

  override countBelow(offset: number): number {
    if (offset <= this.first) return 0;
    const block = Math.floor(offset / BLOCK);
    let count = this.#countWithin(block * BLOCK, offset);
    for (const row of this.#blocks.between(0, block)) count += row[COUNT] as number;
    return count;
  }

  override add(from: number, to: number): void {
    super.add(from, to);
    for (let block = Math.floor(from / BLOCK); block * BLOCK < to; block++) {
      const added = Math.min(to, (block + 1) * BLOCK) - Math.max(from, block * BLOCK);
      this.#blocks.set([block, (this.#blocks.get(block, COUNT) ?? 0) + added]);
    }
  }

  override delete(offset: number): boolean {
    const wasThere = super.delete(offset);
    if (wasThere) this.#recount(Math.floor(offset / BLOCK));
    return wasThere;
  }

  override deleteBelow(offset: number): void {
    if (offset <= this.first) return;
    super.deleteBelow(offset);
    this.#blocks.deleteBelow(Math.floor(offset / BLOCK));
    this.#recount(Math.floor(offset / BLOCK));
  }

  #recount(block: number): void {
    if (this.#blocks.has(block))
      this.#blocks.update(block, COUNT, this.#countWithin(block * BLOCK, (block + 1) * BLOCK));
  }

  #countWithin(from: number, to: number): number {
    let count = 0;
    for (const [start, end] of this.runs(from)) {
      if (start >= to) break;
      count += Math.min(end, to) - Math.max(start, from);
    }
    return count;
  }
}
