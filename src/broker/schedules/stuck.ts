import { LedgerError } from '../../protocol/errors.ts';
import type { ScheduleTiming } from '../../protocol/operations/schedules.ts';
import type { BrokerContext } from '../context.ts';
import { queueKeyOf } from '../jobs/health/state.ts';
import { occurrenceId } from './occurrence-batch.ts';
import type { Outlook } from './outlook.ts';
import type { HasEnded } from './overlaps.ts';
import { isRunning, type ScheduleRow } from './state.ts';

/** Fewer skipped occurrences in a row are what `skipIfUnfinished` is for. */
const MANY_SKIPS = 3;
/** Longer than the lull that a trouble survives, so that the skips for one job and for the next do not add up. */
const MIN_AGE_MS = 45_000;

const keyOf = ({ topicId, name, lastDueMs }: ScheduleRow): string => `${topicId} ${name} ${lastDueMs}`;

/** Finds the schedules that keep skipping because one job does not end. It reads only replicated state, so a new leader finds the same. */
export class StuckSchedules {
  readonly #context: BrokerContext;
  readonly #outlook: Outlook;
  readonly #hasEnded: HasEnded;
  /** These need no second look. Each stored or skipped occurrence replaces its row. */
  readonly #sound = new WeakSet<ScheduleRow>();
  /** The group that has not finished the job, by keyOf(). */
  #groups: ReadonlyMap<string, string> = new Map();
  /** By queueKeyOf(). */
  #queues: ReadonlySet<string> = new Set();

  constructor(context: BrokerContext, outlook: Outlook, hasEnded: HasEnded) {
    this.#context = context;
    this.#outlook = outlook;
    this.#hasEnded = hasEnded;
  }

  waitsFor(topicId: number, group: string): boolean {
    return this.#queues.has(queueKeyOf(topicId, group));
  }

  problemOf(row: ScheduleRow): string | null {
    const group = isRunning(row) ? this.#groups.get(keyOf(row)) : undefined;
    return group === undefined ? null : `it skips every occurrence until ${group} ends its last job`;
  }

  async search(): Promise<void> {
    const { leadership, scheduler, state } = this.#context;
    const groups = new Map<string, string>();
    const queues = new Set<string>();
    for (const row of [...state.schedules.rows()]) {
      if (this.#sound.has(row) || this.#outlook.nowMs() - row.lastDueMs < MIN_AGE_MS) continue;
      if (scheduler.shouldYield()) await scheduler.pause('background');
      if (!leadership.ready) return;

      const group = this.#suspectOf(row);
      if (group === undefined || (await this.#hasLastEnded(row, group))) {
        this.#sound.add(row);
        continue;
      }
      groups.set(keyOf(row), group);
      queues.add(queueKeyOf(row.topicId, group));
    }
    this.#groups = groups;
    this.#queues = queues;
  }

  /** The group for which a schedule waits, if many occurrences have passed since the last one that it stored. */
  #suspectOf(row: ScheduleRow): string | undefined {
    const { skipIfUnfinishedIn: group } = JSON.parse(row.timing) as ScheduleTiming;
    if (group === undefined || !isRunning(row) || row.lastDueMs === 0) return undefined;
    const calendar = this.#outlook.calendarOf(row.timing);
    const skippedMs = calendar instanceof LedgerError ? undefined : calendar.from(row.lastDueMs, MANY_SKIPS + 1)[MANY_SKIPS];
    return skippedMs !== undefined && skippedMs < row.nextDueMs ? group : undefined;
  }

  /** A job that cannot be read now holds up its schedule, too. */
  async #hasLastEnded({ topicId, name, lastDueMs }: ScheduleRow, group: string): Promise<boolean> {
    const topic = this.#context.state.topics.withId(topicId);
    return topic === undefined || this.#hasEnded(topic, occurrenceId(topic.name, name, lastDueMs), group).catch(() => false);
  }
}
