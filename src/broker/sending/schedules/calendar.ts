import { Cron, CronPattern } from 'croner';
import type { Budget, Task } from '../../../base/task.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import type { MissedPolicy, ScheduleTiming } from '../../../protocol/operations/schedules.ts';
import { CRON_OPTIONS, readCronPattern } from './cron-pattern.ts';

/** Stands for a time that does not exist: no occurrence follows, or none was stored yet. */
export const NEVER = 0;
/** With `missed: 'all'`, at most so many missed occurrences are stored: the newest ones. */
const MAX_MADE_UP = 1_000;
/** With `missed: 'skip'`, an occurrence that is later than this is dropped. */
const MAX_LATE_MS = 60_000;
/**
 * Occurrences at one fixed time of day lie about a day apart, so the search for the next one begins half a day after
 * the last. The last due time may come from a leader with other time zone data. If that leader stored 08:00 and this
 * one computes 09:00, a search from 08:00 would run the schedule twice on that day.
 */
const HALF_DAY_MS = 12 * 3_600_000;
/** What one evaluation of a cron pattern costs in the scheduler's budget, which counts rows of tables. */
const EVALUATION_ROWS = 1_000;

/** A series of times without a start or an end. */
export interface Recurrence {
  /** @returns the first time after `timeMs`, or NEVER */
  after(timeMs: number): number;
  /** @returns the last time before `timeMs`, or NEVER */
  before(timeMs: number): number;
  /** Whether all times of the series are at the same time of day. */
  readonly isDaily: boolean;
}

/** What to store for a schedule that is due. */
export interface DueTimes {
  /** Oldest first. Empty if the policy drops all. */
  readonly duesMs: readonly number[];
  readonly nextDueMs: number;
}

/** The due times of a schedule. Only leaders compute them, because replicas may have different time zone data. */
export class Calendar {
  readonly #recurrence: Recurrence;
  readonly #startMs: number;
  readonly #endMs: number;
  readonly #missed: MissedPolicy;

