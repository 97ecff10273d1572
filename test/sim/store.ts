import { EncryptedStore } from '../../src/archive/encrypted-store.ts';
import { parseKeys } from '../../src/archive/keys.ts';
import type { Io } from '../../src/io/io.ts';
import { type ObjectStore, StoreError } from '../../src/io/object-store.ts';
import { MemoryStore } from '../tools/support/memory-store.ts';
import type { Prng } from './prng.ts';

export const ARCHIVE_KEY = 'the-key-of-all-simulated-archives';
export const KEYS = parseKeys(Buffer.from(ARCHIVE_KEY), 'keys');
const NO_RANDOM = { u32: () => 0, unit: () => 0, fill: () => undefined };
export const FROZEN_URL = 's3://frozen';
/** A call that hangs fails after this time. */
const DEADLINE_MS = 2_000;
/** A stale listing lacks up to this many of the newest objects. */
const STALE_OBJECTS = 3;

/** An object store that all processes of a simulation share. */
export class SimStore {
  /** Every call fails or hangs. */
  isDown = false;
  /** Share of the calls that fail, lose their answer, take effect late, or get a stale listing. */
  faultRate = 0;
  /** Mean time of each way. */
  latencyMs = 15;
  forbidsDeleting = false;
  /** create() replaces an object. */
  ignoresCondition = false;
  /** Says which writes the store refuses. */
  refuses: (name: string) => boolean = () => false;
  readonly contents = new MemoryStore();
  readonly #prng: Prng;
  /** Writes whose callers have given up. They take effect with some later call. */
  readonly #late: (() => void)[] = [];
  #newest: string[] = [];

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  /** The store as a process reaches it. Its calls end with the process, but may still take effect. */
  of({ clock, random }: Io): ObjectStore {
    const { contents } = this;
    const prng = this.#prng;
    const wait = (delayMs: number): Promise<void> => new Promise((resolve) => void clock.setTimer(delayMs, resolve));
    const call = async <T>(name: string, effect: () => Promise<T>, mayBeLate = false): Promise<T> => {
      await wait(prng.exponential(this.latencyMs));
      if (!this.isDown && prng.chance(0.2)) this.#late.shift()?.();
      if (!this.isDown && !prng.chance(this.faultRate)) {
        const result = await effect();
        await wait(prng.exponential(this.latencyMs));
        return result;
      }
      if (!this.isDown && mayBeLate)
        prng.pick([() => undefined, () => void effect(), () => this.#late.push(() => void effect())])();
      if (prng.chance(0.3)) await wait(DEADLINE_MS);
      throw new StoreError(`${contents.url}/${name}: no answer`);
    };
    const put = (name: string, bytes: Uint8Array): Promise<void> => {
      if (this.refuses(name)) return Promise.reject(new StoreError(`cannot write ${name}`));
      if (!contents.objects.has(name)) this.#newest = [...this.#newest.slice(1 - STALE_OBJECTS), name];
      return contents.put(name, bytes);
    };
    const create = async (name: string, bytes: Uint8Array): Promise<boolean> =>
      (this.ignoresCondition || !contents.objects.has(name)) && put(name, bytes).then(() => true);
    const list = async (folder: string, after?: string): Promise<string[]> => {
      const hidden = prng.chance(this.faultRate) ? this.#newest : [];
      return (await contents.list(folder, after)).filter((name) => !hidden.includes(`${folder}/${name}`));
    };
    const remove = (name: string): Promise<void> =>
      this.forbidsDeleting ? Promise.reject(new StoreError(`cannot delete ${name}`)) : contents.delete(name);
    const raw: ObjectStore = {
      url: contents.url,
      put: (name, bytes) => call(name, () => put(name, bytes), true),
      create: (name, bytes) => call(name, () => create(name, bytes), true),
      get: (name) => call(name, () => contents.get(name)),
      list: (folder, after) => call(folder, () => list(folder, after)),
      delete: (name) => call(name, () => remove(name)),
      close: () => undefined,
    };
    return new EncryptedStore(raw, KEYS, random);
  }

  /** The objects of this instant, without delays and faults, for checkers. */
  frozen(): ObjectStore {
    const copy = new MemoryStore(FROZEN_URL);
    for (const [name, bytes] of this.contents.objects) copy.objects.set(name, bytes);
    return new EncryptedStore(copy, KEYS, NO_RANDOM);
  }

  /** Like frozen(), but it shows later changes. */
  direct(): ObjectStore {
    return new EncryptedStore(this.contents, KEYS, NO_RANDOM);
  }
}
