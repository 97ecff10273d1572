import { findMessageProperty } from '../../../../protocol/batch-keys.ts';
import { dedupGroupOf, dedupJobOf } from '../../../../protocol/dedup.ts';
import { RetryDrop, retriedLetterOf } from '../../../../protocol/letter-retry.ts';
import { dlqTopicOf } from '../../../../protocol/names.ts';
import { Property } from '../../../../protocol/properties.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { BatchGuard, GuardedBatch, GuardVerdict } from '../../../sending/produce/state/guards.ts';
import type { OffsetShift } from '../../../storage/shift/state.ts';
import type { Retries } from './retries.ts';

interface Sources {
  readonly featureLevel: number;
  readonly retries: Retries;
  readonly shift: OffsetShift;
  readonly dedupKeys: BatchGuard;
  readonly jobKeys: BatchGuard;
}

/**
 * Guards the copy by which a dead letter is retried. One entry stores the copy, marks the letter and takes the job's
 * unique key again, or does none of these. So a letter is retried once, however many clients try it, and never beside a
 * newer job with its key.
 */
export class RetryGuard implements BatchGuard {
  readonly property = Property.retriedLetter;
  readonly #state: Sources;
  /** Why the last check() has dropped its batch, for dropped(). */
  #drop: number = RetryDrop.notDead;
  /** The letter of the last check(), for admitted(). */
  #letter: ReturnType<typeof retriedLetterOf> = null;

  constructor(state: Sources) {
    this.#state = state;
  }

  check(entry: GuardedBatch, value: Uint8Array): GuardVerdict {
    const { retries } = this.#state;
    const letter = this.#letterOf(entry.body);
    this.#letter = letter;
    if (letter === null) return 'BAD_REQUEST';

    this.#drop = RetryDrop.notDead;
    if (!retries.isDead(letter.group, letter.offset)) return 'drop';
    if (!retries.hasRoomForMark(letter.group)) return 'TOO_MANY';

    this.#drop = RetryDrop.keyTaken;
    return this.#keysOf(entry.body, letter.group)?.check(entry, value) ?? 'admit';
  }

  admitted(entry: AppliedEntry, baseOffset: number): void {
    const letter = this.#letter;
    if (letter === null) return;

    this.#state.retries.markRetried(letter.group, letter.offset, entry.logTimeMs);
    this.#keysOf(entry.body, letter.group)?.admitted(entry, baseOffset);
  }

  dropped(): number {
    return this.#drop;
  }

  /**
   * The dead letter that a batch retries. The client has written the offset into the batch as it knows it, so the
   * broker group's shift must still be subtracted.
   */
  #letterOf(batch: Uint8Array): ReturnType<typeof retriedLetterOf> {
    const letter = retriedLetterOf(batch);
    if (letter === null) return null;

    const offset = this.#state.shift.plain(letter.offset, 'message', dlqTopicOf(letter.group), 0);
    return { group: letter.group, offset };
  }

  /**
   * The table in which the retry takes its deduplication key again; null if it takes none. Only a key that is tied to
   * the job in this consumer group counts. Any other key says nothing about whether a job with that key runs here.
   */
  #keysOf(batch: Uint8Array, group: string): BatchGuard | null {
    if (this.#state.featureLevel >= LevelOf.lastingKeys && dedupJobOf(batch, 0) === group) return this.#state.jobKeys;
    if (dedupGroupOf(batch, 0) !== group) return null;

    const hasDedupUntil = findMessageProperty(batch, 0, Property.dedupUntil) !== null;
    return hasDedupUntil ? this.#state.jobKeys : this.#state.dedupKeys;
  }
}
