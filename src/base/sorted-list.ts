import { assert } from './assert.ts';
import { firstWhere, lastWhere } from './sorted.ts';

/** A change moves at most this many items. */
const MAX_BLOCK = 256;

/**
 * An ordered set of objects, in blocks. No two items may compare as equal, and an item's order must not change while it
 * is in the list.
 */
export class SortedList<T> {
  readonly #compare: (a: T, b: T) => number;
  /** In order; none is empty. */
  readonly #blocks: T[][] = [];

  constructor(compare: (a: T, b: T) => number) {
    this.#compare = compare;
  }

  get first(): T | undefined {
    return this.#blocks[0]?.[0];
  }

  get last(): T | undefined {
    return this.#blocks.at(-1)?.at(-1);
  }

  /** The first item that passes the test. */
  find(test: (item: T) => boolean): T | undefined {
    for (const block of this.#blocks) for (const item of block) if (test(item)) return item;
    return undefined;
  }

  /**
   * Searches backwards from the last item for which `isBefore` holds. That must be true for a start of the list, and
   * false for the rest.
   * @returns the first one that passes the test
   */
  findBackwards(isBefore: (item: T) => boolean, test: (item: T) => boolean): T | undefined {
    const blocks = this.#blocks;
    for (let at = lastWhere(-1, blocks.length - 1, (i) => isBefore(blocks[i]?.[0] as T)); at >= 0; at--) {
      const block = blocks[at] as T[];
      for (let place = lastWhere(-1, block.length - 1, (i) => isBefore(block[i] as T)); place >= 0; place--)
        if (test(block[place] as T)) return block[place];
    }
    return undefined;
  }

  /**
   * The items after those for which `isBefore` holds, which must be a start of the list. The list must not change
   * meanwhile.
   */
  *after(isBefore: (item: T) => boolean): Generator<T, void, void> {
    const blocks = this.#blocks;
    for (let at = firstWhere(0, blocks.length, (i) => !isBefore(blocks[i]?.at(-1) as T)); at < blocks.length; at++) {
      const block = blocks[at] as T[];
      for (let place = firstWhere(0, block.length, (i) => !isBefore(block[i] as T)); place < block.length; place++)
        yield block[place] as T;
    }
  }

  add(item: T): void {
    const at = this.#blockOf(item);
    const block = this.#blocks[at];
    if (block === undefined) {
      this.#blocks.push([item]);
      return;
    }

    // Most items are added at the end and deleted at the start. That needs no search, and no list from splice().
    if (this.#compare(block[block.length - 1] as T, item) < 0) block.push(item);
    else block.splice(this.#placeIn(block, item), 0, item);
    if (block.length > MAX_BLOCK) this.#blocks.splice(at + 1, 0, block.splice(MAX_BLOCK / 2));
  }

  /** @param item one that is in the list */
  delete(item: T): void {
    const isFirst = item === this.first;
    const at = isFirst ? 0 : this.#blockOf(item);
    const block = this.#blocks[at] ?? [];
    const place = isFirst ? 0 : this.#placeIn(block, item);
    assert(block[place] === item, 'a deleted item is at its place in the list');

    if (block.length === 1) removeAt(this.#blocks, at);
    else removeAt(block, place);
  }

  /** The last block that does not begin after the item; 0 if there is none. */
  #blockOf(item: T): number {
    if (this.#blocks.length <= 1) return 0;
    return lastWhere(0, this.#blocks.length - 1, (at) => this.#compare(this.#blocks[at]?.[0] as T, item) <= 0);
  }

  #placeIn(block: readonly T[], item: T): number {
    return firstWhere(0, block.length, (at) => this.#compare(block[at] as T, item) >= 0);
  }
}

function removeAt(list: unknown[], at: number): void {
  if (at === 0) list.shift();
  else list.splice(at, 1);
}
