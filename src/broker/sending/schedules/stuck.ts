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
/**
 * A schedule counts as stuck only if its last stored job is at least this old. A schedule with a short interval may
 * skip many occurrences for each of its jobs, although every job ends. The health check bridges short breaks in a
 * finding (`jobs/health/verdict.ts`), so it would report those separate skips as one long trouble.
 */
const MIN_AGE_MS = 45_000;

interface Stuck {
  readonly row: ScheduleRow;
  readonly group: string;
  /** Of the job that does not end. */
  readonly id: string;
}

const keyOf = ({ topicId, name, lastDueMs }: ScheduleRow): string => `${topicId} ${name} ${lastDueMs}`;

/**
 * Finds the schedules with `skipIfUnfinishedIn` that keep skipping because one job does not end. The health check of
 * job queues calls search() regularly (jobs/health/watch.ts), and the list of schedules shows the result as a problem.
 * Replicated state shows the skips, so a new leader finds the same schedules.
 */
export class StuckSchedules {
  readonly #context: BrokerContext;
  readonly #outlook: Outlook;
  readonly #hasEnded: HasEnded;
  /**
   * Rows that were found not to be stuck. Each stored or skipped occurrence replaces its row, which is then checked
   * again.
   */
  readonly #sound = new WeakSet<ScheduleRow>();
  /** For each stuck schedule of the last search, by keyOf(): the consumer group that has not finished the job. */
  #groups: ReadonlyMap<string, string> = new Map();
  /** For each job queue with such jobs, by queueKeyOf(): since when one of them has reported no progress. */
  #progressMs: ReadonlyMap<string, number> = new Map();

  constructor(context: BrokerContext, outlook: Outlook, hasEnded: HasEnded) {
    this.#context = context;
    this.#outlook = outlook;
    this.#hasEnded = hasEnded;
  }

  /**
   * The oldest of the last reports of progress by the jobs that hold up a schedule, in monotonic time.
   * @returns undefined if no job of this job queue holds up a schedule
   */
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

  /** Watches these jobs' reports of progress, by which the health check tells a long job from one that hangs. */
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
      // The leader records reports of progress by job only for the jobs in `awaited`. A job that is new there starts
      // with the time of the last report in its job queue, because that report may have come from this job.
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
