import type { TopicState } from '../../admin/topics/state/topics.ts';
import { lastJobIds } from './occurrence-batch.ts';
import { hasRunToStore, lastStoredMs, type ScheduleRow } from './state/schedules.ts';

/** Whether the group will certainly not get the message again by itself. */
export type HasEnded = (topic: TopicState, id: string, group: string) => Promise<boolean>;

/** @returns the id of the schedule's oldest last job that the group has not ended; null if it has ended all */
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

/** Further schedules wait for a later round. */
const MAX_LOOKING = 64;

/**
 * Finds out for the runner whether the last occurrence of a schedule, or an extra run since then, is unfinished. That
 * reads the log, so a later round gets the answer.
 */
export class Overlaps {
  readonly #hasEnded: HasEnded;
  readonly #onAnswer: () => void;
  /** null: it is being looked up. Each stored or skipped occurrence replaces its row. */
  #isUnfinished = new WeakMap<ScheduleRow, boolean | null>();
  #looking = 0;

  constructor(hasEnded: HasEnded, onAnswer: () => void) {
    this.#hasEnded = hasEnded;
    this.#onAnswer = onAnswer;
  }

  /** Each answer is given once, so that it is never old. @returns null until it is known */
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
