import { Key, type KeyName } from './key.ts';

/** An id is a hash plus a multiple of this. The filters of seals read only the low 32 bits, so they see the hash. */
const ID_STEP = 2 ** 32;
/** Far more than the keys of an index, and few enough for exact numbers. */
const MAX_STEPS = 2 ** 20;

const labelOf = (id: number, text: string): string => `${id % ID_STEP} ${text}`;

/**
 * The keys of an index. Its lines store a number for each message, which is usually the hash of the key. A key whose
 * hash is taken gets another number, or the pause of one customer would stop a stranger.
 */
export class KeyTable {
  readonly #byId = new Map<number, Key>();
  /** The keys whose id is not their hash. */
  readonly #displaced = new Map<string, Key>();
  #step = 0;

  get byId(): ReadonlyMap<number, Key> {
    return this.#byId;
  }

  find({ hash, text }: KeyName): Key | undefined {
    const key = this.#byId.get(hash);
    if (key?.text === text) return key;
    return this.#displaced.size === 0 ? undefined : this.#displaced.get(labelOf(hash, text));
  }

  /** @param name of a key that find() does not know */
  add({ hash, text }: KeyName, ticket: number): Key {
    let id = hash;
    while (this.#byId.has(id)) {
      this.#step = (this.#step % MAX_STEPS) + 1;
      id = hash + this.#step * ID_STEP;
    }

    const key = new Key({ hash: id, text }, ticket);
    this.#byId.set(id, key);
    if (id !== hash) this.#displaced.set(labelOf(id, text), key);
    return key;
  }

  delete({ line: { hash: id }, text }: Key): void {
    this.#byId.delete(id);
    if (id >= ID_STEP) this.#displaced.delete(labelOf(id, text));
  }
}
