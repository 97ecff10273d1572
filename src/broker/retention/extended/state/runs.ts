/**
 * A backlog can have many millions of batches, and the state cannot have a unit for each. So consecutive batches that
 * one `retain` entry has copied into one segment share a unit: a *run*. The entry stays in the log as long as the
 * copies do, and has the details of each batch. Readers get them from there. Apply never needs them: it keeps or drops
 * whole runs, and cuts one where a later entry replaces a part.
 */

import { assert } from '../../../../base/assert.ts';
import { BoundedMap } from '../../../../base/bounded-map.ts';
import { ENTRY_HEADER_BYTES } from '../../../../log/layout.ts';
import { isDlqTopic } from '../../../../protocol/names.ts';
import { DeliveryEntry } from '../../../references/state/delivery.ts';
import { LevelOf } from '../../../settings/state/feature-level.ts';
import { decodeCommand } from '../../../state/commands.ts';
import { endOf, type RetainedUnit, type RunEntry } from './retained-unit.ts';

/** Maximum number of references in a `retain` entry. */
export const BATCHES_PER_RUN = 1_024;
/** A dead letter is kept until the newest one of its run is old. */
const DEAD_LETTER_SPAN_MS = 3_600_000;
/** Each takes up to 150 KB. */
const MAX_CACHED_ENTRIES = 128;

/**
 * The batches of a run were stored less than this time apart; 0: each has a unit. The quota of an extended retention
 * needs each size.
 */
export function runSpanMs(topic: string, isExtended: boolean, featureLevel: number): number {
  if (featureLevel < LevelOf.backlogRuns || isExtended) return 0;
  return isDlqTopic(topic) ? DEAD_LETTER_SPAN_MS : Number.POSITIVE_INFINITY;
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
  spanMs: number,
  baseOf: (position: number) => number,
): RetainedUnit[] {
  const runs: RetainedUnit[] = [];
  let first: RetainedUnit | undefined;
  for (const [at, unit] of units.entries()) {
    const isJoined =
      first !== undefined &&
      Math.abs(unit.logTimeMs - first.logTimeMs) < spanMs &&
      baseOf(unit.position) === baseOf(first.position);
    if (!isJoined) {
      first = unit;
      runs.push(unit);
      continue;
    }
    const last = runs.pop() as RetainedUnit;
    runs.push({
      ...last,
      count: unit.baseOffset + unit.count - last.baseOffset,
      position: Math.min(last.position, unit.position),
      sizeBytes: last.sizeBytes + (unit.position === units[at - 1]?.position ? 0 : unit.sizeBytes),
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
 * Whether a batch of its entry belongs to a run. A run that begins or ends within the batch has lost it to its slices.
 */
export const isInRun = (run: RetainedUnit, batch: RetainedUnit): boolean =>
  batch.baseOffset >= run.baseOffset && endOf(batch) <= endOf(run);

export const batchesOf = (run: RetainedUnit, all: readonly RetainedUnit[]): RetainedUnit[] =>
  all.filter((batch) => isInRun(run, batch));

/** Reads the batches of runs from the log, and keeps those of the last entries. Not part of the state. */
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
