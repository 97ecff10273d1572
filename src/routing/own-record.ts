import { equalBytes } from '../base/bytes.ts';
import type { DatagramSender } from './datagram.ts';
import type { OwnBrokerChange } from './gossip-port.ts';
import { encodeBroker } from './record-codec.ts';
import { type BrokerRecord, brokerKeyOf } from './records.ts';

/** Versions in one generation. After a million changes, the counter runs over into the next generation. */
const VERSIONS_PER_GENERATION = 2 ** 20;
/** Versions stay below 2^53. */
export const MAX_GENERATION = 2 ** 32;

/** The boot in which a broker made this version of its record. */
export function generationOf(version: number): number {
  return Math.floor(version / VERSIONS_PER_GENERATION);
}

/** The broker's own record. Only this broker creates versions of it. */
export class OwnRecord {
  readonly key: string;
  readonly #changed: (outrun: boolean) => void;
  #record: BrokerRecord;
  #bytes: Uint8Array;

  constructor(record: Omit<BrokerRecord, 'version'>, generation: number, changed: (outrun: boolean) => void) {
    const isValid = Number.isSafeInteger(generation) && generation >= 1 && generation < MAX_GENERATION;
    if (!isValid) throw new RangeError(`generation ${generation}`);

    this.key = brokerKeyOf(record);
    this.#changed = changed;
    this.#record = { ...record, version: generation * VERSIONS_PER_GENERATION };
    this.#bytes = encodeBroker(this.#record);
  }

  get record(): BrokerRecord {
    return this.#record;
  }
  get bytes(): Uint8Array {
    return this.#bytes;
  }
  get generation(): number {
    return generationOf(this.#record.version);
  }
  /** The sender fields of a datagram's header. */
  get sender(): DatagramSender {
    const { brokerName, replicaId, version } = this.#record;
    return { brokerName, replicaId, version, generation: this.generation };
  }

  change(change: OwnBrokerChange): void {
    const next = { ...this.#record, ...change };
    if (equalBytes(encodeBroker(next), this.#bytes)) return;
    this.#next({ ...next, version: this.#record.version + 1 }, false);
  }

  /** Publishes the same record with a new version, because others may consider the current one dead. */
  renew(): void {
    this.#next({ ...this.#record, version: this.#record.version + 1 }, false);
  }

  /** Another broker reported this one as suspect or dead. @returns whether a new version was needed */
  refute(version: number): boolean {
    if (version < this.#record.version) return false;
    this.#supersede(version);
    return true;
  }

  /**
   * Another broker sent a record with this broker's identity. If its version is higher than the current one, it comes
   * from a previous run whose directory was lost, or from another process with the same identity.
   * @returns whether the same version came with different content
   */
  outrun(version: number, bytes: Uint8Array): boolean {
    if (version < this.#record.version) return false;

    const same = version === this.#record.version;
    if (same && equalBytes(bytes, this.#bytes)) return false;

    this.#supersede(version);
    return same;
  }

  /** Publishes the same record with the version after `version`. */
  #supersede(version: number): void {
    const isLaterGeneration = generationOf(version + 1) > this.generation;
    this.#next({ ...this.#record, version: version + 1 }, isLaterGeneration);
  }

  #next(record: BrokerRecord, outrun: boolean): void {
    this.#record = record;
    this.#bytes = encodeBroker(record);
    this.#changed(outrun);
  }
}
