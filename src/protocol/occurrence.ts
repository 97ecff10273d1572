import { LedgerError } from './errors.ts';

const SCHEDULE_NAME = /^[\w.:/@-]{1,127}$/;

/** @throws LedgerError BAD_NAME */
export function checkScheduleName(name: string): void {
  if (SCHEDULE_NAME.test(name)) return;
  const shown = JSON.stringify(name.slice(0, 140));
  throw new LedgerError(
    'BAD_NAME',
    `the schedule name ${shown} is not valid: use 1 to 127 letters, digits and _ - . : / @`,
  );
}

export const scheduleNotFoundText = (topic: string, name: string): string =>
  `topic ${topic} has no schedule ${name}; \`ledgermq schedule list\` shows the schedules`;

/**
 * The property that a broker adds to each message of a schedule. Apply checks it against the schedule, and consumers
 * read it.
 */
export const OCCURRENCE_PROPERTY = '__RMQ.TRANSIENT.SCHEDULE';

/** One message of a schedule. A time of 0 stands for none. */
export interface Occurrence {
  readonly name: string;
  readonly dueMs: number;
  readonly previousDueMs: number;
  readonly nextDueMs: number;
  /** Of the schedule, when the leader computed the times. */
  readonly revision: number;
  /** Number of an extra run, from 1; 0 for a time of the calendar. */
  readonly extraRun: number;
}

export function encodeOccurrence({ name, dueMs, previousDueMs, nextDueMs, revision, extraRun }: Occurrence): string {
  return `${name} ${dueMs} ${previousDueMs} ${nextDueMs} ${revision} ${extraRun}`;
}

const ENCODED = /^(\S+) (\d{1,15}) (\d{1,15}) (\d{1,15}) (\d{1,16}) (\d{1,15})$/;

/** @returns null for a missing or malformed property */
export function decodeOccurrence(property: string | undefined): Occurrence | null {
  const [, name, due, previous, next, revision, extraRun] = ENCODED.exec(property ?? '') ?? [];
  if (name === undefined) return null;
  return {
    name,
    dueMs: Number(due),
    previousDueMs: Number(previous),
    nextDueMs: Number(next),
    revision: Number(revision),
    extraRun: Number(extraRun),
  };
}

/** The occurrence of a schedule for which a message was stored. */
export interface ScheduleOccurrence {
  /** Name of the schedule. */
  readonly name: string;
  /** When the message was due, ms since 1970. It is stored then or later. */
  readonly dueAtMs: number;
  /** Due time of the schedule's previous message, without extra runs; null for its first. */
  readonly previousDueAtMs: number | null;
  /** The message is an extra run, from runSchedule(). */
  readonly isExtra: boolean;
}

export function scheduleOccurrenceOf(property: string | undefined): ScheduleOccurrence | undefined {
  const found = decodeOccurrence(property);
  if (found === null) return undefined;
  return {
    name: found.name,
    dueAtMs: found.dueMs,
    previousDueAtMs: found.previousDueMs || null,
    isExtra: found.extraRun > 0,
  };
}
