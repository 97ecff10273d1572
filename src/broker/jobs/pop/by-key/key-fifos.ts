import { SortedRows } from '../../../../base/sorted-rows.ts';

/** Marks the ends of a FIFO. It compares as behind all offsets. */
const END = Number.POSITIVE_INFINITY;
/** The columns after the offset. */
const HASH = 1;
const PREVIOUS = 2;
const NEXT = 3;

/** The waiting messages of one key, in the order of their offsets. */
export class KeyFifo {
  /** The hash of the key, or another id if a key with its own limit has the same hash (own-keys.ts). */
  readonly hash: number;
  /** Infinity if the FIFO is empty. */
  head: number = END;
  tail: number = END;
  length = 0;

  constructor(hash: number) {
    this.hash = hash;
  }
}

/** The FIFOs of all keys of a queue, as linked lists in one table outside the heap. A message takes 32 bytes. */
export class KeyFifos {
  readonly #rows = new SortedRows(4);

  get size(): number {
    return this.#rows.size;
  }

  /** The lowest offset in any FIFO; Infinity if there is none. */
  get first(): number {
    return this.#rows.keyFrom(0);
  }

  /** undefined: the message is in no FIFO. */
  hashOf(offset: number): number | undefined {
    return this.#rows.get(offset, HASH);
  }

  /** Quick at the tail, where new messages join, and near the head, where chosen ones come back. */
  add(fifo: KeyFifo, offset: number): void {
    const isLast = offset > fifo.tail;
    let previous = isLast ? fifo.tail : END;
    let next = isLast ? END : fifo.head;
    while (next < offset) {
      previous = next;
      next = this.#rows.get(next, NEXT) as number;
    }

    this.#rows.set([offset, fifo.hash, previous, next]);
    this.#link(fifo, previous, offset, next, offset);
    fifo.length++;
  }

  /** @param offset one that is in the FIFO */
  delete(fifo: KeyFifo, offset: number): void {
    const previous = this.#rows.get(offset, PREVIOUS) as number;
    const next = this.#rows.get(offset, NEXT) as number;
    this.#rows.delete(offset);
    this.#link(fifo, previous, next, next, previous);
    fifo.length--;
  }

  /** Sets what follows `previous`, and what precedes `next`. */
  #link(fifo: KeyFifo, previous: number, follower: number, next: number, predecessor: number): void {
    if (previous === END) fifo.head = follower;
    else this.#rows.update(previous, NEXT, follower);
    if (next === END) fifo.tail = predecessor;
    else this.#rows.update(next, PREVIOUS, predecessor);
  }
}