  /** @throws LedgerError BAD_REQUEST */
  constructor(timing: ScheduleTiming, recurrence = recurrenceOf(timing)) {
    this.#recurrence = recurrence;
    this.#startMs = timing.startAtMs ?? 0;
    this.#endMs = timing.endAtMs ?? Number.POSITIVE_INFINITY;
    this.#missed = timing.missed;

    if (this.#endMs < this.#startMs) throw invalid('the end of the schedule is before its start');
  }

  /** @returns the first due time after `timeMs`, or NEVER */
  after(timeMs: number): number {
    const dueMs = this.#recurrence.after(Math.max(timeMs, this.#startMs - 1));
    return dueMs <= this.#endMs ? dueMs : NEVER;
  }

  /** @returns the due time that follows another, or NEVER */
  following(dueMs: number): number {
    return this.after(this.#recurrence.isDaily ? dueMs + HALF_DAY_MS : dueMs);
  }

  /** @returns up to `count` due times, beginning with `firstMs` */
  from(firstMs: number, count: number): number[] {
    const duesMs = firstMs === NEVER ? [] : [firstMs];
    for (let dueMs = firstMs; dueMs !== NEVER && duesMs.length < count;) {
      dueMs = this.following(dueMs);
      if (dueMs !== NEVER) duesMs.push(dueMs);
    }
    return duesMs;
  }

  /**
   * Applies the policy for missed occurrences. It searches backwards from now, so its work does not grow with the
   * length of an outage.
   * @param firstMs the oldest due time that has no message; at most `nowMs`
   */
  *due(firstMs: number, nowMs: number, budget: Budget): Task<DueTimes> {
    const secondMs = this.following(firstMs);
    const isBehind = secondMs !== NEVER && secondMs <= nowMs;
    const oldestMs = this.#missed === 'skip' ? nowMs - MAX_LATE_MS : 0;
    const most = this.#missed === 'once' ? 1 : MAX_MADE_UP;

    let latestMs = firstMs;
    if (isBehind) {
      const untilMs = Math.min(nowMs, this.#endMs);
      latestMs = Math.max(secondMs, this.#recurrence.before(untilMs + 1));
    }

    const duesMs: number[] = [];
    for (let dueMs = latestMs; dueMs >= oldestMs;) {
      duesMs.push(dueMs);
      if (dueMs === firstMs || duesMs.length === most) break;

      dueMs = dueMs === secondMs ? firstMs : Math.max(secondMs, this.#recurrence.before(dueMs));
      if (budget.shouldYield(EVALUATION_ROWS)) yield;
    }

    return { duesMs: duesMs.reverse(), nextDueMs: isBehind ? this.following(latestMs) : secondMs };
  }
}

const invalid = (text: string): LedgerError => new LedgerError('BAD_REQUEST', text);

/** The times of a cron pattern or of an interval. @throws LedgerError BAD_REQUEST */
export function recurrenceOf({ cron, timeZone, everyMs, startAtMs = 0 }: ScheduleTiming): Recurrence {
  if (cron !== undefined && everyMs === undefined) return new CronRecurrence(cron, timeZone ?? 'UTC');
  if (cron !== undefined || everyMs === undefined) {
    throw invalid('a schedule needs either a cron pattern or an interval');
  }
  if (timeZone !== undefined) throw invalid('an interval has no time zone; use a cron pattern for local times');

  return {
    after: (timeMs) => startAtMs + (Math.floor((timeMs - startAtMs) / everyMs) + 1) * everyMs,
    before: (timeMs) => startAtMs + (Math.ceil((timeMs - startAtMs) / everyMs) - 1) * everyMs,
    isDaily: false,
  };
}

/** A pattern that matches any day has a match after this one. */
const PROBE_MS = Date.UTC(2000, 0, 1);

class CronRecurrence implements Recurrence {
  readonly isDaily: boolean;
  readonly #cron: Cron;
  /** The last search. Many schedules share a pattern, and ask the same when they are due together. */
  #askedMs = Number.POSITIVE_INFINITY;
  #foundMs = NEVER;

  constructor(typed: string, timeZone: string) {
    const pattern = readCronPattern(typed);
    checkTimeZone(timeZone);

    this.#cron = new Cron(pattern, { ...CRON_OPTIONS, timezone: timeZone });
    this.isDaily = new CronPattern(pattern, timeZone, { ...CRON_OPTIONS, fixedTimeRule: 'single-value' }).isFixedTime;

    if (this.after(PROBE_MS) === NEVER) {
      const quoted = JSON.stringify(typed);
      throw invalid(`cron pattern ${quoted}: it never matches, because its month does not have its day of month`);
    }
  }

  after(timeMs: number): number {
    if (timeMs < this.#askedMs || timeMs >= this.#foundMs) {
      this.#foundMs = this.#cron.nextRun(new Date(timeMs))?.getTime() ?? NEVER;
      this.#askedMs = timeMs;
    }
    return this.#foundMs;
  }

  before(timeMs: number): number {
    // The library ignores the milliseconds of its argument.
    const date = new Date(Math.ceil(timeMs / 1_000) * 1_000);
    return this.#cron.previousRuns(1, date)[0]?.getTime() ?? NEVER;
  }
}

/**
 * Refuses abbreviations, which the platform would accept: it takes BST for Bangladesh, and EST for a zone without
 * summer time.
 */
function checkTimeZone(timeZone: string): void {
  const refusal = (): LedgerError =>
    invalid(
      `the time zone ${JSON.stringify(timeZone)} is not known; write UTC, or a name like Europe/Berlin or America/New_York`,
    );

  if (!/^(UTC|GMT|\w+\/.+)$/i.test(timeZone)) throw refusal();
  try {
    new Intl.DateTimeFormat('en-US', { timeZone });
  } catch {
    throw refusal();
  }
}
