interface Link<T> {
  readonly value: T;
  next: Link<T> | null;
}

/**
 * A queue, first in, first out. Each step takes constant time. An array moves its items at each shift(), and a map that
 * keeps filling and emptying allocates a new table again and again.
 */
export class Fifo<T> {
  #first: Link<T> | null = null;
  #last: Link<T> | null = null;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The oldest value. */
  get first(): T | undefined {
    return this.#first?.value;
  }

  /** The newest value. */
  get last(): T | undefined {
    return this.#last?.value;
  }

  push(value: T): void {
    const link: Link<T> = { value, next: null };
    if (this.#last === null) this.#first = link;
    else this.#last.next = link;
    this.#last = link;
    this.#size++;
  }

  /** Removes the oldest value. */
  shift(): T | undefined {
    const link = this.#first;
    if (link === null) return undefined;

    this.#first = link.next;
    if (this.#first === null) this.#last = null;
    // A dead link in the old generation would keep all later ones alive until the next full collection.
    link.next = null;
    this.#size--;
    return link.value;
  }

  clear(): void {
    this.#first = null;
    this.#last = null;
    this.#size = 0;
  }

  /** Oldest first. No value may be removed meanwhile. */
  *[Symbol.iterator](): Generator<T, void, void> {
    for (let link = this.#first; link !== null; link = link.next) yield link.value;
  }
}
