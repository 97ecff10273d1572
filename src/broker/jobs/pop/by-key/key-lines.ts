import { SortedRows } from '../../../../base/sorted-rows.ts';

/** Marks the ends of a line. It compares as behind all offsets. */
const END = Number.POSITIVE_INFINITY;
/** The columns after the offset. */
const HASH = 1;
const PREVIOUS = 2;
const NEXT = 3;

/** The waiting messages of one key, in the order of their offsets. */
export class KeyLine {
  /** Or another id, if a listed key has the same hash (own-keys.ts). */
  readonly hash: number;
  /** Infinity if the line is empty. */
  head: number = END;
  tail: number = END;
  length = 0;

  constructor(hash: number) {
    this.hash = hash;
  }
}

/** The lines of all keys of a queue, as linked lists in one table outside the heap. A message takes 32 bytes. */
export class KeyLines {
  readonly #rows = new SortedRows(4);

  get size(): number {
    return this.#rows.size;
  }

  /** The lowest offset in any line; Infinity if there is none. */
  get first(): number {
    return this.#rows.keyFrom(0);
  }

  /** undefined: the message is in no line. */
  hashOf(offset: number): number | undefined {
    return this.#rows.get(offset, HASH);
  }

  /** Quick at the tail, where new messages join, and near the head, where chosen ones come back. */
  add(line: KeyLine, offset: number): void {
    const isLast = offset > line.tail;
    let previous = isLast ? line.tail : END;
    let next = isLast ? END : line.head;
    while (next < offset) {
      previous = next;
      next = this.#rows.get(next, NEXT) as number;
    }

    this.#rows.set([offset, line.hash, previous, next]);
    this.#link(line, previous, offset, next, offset);
    line.length++;
  }

  /** @param offset one that is in the line */
  delete(line: KeyLine, offset: number): void {
    const previous = this.#rows.get(offset, PREVIOUS) as number;
    const next = this.#rows.get(offset, NEXT) as number;
    this.#rows.delete(offset);
    this.#link(line, previous, next, next, previous);
    line.length--;
  }

  /** Sets what follows `previous`, and what precedes `next`. */
  #link(line: KeyLine, previous: number, follower: number, next: number, predecessor: number): void {
    if (previous === END) line.head = follower;
    else this.#rows.update(previous, NEXT, follower);
    if (next === END) line.tail = predecessor;
    else this.#rows.update(next, PREVIOUS, predecessor);
  }
}
