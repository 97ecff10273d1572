import type { BrokerConfig } from '../config.ts';
import type { Clock } from '../io/clock.ts';
import { type ObjectStore, StoreError, unlessUnreadable } from '../io/object-store.ts';
import { map, u32, u53 } from '../protocol/schema.ts';
import { type Handovers, handovers, NO_HANDOVERS } from './handover.ts';

const FORMAT = 1;
const VERSION_DIGITS = 10;
/** Asking for the next version costs a tenth of a listing. Only a listing notices that objects were deleted. */
const LIST_INTERVAL_MS = 60_000;

const stored = map({ writtenMs: u53, value: handovers });

export type SiteNames = Pick<BrokerConfig, 'clusterId' | 'standbyOf'>;

/** The folder that two sites share. No clusterId has a plus. */
export const folderOf = ({ clusterId, standbyOf }: SiteNames): string => [clusterId, standbyOf].sort().join('+');

/**
 * The handovers of two sites, in their object store. Each value is an object of its own, with the next number as its
 * name. It is created only if that name is free, so of two concurrent changes one fails and is decided again. All
 * methods reject with a StoreError. Make one call at a time.
 */
export class Register {
  readonly #store: ObjectStore;
  readonly #clock: Clock;
  readonly #folder: string;
  #known = { version: 0, writtenMs: 0, value: NO_HANDOVERS };
  #listedMs = Number.NEGATIVE_INFINITY;

  /** @param store must be an EncryptedStore, so that only holders of the archive's key can promote a site */
  constructor(store: ObjectStore, clock: Clock, names: SiteNames) {
    this.#store = store;
    this.#clock = clock;
    this.#folder = `${folderOf(names)}/handovers`;
  }

  /** Time since the last value that was read has been written; 0: there is none. */
  get ageMs(): number {
    return this.#known.version === 0 ? 0 : this.#clock.wallMs() - this.#known.writtenMs;
  }

  /** Number of the last value that was read; 0: there is none. */
  get version(): number {
    return this.#known.version;
  }

  /** Writes the value again if it is older than this. @returns the value afterwards */
  async renew(maxAgeMs: number): Promise<Handovers> {
    return this.ageMs > maxAgeMs ? await this.change((now) => (this.ageMs > maxAgeMs ? now : null)) : this.#known.value;
  }

  async read(): Promise<Handovers> {
    let known = this.#known;
    const nowMs = this.#clock.monotonicMs();
    const isListed = nowMs - this.#listedMs >= LIST_INTERVAL_MS;
    if (isListed) {
      const newest = Number((await this.#store.list(this.#folder)).findLast((name) => /^\d+$/.test(name)) ?? 0);
      if (newest === 0) known = { version: 0, writtenMs: 0, value: NO_HANDOVERS };
      else known = (await this.#get(newest)) ?? known;
    }
    // A listing may lack the newest objects.
    for (let next = await this.#get(known.version + 1); next !== null; next = await this.#get(known.version + 1))
      known = next;
    if (isListed) this.#listedMs = nowMs;
    this.#known = known;
    return known.value;
  }

  /**
   * A change that rejects may take effect all the same, but only if no other one comes first.
   * @param decide may be called again, also with its own result if an answer was lost. null leaves the value as it is
   * @returns the value afterwards
   */
  async change(decide: (now: Handovers) => Handovers | null): Promise<Handovers> {
    this.#listedMs = Number.NEGATIVE_INFINITY;
    for (let taken = 0; ;) {
      const now = await this.read();
      if (this.#known.version < taken)
        throw new StoreError(`${this.#store.url}/${this.#nameOf(taken)} exists, but cannot be read yet; try again`);
      const value = decide(now);
      if (value === null) return now;
      const version = this.#known.version + 1;
      const writtenMs = Math.round(this.#clock.wallMs());
      taken = version;
      if (
        !(await this.#store.create(
          this.#nameOf(version),
          Buffer.from(JSON.stringify({ format: FORMAT, writtenMs, value })),
        ))
      )
        continue;
      this.#known = { version, writtenMs, value };
      return value;
    }
  }

  /** The newest value and those before it, until one is deleted or needs a retired key. */
  async *backwards(): AsyncGenerator<Handovers> {
    yield await this.read();
    for (let version = this.#known.version - 1; version > 0; version--) {
      const earlier = await this.#get(version).catch(unlessUnreadable);
      if (earlier === null) return;
      yield earlier.value;
    }
  }

  async #get(version: number): Promise<{ version: number; writtenMs: number; value: Handovers } | null> {
    const name = this.#nameOf(version);
    const bytes = await this.#store.get(name);
    if (bytes === null) return null;
    const fields: unknown = JSON.parse(new TextDecoder().decode(bytes));
    const { format } = map({ format: u32 })(fields, name);
    if (format === FORMAT) return { version, ...stored(fields, name) };
    throw new StoreError(
      `${this.#store.url}/${name} has format ${format}, which this release does not know; upgrade this site`,
    );
  }

  #nameOf(version: number): string {
    return `${this.#folder}/${String(version).padStart(VERSION_DIGITS, '0')}`;
  }
}
