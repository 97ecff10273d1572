/** A cache of values that can be made again. When it is full, it drops the least recently used one. */
export class RecentValues<K, V extends object> {
  readonly #capacity: number;
  /** The least recently used first. */
  readonly #values = new Map<K, V>();

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** @param make called if the cache does not have the key */
  get(key: K, make: (key: K) => V): V {
    const value = this.#values.get(key) ?? make(key);
    this.#values.delete(key);
    this.#values.set(key, value);
    if (this.#values.size > this.#capacity) this.#values.delete(this.#values.keys().next().value as K);
    return value;
  }
}
