import { LedgerError } from '../../../protocol/errors.ts';
import type { ScheduleTiming } from '../../../protocol/operations/schedules.ts';
import type { BrokerContext } from '../../context.ts';
import { jobKeyOf } from '../../jobs/health/attempts.ts';
import { queueKeyOf } from '../../jobs/health/state.ts';
import type { Outlook } from './outlook.ts';
import { type HasEnded, unfinishedJobOf } from './overlaps.ts';
import { isRunning, lastStoredMs, type ScheduleRow } from './state/schedules.ts';

/** Fewer skipped occurrences in a row are what `skipIfUnfinished` is for. */
const MANY_SKIPS = 3;
/** Longer than the lull that a trouble survives, so that the skips for one job and for the next do not add up. */
const MIN_AGE_MS = 45_000;

interface Stuck {
  readonly row: ScheduleRow;
  readonly group: string;
  /** Of the job that does not end. */
  readonly id: string;
}

const keyOf = ({ topicId, name, lastDueMs }: ScheduleRow): string => `${topicId} ${name} ${lastDueMs}`;

/**
 * Finds the schedules that keep skipping because one job does not end. Replicated state shows that, so a new leader
 * finds the same.
 */
export class StuckSchedules {
  readonly #context: BrokerContext;
  readonly #outlook: Outlook;
  readonly #hasEnded: HasEnded;
  /** These need no second look. Each stored or skipped occurrence replaces its row. */
  readonly #sound = new WeakSet<ScheduleRow>();
  /** The group that has not finished the job, by keyOf(). */
  #groups: ReadonlyMap<string, string> = new Map();
  /** The oldest of the last reports of progress of those jobs, by queueKeyOf(). */
  #progressMs: ReadonlyMap<string, number> = new Map();

  constructor(context: BrokerContext, outlook: Outlook, hasEnded: HasEnded) {
    this.#context = context;
    this.#outlook = outlook;
    this.#hasEnded = hasEnded;
  }

  /** undefined: no job of this queue holds up a schedule. */
  progressMsIn(topicId: number, group: string): number | undefined {
    return this.#progressMs.get(queueKeyOf(topicId, group));
  }

  problemOf(row: ScheduleRow): string | null {
    const group = isRunning(row) ? this.#groups.get(keyOf(row)) : undefined;
    return group === undefined ? null : `it skips every occurrence until ${group} ends its last job`;
  }

  async search(): Promise<void> {
    const { leadership, scheduler, state } = this.#context;
    const stuck: Stuck[] = [];
    for (const row of [...state.schedules.rows()]) {
      if (this.#sound.has(row) || this.#outlook.nowMs() - lastStoredMs(row) < MIN_AGE_MS) continue;
      if (scheduler.shouldYield()) await scheduler.pause('background');
      if (!leadership.ready) return;

      const group = this.#suspectOf(row);
      const id = group === undefined ? null : await this.#unfinishedJobOf(row, group);
      if (group === undefined || id === null) {
        this.#sound.add(row);
        continue;
      }
      stuck.push({ row, group, id });
    }
    this.#groups = new Map(stuck.map(({ row, group }) => [keyOf(row), group]));
    this.#watchProgress(stuck);
  }

  #watchProgress(stuck: readonly Stuck[]): void {
    const { observations, state } = this.#context;
    const { attempts } = observations;
    const byJob = new Map<string, number>();
    const byQueue = new Map<string, number>();
    for (const { row, group, id } of stuck) {
      const topic = state.topics.withId(row.topicId);
      if (topic === undefined) continue;
      const job = jobKeyOf(group, id);
      const queue = queueKeyOf(topic.id, group);
      // Before a job was watched, any report in its queue may have been its own.
      const progressMs = attempts.awaited.get(job) ?? attempts.of(state.groups.named(group), topic).progressMs;
      byJob.set(job, progressMs);
      byQueue.set(queue, Math.min(progressMs, byQueue.get(queue) ?? progressMs));
    }
    attempts.awaited = byJob;
    this.#progressMs = byQueue;
  }

  /** The group for which a schedule waits, if many occurrences have passed since the last message that it stored. */
  #suspectOf(row: ScheduleRow): string | undefined {
    const { skipIfUnfinishedIn: group } = JSON.parse(row.timing) as ScheduleTiming;
    if (group === undefined || !isRunning(row) || lastStoredMs(row) === 0) return undefined;
    const calendar = this.#outlook.calendarOf(row.timing);
    const skippedMs =
      calendar instanceof LedgerError ? undefined : calendar.from(lastStoredMs(row), MANY_SKIPS + 1)[MANY_SKIPS];
    return skippedMs !== undefined && skippedMs < row.nextDueMs ? group : undefined;
  }

  /** A job that cannot be read now holds up its schedule, too. */
  async #unfinishedJobOf(row: ScheduleRow, group: string): Promise<string | null> {
    const topic = this.#context.state.topics.withId(row.topicId);
    const hasEnded: HasEnded = (...job) => this.#hasEnded(...job).catch(() => false);
    return topic === undefined ? null : unfinishedJobOf(hasEnded, topic, row, group);
  }
}
