/** Deletions between two renewals, in addition to the number of entries. */
const LEAST_DELETIONS = 8;

/**
 * A long-lived map for short-lived entries, such as the unanswered requests of a connection.
 *
 * A plain Map moves to a new table after a few deletions, and each table keeps its entries and points to the next
 * table. Once one of them is in the old generation, all later ones survive the young collections too, with everything
 * that their entries refer to. So this map continues in a fresh Map now and then, which ends that chain.
 */
export class RenewedMap<K, V extends object> {
  #map = new Map<K, V>();
  #deletions = 0;

  get size(): number {
    return this.#map.size;
  }

  get(key: K): V | undefined {
    return this.#map.get(key);
  }

  set(key: K, value: V): void {
    this.#map.set(key, value);
  }

  /** Removes an entry. @returns its value, or undefined if there is none */
  take(key: K): V | undefined {
    const value = this.#map.get(key);
    if (value === undefined) return undefined;

    if (this.#map.size === 1) {
      this.clear();
    } else {
      this.#map.delete(key);
      if (++this.#deletions > this.#map.size + LEAST_DELETIONS) this.#continueIn(new Map(this.#map));
    }
    return value;
  }

  clear(): void {
    this.#continueIn(new Map());
  }

  /** A copy of the entries, oldest first. */
  entries(): [K, V][] {
    return [...this.#map];
  }

  #continueIn(map: Map<K, V>): void {
    this.#map = map;
    this.#deletions = 0;
  }
}
