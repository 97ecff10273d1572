/** The place of an item in a roster. Only the roster changes it. */
export interface RosterEntry<T> {
  readonly item: T;
  isListed: boolean;
  previous: RosterEntry<T> | null;
  next: RosterEntry<T> | null;
}

/**
 * Short-lived items in the order of their arrival, such as running calls or unanswered requests. Any of them can be
 * removed in constant time, by the entry that add() has returned.
 *
 * A Set or Map would do the same, but at a high cost for the garbage collector. V8 replaces their table after every few
 * additions and removals, and the discarded table keeps its items and points to its successor. Once one table has
 * reached the old generation, it keeps all later ones alive until the next full collection. So nearly every item is
 * copied to the old generation, with all that it refers to. An entry that has left a roster points to no other entry.
 */
export class Roster<T> {
  #head: RosterEntry<T> | null = null;
  #tail: RosterEntry<T> | null = null;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The entry of the oldest item. */
  get head(): RosterEntry<T> | null {
    return this.#head;
  }

  add(item: T): RosterEntry<T> {
    const entry: RosterEntry<T> = { item, isListed: true, previous: this.#tail, next: null };
    if (this.#tail === null) this.#head = entry;
    else this.#tail.next = entry;
    this.#tail = entry;
    this.#size += 1;
    return entry;
  }

  /** Safe to repeat. @param entry of this roster @returns whether it was still listed */
  remove(entry: RosterEntry<T> | null): boolean {
    if (entry === null || !entry.isListed) return false;

    const { previous, next } = entry;
    if (previous === null) this.#head = next;
    else previous.next = next;
    if (next === null) this.#tail = previous;
    else next.previous = previous;

    entry.isListed = false;
    entry.previous = null;
    entry.next = null;
    this.#size -= 1;
    return true;
  }

  clear(): void {
    while (this.#head !== null) this.remove(this.#head);
  }

  /** A copy, oldest first, so the roster may change while the caller walks through it. */
  items(): T[] {
    const items: T[] = [];
    for (let entry = this.#head; entry !== null; entry = entry.next) items.push(entry.item);
    return items;
  }
}
