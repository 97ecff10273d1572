/** A map with keys of two parts. Joining the parts into a string would cost a copy and a hash of it at each access. */
export class PairMap<A, B, V> {
  readonly #outer = new Map<A, Map<B, V>>();

  get(first: A, second: B): V | undefined {
    return this.#outer.get(first)?.get(second);
  }

  set(first: A, second: B, value: V): void {
    const inner = this.#outer.get(first);
    if (inner === undefined) this.#outer.set(first, new Map([[second, value]]));
    else inner.set(second, value);
  }

  *values(): Generator<V> {
    for (const inner of this.#outer.values()) yield* inner.values();
  }
}
