/**
 * Keeps the result of a table's prepareDrop(), usually a copy of its data without the topic, until the entry that
 * deletes the topic calls topicDropped() (see `StateTable`). It is valid for that entry only, and is not part of the
 * state.
 */
export class PreparedDrop<T> {
  #index = 0;
  #value: T | null = null;

  /** @param index of the entry @param value null: the entry needs no preparation */
  set(index: number, value: T | null): void {
    this.#index = index;
    this.#value = value;
  }

  /** Frees the value in any case. @returns null unless it was prepared for this entry */
  take(index: number | undefined): T | null {
    const value = this.#index === index ? this.#value : null;
    this.discard();
    return value;
  }

  discard(): void {
    this.#value = null;
  }
}
