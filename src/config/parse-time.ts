/** Points in time as people type them: on the command line, in definitions and in HTTP requests. */
import { parseDurationMs } from '../base/units.ts';
import { unquoted } from './parse-value.ts';

/** Dates with the year first, as in ISO 8601, RFC 3339 and `date --iso-8601`; a time of day and a zone may follow. */
const YEAR_FIRST =
  /^(\d{4})[-/](\d{1,2})(?:[-/](\d{1,2}))?(?:(?:T|\s+)(\d{1,2}:\d{2}(?::\d{2}(?:[.,]\d{1,9})?)?)\s*(Z|UTC|GMT|(?:UTC)?[+-]\d{2}(?::?\d{2})?)?)?$/i;
/** A time of day with a zone after it. The end of `03-Dec-2026` is none. */
const HAS_ZONE = /\d:\d\d.*(?:Z|UTC|GMT|(?<![a-z])[+-]\d\d)/i;
const NAMED_OFFSET = /(?:UTC|GMT)\s*([+−-])(\d{1,2})(?::?(\d{2}))?$/i;
const YEAR_LAST = /^(\d{1,2})([./-])(\d{1,2})\2(\d{4})(?:\s+(\d{1,2}:\d{2}(?::\d{2})?))?$/;
const RELATIVE = /^(?:now\s*)?([+-])\s*(\d.*)$/i;
const AGO = /^(\d.*[a-z])\s+ago$/i;
const NAMED_DAY = /^(today|yesterday|tomorrow)\s+(\d{1,2}:\d{2}(?::\d{2})?)$/i;
const NAMED_DAYS: Readonly<Record<string, number>> = { yesterday: -1, today: 0, tomorrow: 1 };
/** Ten digits are seconds, thirteen are milliseconds: this covers the years 2001 to 2286. */
const SECONDS = /^\d{10}(\.\d+)?$/;
const MILLISECONDS = /^\d{13}$/;
/**
 * Words in the output of `date`, in mail headers and in JavaScript's toString(). Others are rejected; Date.parse would
 * ignore them.
 */
const SPOKEN_WORD =
  /^((jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec|mon|tue|wed|thu|fri|sat|sun)[a-z]*|utc|gmt|z|am|pm)$/i;
const MONTH = /\b(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)/i;
const MONTHS = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'];

/**
 * A date without a zone is local time, with or without a time of day.
 * @returns ms since 1970; null for text that is no time, or is ambiguous
 */
export function timeMsOf(text: string, nowMs: number): number | null {
  const given = withPlainZone(unquoted(text));
  const timeMs =
    fromNumber(given) ??
    fromSpan(given, nowMs) ??
    fromNamedDay(given, nowMs) ??
    fromYearFirst(given) ??
    fromYearLast(given) ??
    fromWords(given);
  return timeMs !== null && Number.isSafeInteger(timeMs) && timeMs >= 0 ? timeMs : null;
}

/** Why timeMsOf() refuses the text. */
export const timeProblem = (text: string): string => problemOf(withPlainZone(unquoted(text)));

/** Whether the meaning of a valid time depends on the zone of this machine. */
export function isLocalTime(text: string): boolean {
  const given = withPlainZone(unquoted(text));
  return (fromNumber(given) ?? fromSpan(given, 0)) === null && !HAS_ZONE.test(given);
}

/**
 * Parentheses after a zone only name it, as in `14:00+01:00 (Europe/Berlin)`. Otherwise they are the zone, as in AWS's
 * console: `14:29:59 (UTC-05:00)`. A name alone stays, and is rejected: CST is the name of several zones.
 */
