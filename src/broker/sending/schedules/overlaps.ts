import type { TopicState } from '../../admin/topics/state/topics.ts';
import { lastJobIds } from './occurrence-batch.ts';
import { hasRunToStore, lastStoredMs, type ScheduleRow } from './state/schedules.ts';

/** Whether a job has ended in a consumer group, so that the group will certainly not get it again by itself. */
export type HasEnded = (topic: TopicState, id: string, group: string) => Promise<boolean>;

/**
 * The *last jobs* of a schedule are its last occurrence and the extra runs since then.
 * @returns the id of the oldest of them that the group has not ended; null if it has ended all
 */
export async function unfinishedJobOf(
  hasEnded: HasEnded,
  topic: TopicState,
  row: ScheduleRow,
  group: string,
): Promise<string | null> {
  for (const id of lastJobIds(topic.name, row)) {
    if (!(await hasEnded(topic, id, group))) return id;
  }
  return null;
}

/** Lookups that run at a time. Further schedules wait for a later round of the runner. */
const MAX_LOOKING = 64;

/**
 * Serves `skipIfUnfinishedIn`, by which a schedule skips its occurrences while its last job is unfinished. It finds out
 * for the runner whether the last occurrence, or an extra run since then, is unfinished. That reads the log, so a later
 * round gets the answer.
 */
export class Overlaps {
  readonly #hasEnded: HasEnded;
  readonly #onAnswer: () => void;
  /**
   * The answers that the runner has not fetched; null: the lookup is running. Each stored or skipped occurrence
   * replaces the schedule's row, so no answer outlives the occurrence for which it was asked.
   */
  #isUnfinished = new WeakMap<ScheduleRow, boolean | null>();
  #looking = 0;

  constructor(hasEnded: HasEnded, onAnswer: () => void) {
    this.#hasEnded = hasEnded;
    this.#onAnswer = onAnswer;
  }

  /**
   * Starts a lookup, or returns its answer. Each answer is given once: a job may end, so the next call asks again.
   * @returns null until the answer is known
   */
  isUnfinished(topic: TopicState, row: ScheduleRow, group: string): boolean | null {
    // The extra run goes first, and the next round looks it up.
    if (hasRunToStore(row)) return null;
    if (lastStoredMs(row) === 0) return false;

    const answers = this.#isUnfinished;
    const known = answers.get(row);
    if (typeof known === 'boolean') answers.delete(row);
    if (known !== undefined || this.#looking >= MAX_LOOKING) return known ?? null;
    answers.set(row, null);
    this.#looking++;
    void unfinishedJobOf(this.#hasEnded, topic, row, group)
      .then((id) => {
        answers.set(row, id !== null);
        this.#onAnswer();
      })
      // The next round asks again, and the schedule shows as overdue meanwhile.
      .catch(() => answers.delete(row))
      .finally(() => this.#looking--);
    return null;
  }

  /** Forgets the answers that were not used. */
  clear(): void {
    this.#isUnfinished = new WeakMap();
  }
}
