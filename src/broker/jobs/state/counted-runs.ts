import { SortedRows } from '../../../base/sorted-rows.ts';
import { OffsetRuns } from '../pop/state/offset-runs.ts';

const BLOCK = 4_096;
/** A row is [number of the block, its offsets that are in the set]. */
const COUNT = 1;

/**
 * The runs of removed offsets in one queue (`removed-jobs.ts`), which are also counted by blocks of offsets. Each
 * computation of a lag subtracts the removed jobs, so counting them must not take a step for each run.
 */
export class CountedRuns extends OffsetRuns {
  readonly #blocks = new SortedRows(2);

  override countBelow(offset: number): number {
    if (offset <= this.first) return 0;
    const block = Math.floor(offset / BLOCK);
    let count = this.countBetween(block * BLOCK, offset);
    for (const row of this.#blocks.between(0, block)) count += row[COUNT] as number;
    return count;
  }

  override add(from: number, to: number): number {
    for (let block = Math.floor(from / BLOCK); from < to && block * BLOCK < to; block++) {
      const start = Math.max(from, block * BLOCK);
      const end = Math.min(to, (block + 1) * BLOCK);
      const added = end - start - this.countBetween(start, end);
      this.#blocks.set([block, (this.#blocks.get(block, COUNT) ?? 0) + added]);
    }
    return super.add(from, to);
  }

  override delete(offset: number): boolean {
    const wasThere = super.delete(offset);
    if (wasThere) this.#recount(Math.floor(offset / BLOCK));
    return wasThere;
  }

  override deleteBelow(offset: number): number {
    if (offset <= this.first) return 0;
    const deleted = super.deleteBelow(offset);
    this.#blocks.deleteBelow(Math.floor(offset / BLOCK));
    this.#recount(Math.floor(offset / BLOCK));
    return deleted;
  }

  #recount(block: number): void {
    if (this.#blocks.has(block))
      this.#blocks.update(block, COUNT, this.countBetween(block * BLOCK, (block + 1) * BLOCK));
  }
}
