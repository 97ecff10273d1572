import { InvalidArgumentError } from 'commander';
import { timeMsOf, timeProblem } from '../../config/parse-time.ts';
import type { Context } from '../context.ts';
import { note } from '../output/output.ts';

/** Formats that are always accepted. Every error message lists them. */
const FORMS =
  'write 2026-12-03T14:00:00Z, "2026-12-03 14:00" (local time), seconds or milliseconds since 1970, now, +30d, -15m, now-2h or "yesterday 14:00"';
/** Short list of formats for `--help`. */
export const TIME_FORMS = 'a date like "2026-12-03 14:00", seconds or ms since 1970, or -15m';

/** Allowed difference for brokers whose clocks are ahead of this machine. */
const CLOCK_SLACK_MS = 60_000;

/**
 * Parses a point in time for all commands.
 * @returns ms since 1970
 * @throws InvalidArgumentError with the accepted formats
 */
export function parseTime(text: string, nowMs: number): number {
  const timeMs = timeMsOf(text, nowMs);
  if (timeMs === null) throw new InvalidArgumentError(timeProblem(text, FORMS));
  return timeMs;
}

/**
 * Returns an option parser that prints the parsed time to stderr.
 * @param past rejects future times: they would match no or all messages
 */
export function timeOption(context: Context, past?: 'past'): (text: string) => number {
  return (text) => {
    const nowMs = Date.now();
    const timeMs = parseTime(text, nowMs);
    if (past !== undefined && timeMs > nowMs + CLOCK_SLACK_MS)
      throw new InvalidArgumentError(`${showTime(timeMs)} is in the future; give a time in the past`);
    note(context, `${text} is ${showTime(timeMs)}`);
    return timeMs;
  };
}

/** Formats a time in the zone of this machine: `2026-12-03T14:00:00.000+01:00 (Europe/Berlin)`. */
export function showTime(timeMs: number): string {
  const offset = -new Date(timeMs).getTimezoneOffset();
  const local = new Date(timeMs + offset * 60_000).toISOString().slice(0, -1);
  const hours = String(Math.trunc(Math.abs(offset) / 60)).padStart(2, '0');
  const minutes = String(Math.abs(offset) % 60).padStart(2, '0');
  return `${local}${offset < 0 ? '-' : '+'}${hours}:${minutes} (${Intl.DateTimeFormat().resolvedOptions().timeZone})`;
}
