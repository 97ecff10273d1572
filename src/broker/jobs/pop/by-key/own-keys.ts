/**
 * # Keys with their own limit or pause
 *
 * The index knows an ordering key by a hash of 30 bits, and among 20,000 keys two may well have the same. Such keys
 * share their order and limits, which only slows them. But the pause of one customer must not stop a stranger. So if a
 * hash is that of a listed key, the text is compared, and each other text gets another id. Queues without listed keys
 * compare nothing.
 *
 * For example, `unpaid` is paused and has the hash 7. Its id is 7, and a stranger with that hash has the id 7 + 2³².
 * Before the pause both had the id 7, so the index reads the keys of those messages again (key-index.ts).
 */
import { shortCrc32 } from '../../../../base/short-crc.ts';
import type { KeyLimit } from '../../../../protocol/operations/group-controls.ts';

/** The filters of seals read only the low 32 bits of an id, so they see the hash. */
const ID_STEP = 2 ** 32;

/** What applies to a listed key: its own amounts, and the common ones where it has none. */
export type LimitOfKey = KeyLimit & { readonly isPaused: boolean };

/** 30 bits, which V8 stores without an object. */
const hashOf = (bytes: Uint8Array, from: number, to: number): number => shortCrc32(bytes, from, to) >>> 2;

/** Gives ordering keys their ids. The *listed* keys are those with their own limit or pause (`KeyLimit.ofKeys`). */
export class OwnKeys {
  static readonly #none = new OwnKeys();
  /** A KeyLimit is another object after each change. */
  static readonly #byLimit = new WeakMap<KeyLimit, OwnKeys>();

  /** By the ids of the listed keys. */
  readonly limits = new Map<number, LimitOfKey>();
  readonly #textsByHash = new Map<number, Buffer[]>();

  static of(limit: KeyLimit | undefined): OwnKeys {
    if (limit?.ofKeys === undefined) return OwnKeys.#none;

    return OwnKeys.#byLimit.getOrInsertComputed(limit, ({ ofKeys = [], ...common }) => {
      const keys = new OwnKeys();
      for (const { orderingKey, ...own } of ofKeys) keys.#add(Buffer.from(orderingKey), { ...common, ...own });
      return keys;
    });
  }

  #add(text: Buffer, limit: LimitOfKey): void {
    const hash = hashOf(text, 0, text.length);
    const texts = this.#textsByHash.getOrInsert(hash, []);
    this.limits.set(hash + texts.length * ID_STEP, limit);
    texts.push(text);
  }

  /** The id of the ordering key in bytes[from…to). */
  idOf(bytes: Uint8Array, from: number, to: number): number {
    const hash = hashOf(bytes, from, to);
    const texts = this.#textsByHash.size === 0 ? undefined : this.#textsByHash.get(hash);
    if (texts === undefined) return hash;

    const at = texts.findIndex((text) => text.compare(bytes, from, to) === 0);
    return hash + (at < 0 ? texts.length : at) * ID_STEP;
  }

  /** The ids from an earlier list whose messages may have another id now. */
  *changedSince(earlier: OwnKeys): Iterable<number> {
    for (const hash of new Set([...earlier.#textsByHash.keys(), ...this.#textsByHash.keys()])) {
      const before = earlier.#textsByHash.get(hash) ?? [];
      const after = this.#textsByHash.get(hash) ?? [];
      if (before.length === after.length && before.every((text, at) => after[at]?.equals(text))) continue;

      // If the hash is no longer listed, the messages whose id is that hash keep it.
      for (let step = after.length === 0 ? 1 : 0; step <= before.length; step++) yield hash + step * ID_STEP;
    }
  }
}
