import { decodeOccurrence, OCCURRENCE_PROPERTY, type Occurrence } from '../../../../protocol/occurrence.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import type { BatchGuard, GuardedBatch, GuardVerdict } from '../../produce/state/guards.ts';
import type { Schedules } from './schedules.ts';

const decoder = new TextDecoder();

/**
 * Places the message of an occurrence and records the occurrence in the apply of one entry, so no failure can separate
 * them.
 */
export class OccurrenceGuard implements BatchGuard {
  readonly property = OCCURRENCE_PROPERTY;
  readonly #schedules: Schedules;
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
