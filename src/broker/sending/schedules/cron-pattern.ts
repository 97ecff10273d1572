import { Cron, type CronOptions } from 'croner';
import { LedgerError } from '../../../protocol/errors.ts';

/*
 * Cron has dialects that read the same text differently. A text with one meaning is accepted in any of them. One with
 * several is refused: a job that runs on the wrong day shows only in production.
 */

/**
 * `sloppyRanges` allows Quartz's `0/15`. With `no-wildcard`, each listed time of day runs once when the clocks change,
 * as in Vixie cron.
 */
export const CRON_OPTIONS: CronOptions = { mode: '6-part', sloppyRanges: true, fixedTimeRule: 'no-wildcard' };

const NICKNAMES: ReadonlyMap<string, string> = new Map([
  ['@YEARLY', '0 0 1 1 *'],
  ['@ANNUALLY', '0 0 1 1 *'],
  ['@MONTHLY', '0 0 1 * *'],
  ['@WEEKLY', '0 0 * * 0'],
  ['@DAILY', '0 0 * * *'],
  ['@MIDNIGHT', '0 0 * * *'],
  ['@HOURLY', '0 * * * *'],
]);
const LONG_NAMES =
  /\b(?:(?:SUN|MON|TUES|WEDNES|THURS|FRI|SATUR)DAY|TUES|THURS?|JANUARY|FEBRUARY|MARCH|APRIL|JUNE|JULY|AUGUST|SEPT|SEPTEMBER|OCTOBER|NOVEMBER|DECEMBER)\b/g;

/** In the order of a pattern of six fields. */
const FIELDS: readonly { readonly name: string; readonly values: string }[] = [
  { name: 'second', values: '0-59' },
  { name: 'minute', values: '0-59' },
  { name: 'hour', values: '0-23' },
  { name: 'day of month', values: '1-31 or L (the last)' },
  { name: 'month', values: '1-12 or JAN-DEC' },
  { name: 'day of week', values: 'SUN-SAT or 0-7 (0 and 7 are Sunday)' },
];
const DAY = 3;
const DAY_OF_WEEK = 5;
const ORDER = 'minute, hour, day of month, month and day of week, with an optional second before them';
/** Such as TZ=…, EUROPE/BERLIN, UTC, CEST or +01:00. No valid field looks like that. */
const ZONE = /^((CRON_)?TZ=|([A-Z]{4,}|US|ETC)\/[A-Z]|UTC|GMT|(?!SAT|OCT)[A-Z]{2,3}T$|[+-]\d\d:?\d\d$)/;
const NO_YEAR = 'a pattern has no year: limit the schedule with a start and an end';

/**
 * Checks the cron pattern of a schedule as a user has typed it, and normalises it for the library (calendar.ts).
 * @returns the pattern in six fields
 * @throws LedgerError BAD_REQUEST, which names the field
 */
export function readCronPattern(typed: string): string {
  const refused = (problem: string): LedgerError =>
    new LedgerError('BAD_REQUEST', `cron pattern ${JSON.stringify(typed)}: ${problem}`);
  const text = typed.trim().toUpperCase();
  const given = (NICKNAMES.get(text) ?? text).replace(LONG_NAMES, (name) => name.slice(0, 3)).split(/\s+/);
  const fields = given.length === 5 ? ['0', ...given] : given.slice(0, 6);
  const problem = formProblem(given) ?? fieldProblem(fields) ?? dayProblem(fields, given.length);
  if (problem !== null) throw refused(problem);
  return fields.map((field) => (field === '?' ? '*' : field)).join(' ');
}

function formProblem(given: readonly string[]): string | null {
  const [first = ''] = given;
  const last = given.at(-1) as string;
  if (ZONE.test(first) || ZONE.test(last)) return 'the time zone is an option of its own (timeZone, --time-zone)';
  if (first === '@EVERY') return 'an interval is an option of its own (everyMs, --every)';
  if (first.startsWith('@')) return `the known names are ${[...NICKNAMES.keys()].join(', ').toLowerCase()}`;
  if (given.length < 5 || given.length > 7) return `it has ${first === '' ? 0 : given.length} fields; write ${ORDER}`;
  if (given.length === 7 ? last !== '*' : /^\d{4}/.test(last)) return `the year is ${last}, but ${NO_YEAR}`;
  return null;
}

function fieldProblem(fields: readonly string[]): string | null {
  for (const [at, { name, values }] of FIELDS.entries()) {
    const field = fields[at] as string;
    if (field === '?' && at !== DAY && at !== DAY_OF_WEEK)
      return `the ${name} is ?, which only days can be. Six fields begin with the second, and do not end with a year`;
    if (field === '?' || isValidAt(at, field)) continue;
    return `the ${name} is ${field}; write *, ${values}, or a list (a,b), a rising range (a-b) or a step (*/n) of these`;
  }
  return null;
}

function isValidAt(at: number, field: string): boolean {
  // The library takes a text with a colon for a date, and gives + and ? meanings of its own. L alone is Saturday to
  // Quartz.
  if (!/^[A-Z\d*,/#-]+$/.test(field) || (at === DAY_OF_WEEK && field === 'L')) return false;
  return Cron.validate(FIELDS.map((_, i) => (i === at ? field : '*')).join(' '), CRON_OPTIONS).valid;
}

function dayProblem(fields: readonly string[], givenCount: number): string | null {
  const day = fields[DAY] as string;
  const dayOfWeek = fields[DAY_OF_WEEK] as string;
  const isAny = (field: string): boolean => field === '*' || field === '?';
  if (isAny(dayOfWeek)) return null;
  if (!isAny(day))
    return `it has both a day of month (${day}) and a day of week (${dayOfWeek}), which may mean either or both. Set two schedules for either; write MON#1 for the first Monday of a month`;
  const numbers: readonly string[] = dayOfWeek.match(/(?<![#/\d])\d+/g) ?? [];
  const mayBeQuartz = givenCount === 7 || (givenCount === 6 && day === '?');
  if (mayBeQuartz && numbers.length > 0 && !numbers.includes('0'))
    return `the day of week is ${dayOfWeek}, and 1 is Sunday to Quartz but Monday to cron; write names, like MON-FRI`;
  return null;
}
