/**
 * A backlog or an extended retention can have many millions of batches, and the state cannot have a unit for each. So
 * consecutive batches that one `retain` entry has copied into one segment share a unit: a *run*. The entry stays in the
 * log as long as the copies do, and has the details of each batch. Readers get them from there. Apply never needs them:
 * it keeps or drops whole runs, and cuts one where a later entry replaces a part.
 */

import { assert } from '../../../../../base/assert.ts';
import { BoundedMap } from '../../../../../base/bounded-map.ts';
import { ENTRY_HEADER_BYTES } from '../../../../../log/layout.ts';
import { DeliveryEntry } from '../../../../sending/references/state/delivery.ts';
import { decodeCommand } from '../../../../state/commands.ts';
import { endOf, type RetainedUnit, type RunEntry } from './retained-unit.ts';

/** Maximum number of references in a `retain` entry. */
export const BATCHES_PER_RUN = 1_024;
/** Entries of runs that RunReader caches. Each takes up to 150 KB. */
const MAX_CACHED_ENTRIES = 128;

export interface RunLimits {
  /** The batches of a run were stored less than this time apart; 0: each has a unit. */
  readonly spanMs: number;
  readonly maxBytes: number;
}

/** Tells where runs begin among consecutive batches of a queue. */
export class RunCounter {
  readonly #limits: RunLimits;
  #run = { batches: 0, bytes: 0, firstMs: 0 };

  constructor(limits: RunLimits) {
    this.#limits = limits;
  }

  /** The next batch begins a run. */
  end(): void {
    this.#run.batches = 0;
  }

  /** @returns the units that the batch adds: 1 if it begins a run, else 0 */
  add(logTimeMs: number, bytes: number): number {
    const { spanMs, maxBytes } = this.#limits;
    const run = this.#run;
    const hasRoom = run.batches > 0 && run.batches < BATCHES_PER_RUN && run.bytes + bytes <= maxBytes;
    if (hasRoom && Math.abs(logTimeMs - run.firstMs) < spanMs) {
      run.batches++;
      run.bytes += bytes;
      return 0;
    }

    this.#run = { batches: 1, bytes, firstMs: logTimeMs };
    return 1;
  }
}

/**
 * One unit for each reference of a `keep` or `retain` entry.
 * @param offsets of the batches, if gaps may lie between them
 */
export function unitsOf(
  from: number,
  logTimesMs: readonly number[],
  placed: Pick<DeliveryEntry, 'references' | 'referencePosition'>,
  offsets?: readonly number[],
): RetainedUnit[] {
  let end = from;
  return placed.references.map(({ count, position, sizeBytes, tagBloom }, i) => {
    end = (offsets?.[i] ?? end) + count;
    const referencePosition = placed.referencePosition(i);
    return {
      baseOffset: end - count,
      count,
      referencePosition,
      position,
      sizeBytes,
      tagBloom,
      logTimeMs: logTimesMs[i] as number,
    };
  });
}

/** Joins the units of one entry. A run ends with its segment, so that a trim copies no more than it deletes. */
export function joined(
  units: readonly RetainedUnit[],
  run: RunEntry,
  limits: RunLimits,
  baseOf: (position: number) => number,
): RetainedUnit[] {
  const runs: RetainedUnit[] = [];
  const counter = new RunCounter(limits);
  for (const [at, unit] of units.entries()) {
    const before = units[at - 1];
    if (before !== undefined && baseOf(unit.position) !== baseOf(before.position)) counter.end();

    const ownBytes = unit.position === before?.position ? 0 : unit.sizeBytes;
    if (counter.add(unit.logTimeMs, ownBytes) > 0) {
      runs.push(unit);
      continue;
    }

    const last = runs.pop() as RetainedUnit;
    runs.push({
      ...last,
      count: unit.baseOffset + unit.count - last.baseOffset,
      position: Math.min(last.position, unit.position),
      sizeBytes: last.sizeBytes + ownBytes,
      logTimeMs: Math.max(last.logTimeMs, unit.logTimeMs),
      run,
    });
  }
  return runs;
}

/** The offsets [from, to) of a run. Their size is estimated. */
export function partOfRun(unit: RetainedUnit, from: number, to: number): RetainedUnit {
  return {
    ...unit,
    baseOffset: from,
    count: to - from,
    sizeBytes: Math.ceil((unit.sizeBytes * (to - from)) / unit.count),
  };
}

/** A unit for each batch that the entry of a run has copied. @param entry verified, with its header */
export function batchesIn(entry: Uint8Array, { position }: RunEntry): RetainedUnit[] {
  const delivery = new DeliveryEntry(entry.subarray(ENTRY_HEADER_BYTES), position);
  const command = decodeCommand(delivery.command);
  assert(command.type === 'retain' || command.type === 'retainSome', 'a run is made by a `retain` entry');
  return unitsOf(command.from, command.logTimesMs, delivery, 'offsets' in command ? command.offsets : undefined);
}

/**
 * Whether a batch of a run's entry still belongs to the run. If the run begins or ends within the batch, a later entry
 * has replaced the batch by slices.
 */
export const isInRun = (run: RetainedUnit, batch: RetainedUnit): boolean =>
  batch.baseOffset >= run.baseOffset && endOf(batch) <= endOf(run);

export const batchesOf = (run: RetainedUnit, all: readonly RetainedUnit[]): RetainedUnit[] =>
  all.filter((batch) => isInRun(run, batch));

/**
 * Reads the batches of runs from the log, and caches those of the entries that were used last. Not part of the state.
 */
export class RunReader {
  /** By the position of their entry; the one that was used last is at the end. */
  readonly #cached = new BoundedMap<number, readonly RetainedUnit[]>(MAX_CACHED_ENTRIES);
  /** Returns a verified entry. The broker sets it: a state that is only replayed has no readers. */
  readEntry: ((position: number, sizeBytes: number) => Promise<Uint8Array>) | null = null;

  clear(): void {
    this.#cached.clear();
  }

  /** A unit for each batch of the entry; undefined if they must be read. */
  known({ position }: RunEntry): readonly RetainedUnit[] | undefined {
    const units = this.#cached.get(position);
    if (units !== undefined) this.#cached.set(position, units);
    return units;
  }

  /** @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE */
  async read(run: RunEntry): Promise<readonly RetainedUnit[]> {
    const known = this.known(run);
    if (known !== undefined) return known;
    assert(this.readEntry !== null, 'only a broker reads runs');
    const units = batchesIn(await this.readEntry(run.position, run.sizeBytes), run);
    this.#cached.set(run.position, units);
    return units;
  }
}
