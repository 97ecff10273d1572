import { type DeliveryReference, REFERENCE_BYTES } from './state/delivery.ts';

/** Reads adjacent references of one entry. */
export interface ReferenceSource {
  references(position: number, count: number): Promise<DeliveryReference[]>;
}

/**
 * Reads the references at which consecutive units of a queue point, for pulls and for message-references.ts. Messages
 * that came due together have adjacent references, a *run*, and these take one read. A read never goes beyond the entry
 * of its first reference: later entries may not be in this replica's files yet.
 */
export class ReferenceRuns {
  readonly #source: ReferenceSource;
  readonly #positionOf: (unit: number) => number | undefined;
  #firstUnit = 0;
  /** The references of the last read, for the units from #firstUnit on. */
  #references: readonly DeliveryReference[] = [];
  /** By position of a batch: how many of the references point at it. Counted at the first use. */
  #counts: Map<number, number> | null = null;
  reads = 0;

  /**
   * @param positionOf position of the reference of the unit with this index; undefined if there is no such unit, or it
   * has no reference
   */
  constructor(source: ReferenceSource, positionOf: (unit: number) => number | undefined) {
    this.#source = source;
    this.#positionOf = positionOf;
  }

  /** The reference of a unit if the last read had it. */
  known(unit: number): DeliveryReference | undefined {
    return unit < this.#firstUnit ? undefined : this.#references[unit - this.#firstUnit];
  }

  /** How many references of the last read point at the batch at this position. */
  countOf(position: number): number {
    if (this.#counts === null) {
      this.#counts = new Map();
      for (const reference of this.#references)
        this.#counts.set(reference.position, (this.#counts.get(reference.position) ?? 0) + 1);
    }
    return this.#counts.get(position) ?? 0;
  }

  /**
   * Reads the reference of a unit, and the adjacent ones of the next units.
   * @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE
   */
  async read(unit: number): Promise<DeliveryReference> {
    const position = this.#positionOf(unit) as number;
    let count = 1;
    while (this.#positionOf(unit + count) === position + count * REFERENCE_BYTES) count++;
    this.reads++;
    this.#references = await this.#source.references(position, count);
    this.#firstUnit = unit;
    this.#counts = null;
    return this.#references[0] as DeliveryReference;
  }
}
