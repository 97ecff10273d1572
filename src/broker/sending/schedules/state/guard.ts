import { decodeOccurrence, OCCURRENCE_PROPERTY, type Occurrence } from '../../../../protocol/occurrence.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import type { BatchGuard, GuardedBatch, GuardVerdict } from '../../produce/state/guards.ts';
import type { Schedules } from './schedules.ts';

const decoder = new TextDecoder();

/**
 * The guard of the batches that ../runner.ts proposes. It admits the message of an occurrence only if the schedule
 * still waits for that occurrence. The apply of one entry both places the message and records the occurrence, so no
 * failure can store it twice or lose it.
 */
export class OccurrenceGuard implements BatchGuard {
  readonly property = OCCURRENCE_PROPERTY;
  readonly #schedules: Schedules;
  /** The occurrence that check() has decoded, for admitted(). */
  #checked: Occurrence | null = null;

  constructor(schedules: Schedules) {
    this.#schedules = schedules;
  }

  check({ topicId, logTimeMs }: GuardedBatch, value: Uint8Array): GuardVerdict {
    this.#checked = decodeOccurrence(decoder.decode(value));
    if (this.#checked === null) return 'BAD_REQUEST';
    return this.#schedules.awaits(topicId, this.#checked, logTimeMs) ? 'admit' : 'drop';
  }

  admitted({ topicId }: AppliedEntry): void {
    this.#schedules.record(topicId, this.#checked as Occurrence);
  }
}
