import { sortedInSteps } from '../../../../base/sorted.ts';
import type { Budget, Task } from '../../../../base/task.ts';

/** Precision with which the messages that fit into a quota are chosen. */
const BUCKET_MS = 10_000;

interface Sums {
  bytes: number;
  units: number;
  /** The part of `bytes` that has to be copied. */
  copyBytes: number;
}

export interface Choice extends Readonly<Sums> {
  /** All messages from this log time on are taken; Infinity: none is. */
  readonly sinceMs: number;
}

export interface QuotaLimits {
  readonly maxBytes: number;
  readonly maxUnits: number;
  /** The choice must not exceed `maxBytes`. Otherwise its oldest messages may, and the state drops them at the trim. */
  readonly isStrict?: boolean;
}

/**
 * Chooses the newest messages that fit into the quota of an extended retention. For each trim, `retention-planner.ts`
 * adds all candidates, and then asks for the log time from which they fit.
 */
export class Quota {
  /** By log time divided by BUCKET_MS. */
  readonly #buckets = new Map<number, Sums>();
  /** Size of all messages. */
  bytes = 0;
  /** Size of the copies if all messages were chosen. */
  wantedBytes = 0;

  /**
   * @param units 0 for a batch that continues a run
   * @param needsCopy false for a message whose copy is behind the trim already
   */
  add(logTimeMs: number, bytes: number, units: number, needsCopy: boolean): void {
    const bucket = Math.floor(logTimeMs / BUCKET_MS);
    const found = this.#buckets.getOrInsert(bucket, { bytes: 0, units: 0, copyBytes: 0 });

    found.bytes += bytes;
    found.units += units;
    this.bytes += bytes;
    if (!needsCopy) return;

    found.copyBytes += bytes;
    this.wantedBytes += bytes;
  }

  *choose({ maxBytes, maxUnits, isStrict = false }: QuotaLimits, budget: Budget): Task<Choice> {
    const choice = { bytes: 0, units: 0, copyBytes: 0, sinceMs: Number.POSITIVE_INFINITY };
    for (const bucket of (yield* sortedInSteps(this.#buckets.keys(), budget)).reverse()) {
      const found = this.#buckets.get(bucket) as Sums;
      const hasBytes = isStrict ? choice.bytes + found.bytes <= maxBytes : choice.bytes < maxBytes;
      if (!hasBytes || choice.units >= maxUnits) return choice;

      choice.sinceMs = bucket * BUCKET_MS;
      choice.bytes += found.bytes;
      choice.units = Math.min(choice.units + found.units, maxUnits);
      choice.copyBytes += found.copyBytes;
      if (budget.shouldYield(1)) yield;
    }

    // All messages fit. The start of the oldest bucket would be too late: a run counts at the time of its newest batch,
    // and its older batches must be taken, too.
    return { ...choice, sinceMs: 0 };
  }
}