function withPlainZone(text: string): string {
  const [, before = '', within = ''] = /^([^(]*)\((.*)\)$/.exec(text) ?? [];
  const unlessComment = /^(UTC|GMT|Z$|[+-]\d)/i.test(within) ? `${before.trim()} ${within}` : text;
  return (HAS_ZONE.test(before) ? before.trim() : unlessComment).replace(
    NAMED_OFFSET,
    (_, sign: string, hours: string, minutes = '00') =>
      `UTC${sign === '+' ? '+' : '-'}${hours.padStart(2, '0')}:${minutes}`,
  );
}

function fromNumber(text: string): number | null {
  if (SECONDS.test(text)) return Math.round(Number(text) * 1000);
  // 0 is before all stored messages.
  return MILLISECONDS.test(text) || /^0+$/.test(text) ? Number(text) : null;
}

function fromSpan(text: string, nowMs: number): number | null {
  if (/^now$/i.test(text)) return nowMs;
  const [, sign = '-', span = AGO.exec(text)?.[1] ?? ''] = RELATIVE.exec(text) ?? [];
  const spanMs = parseDurationMs(span, Number.NaN);
  return Number.isNaN(spanMs) ? null : Math.round(sign === '+' ? nowMs + spanMs : nowMs - spanMs);
}

function fromNamedDay(text: string, nowMs: number): number | null {
  const [, name, clock] = NAMED_DAY.exec(text) ?? [];
  if (name === undefined) return null;
  const day = new Date(nowMs);
  day.setDate(day.getDate() + (NAMED_DAYS[name.toLowerCase()] as number));
  return timeOf([day.getFullYear(), day.getMonth() + 1, day.getDate()], clock);
}

function fromYearFirst(text: string): number | null {
  const [, year, month, date = '1', clock, zone] = YEAR_FIRST.exec(text) ?? [];
  return year === undefined ? null : timeOf([Number(year), Number(month), Number(date)], clock, zone);
}

/** Parses dates like 12/24/2026 and 24.12.2026. Returns null for ambiguous ones like 3.12.2026. */
function fromYearLast(text: string): number | null {
  const [, left, , right, year, clock] = YEAR_LAST.exec(text) ?? [];
  const first = Number(left);
  const second = Number(right);
  if (first > 12) return timeOf([Number(year), second, first], clock);
  return second > 12 || first === second ? timeOf([Number(year), first, second], clock) : null;
}

/** `Thu Dec  3 14:00:00 UTC 2026`, `Thu, 03 Dec 2026 14:00:00 GMT`, `3 Dec 2026` */
function fromWords(text: string): number | null {
  // Date.parse ignores what is in parentheses.
  if (text.includes('(')) return null;
  const isClear =
    MONTH.test(text) &&
    /\b\d{4}\b/.test(text) &&
    (text.match(/[a-z]+/gi) ?? []).every((word) => SPOKEN_WORD.test(word));
  if (!isClear) return null;
  // Date.parse takes Feb 30 for March 2. The day is the number of one or two digits that is no part of a time or zone.
  const day = Number(/(?<![\d:+-])\d{1,2}(?![\d:])/.exec(text)?.[0] ?? 1);
  const month = MONTHS.indexOf((MONTH.exec(text)?.[0] ?? '').toLowerCase());
  const daysOfMonth = new Date(Date.UTC(Number(/\b\d{4}\b/.exec(text)?.[0]), month + 1, 0)).getUTCDate();
  return day <= daysOfMonth ? Date.parse(text) : null;
}

/** Returns null for a day or time that does not exist. JavaScript's Date would continue into the next month. */
function timeOf([year, month, date]: readonly [number, number, number], clock = '00:00', zone?: string): number | null {
  const [hours = 0, minutes = 0, seconds = 0] = clock.replace(',', '.').split(':').map(Number);
  const daysOfMonth = new Date(Date.UTC(year, month, 0)).getUTCDate();
  if (month < 1 || month > 12 || date < 1 || date > daysOfMonth || hours > 23 || minutes > 59 || seconds >= 60)
    return null;
  const wholeSeconds = Math.floor(seconds);
  const ms = Math.floor((seconds % 1) * 1000 + 1e-6);
  if (zone === undefined) return new Date(year, month - 1, date, hours, minutes, wholeSeconds, ms).getTime();
  const [, sign, zoneHours = '0', zoneMinutes = '0'] = /([+-])(\d{2}):?(\d{2})?$/.exec(zone) ?? [];
  if (Number(zoneHours) > 23 || Number(zoneMinutes) > 59) return null;
  const aheadMs = (Number(zoneHours) * 60 + Number(zoneMinutes)) * (sign === '-' ? -60_000 : 60_000);
  return Date.UTC(year, month - 1, date, hours, minutes, wholeSeconds, ms) - aheadMs;
}

function problemOf(text: string): string {
  const [, left = '', , right = '', year] = YEAR_LAST.exec(text) ?? [];
  if (year !== undefined && Math.max(Number(left), Number(right)) <= 12) {
    const day = (month: string, date: string): string => `${year}-${month.padStart(2, '0')}-${date.padStart(2, '0')}`;
    return `it is ambiguous: ${day(right, left)} or ${day(left, right)}`;
  }
  if (text.includes('(')) return 'its zone must be an offset, such as -05:00 or (UTC-05:00)';
  if (/^\d+$/.test(text)) return 'it is neither seconds (10 digits) nor milliseconds (13 digits) since 1970';
  if (!Number.isNaN(parseDurationMs(text, Number.NaN)))
    return `it has no sign; write -${text} for the past or +${text} for the future`;
  return 'it is not a time, or it is ambiguous';
}
