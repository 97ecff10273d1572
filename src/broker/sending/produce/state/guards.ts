import { findMessageProperty } from '../../../../protocol/batch-keys.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { batchChecksum, batchCount } from '../../../../protocol/record-batch.ts';
import { type AppliedEntry, EntryType, type ProposeRefusal, type ReplicaApi } from '../../../../replica/types.ts';
import type { AtFeatureLevel } from '../../../admin/settings/state/feature-level.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { isMovedJob } from '../../../rescaling/moves/state/moved-batch.ts';

/*
 * A guarded batch is an ordinary batch in an entry of the type `guarded` (feature level 8). A property of each message
 * states a condition, and the table of a feature decides about it at apply. The decision and the placement are one
 * step, so no change of leader can come between them. The broker never rewrites a batch, so it is stored only if all
 * its messages meet their conditions.
 *
 * Readers get the usual bytes, and a dropped batch is in no queue and no index. In an entry of the type `batch` the
 * same property has no effect, so a copy of a stored message is never judged again.
 */

/**
 * - `admit`: the batch is placed, or waits for its delay.
 * - `drop`: it is not stored, and its base offset names the messages that are dropped; its sender may put the others
 *   into another batch. The producer's sequence advances and a resend gets the same answer, so no late copy of the
 *   batch can be stored.
 * - An error: it is refused, and nothing changes.
 */
export type GuardVerdict = 'admit' | 'drop' | ErrorCode;

/** What a guard may know about a batch. The leader knows it before apply, too. */
export type GuardedBatch = Pick<AppliedEntry, 'body' | 'topicId' | 'logTimeMs'>;

/** The condition of a feature. It is checked after the batch's queue was found and its sequence was checked. */
export interface BatchGuard {
  /** Name of the reserved property that states the condition. */
  readonly property: string;
  /** Most messages of a batch, up to 32. Default: 1. */
  readonly maxMessages?: number;
  /**
   * It must not change the state, and must not throw whatever the properties are.
   * @param value of the first message's property, valid during the call
   */
  check(entry: GuardedBatch, value: Uint8Array): GuardVerdict;
  /**
   * The batch that check() has just admitted is stored. Not called if something else refuses it, such as its delay.
   * @param baseOffset in its queue; −1 if it is delayed
   */
  admitted(entry: AppliedEntry, baseOffset: number): void;
  /**
   * The batch that check() has just judged is dropped.
   * @returns the bitmap of the messages that fail; without this method, the first
   */
  dropped?(entry: AppliedEntry): number;
}

/**
 * The guards of all features: deduplication keys, job keys, schedules, retries of dead letters and moved jobs. Finds
 * the one that decides about a batch.
 */
export class BatchGuards {
  /** A batch may have the property of only one of these guards. */
  readonly #guards: BatchGuard[] = [];
  /** These guards are tried first, whatever other properties a batch has. */
  readonly #overriding: { readonly guard: BatchGuard; readonly property: string; readonly level: number }[] = [];
  readonly #tables: AtFeatureLevel;
  readonly #ofMovedJobs: BatchGuard;

  constructor(tables: AtFeatureLevel, ofMovedJobs: BatchGuard) {
    this.#ofMovedJobs = ofMovedJobs;
    this.#tables = tables;
  }

  /**
   * Adds a guard whose messages may also have the properties of other guards. The one added first decides.
   * @param level from which `property` selects it
   */
  addOverriding(guard: BatchGuard, level: number, property: string = guard.property): void {
    this.#overriding.push({ guard, property, level });
  }

  add(guard: BatchGuard): void {
    this.#guards.push(guard);
  }

  /**
   * The guard that decides about a batch, and the value of its property in the first message. Null if that message has
   * the property of none, or of several: so a client that may use one guard cannot reach another one. Also null if the
   * batch has too many messages.
   */
  of(batch: Uint8Array): { readonly guard: BatchGuard; readonly value: Uint8Array } | null {
    if (isMovedJob(batch) && this.#tables.featureLevel >= LevelOf.queueMoves) {
      return { guard: this.#ofMovedJobs, value: batch };
    }

    for (const { guard, property, level } of this.#overriding) {
      const value = this.#tables.featureLevel >= level ? findMessageProperty(batch, 0, property) : null;
      if (value !== null) return hasTooManyMessages(batch, guard) ? null : { guard, value };
    }

    let found: ReturnType<BatchGuards['of']> = null;
    for (const guard of this.#guards) {
      const value = findMessageProperty(batch, 0, guard.property);
      if (value === null) continue;
      if (found !== null || hasTooManyMessages(batch, guard)) return null;
      found = { guard, value };
    }
    return found;
  }

  /**
   * A forecast for a proposed batch, for pops that want to take its messages before the commit. Entries that are
   * applied before the batch may change the verdict.
   */
  wouldAdmit(batch: GuardedBatch): boolean {
    const found = this.of(batch.body);
    return found?.guard.check(batch, found.value) === 'admit';
  }
}

function hasTooManyMessages(batch: Uint8Array, guard: BatchGuard): boolean {
  return batchCount(batch, 0) > (guard.maxMessages ?? 1);
}

/**
 * Proposes a guarded batch that does not come from a producer: the message of a schedule, or a moved job.
 * The caller has checked the feature level. The result arrives at `ApplyListener.onBatch`.
 * @returns the index of the entry
 */
export function proposeGuarded(
  replica: ReplicaApi,
  topicId: number,
  queueId: number,
  batch: Uint8Array,
): number | ProposeRefusal {
  return replica.propose(EntryType.guarded, topicId, queueId, batchChecksum(batch, 0), batch);
}
