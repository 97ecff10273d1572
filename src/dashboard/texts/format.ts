/** An unknown value. It is never shown as 0. */
export const UNKNOWN = '–';

const COUNT = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const SMALL = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
const BYTE_UNITS = ['B', 'KB', 'MB', 'GB', 'TB', 'PB'];
const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

type Maybe = number | null | undefined;

export function formatCount(value: Maybe): string {
  return isKnown(value) ? COUNT.format(value) : UNKNOWN;
}

/** A count that lacks the part of a silent broker group is only a lower bound. */
export function formatAtLeast(value: Maybe, isPartial = false): string {
  if (!isPartial) return formatCount(value);
  return isKnown(value) && value > 0 ? `${formatCount(value)}+` : UNKNOWN;
}

/** A number for each second. Small rates keep a decimal, so that a trickle does not look like silence. */
export function formatRate(value: Maybe): string {
  if (!isKnown(value)) return UNKNOWN;
  if (value > 0 && value < 0.1) return '< 0.1';
  return value < 10 ? SMALL.format(value) : COUNT.format(value);
}

export function formatBytes(value: Maybe): string {
  if (!isKnown(value)) return UNKNOWN;
  let unit = 0;
  let rest = value;
  // 999.5 would be rounded to 1,000.
  while (rest >= 999.5 && unit < BYTE_UNITS.length - 1) {
    rest /= 1000;
    unit++;
  }
  return `${rest < 10 && unit > 0 ? SMALL.format(rest) : COUNT.format(rest)} ${BYTE_UNITS[unit]}`;
}

export function formatPercent(share: Maybe): string {
  return isKnown(share) ? `${COUNT.format(share * 100)}%` : UNKNOWN;
}

/** A length of time in one or two units: 0.1 s, 45 s, 6 min, 2 h 5 min, 3 d. */
export function formatDuration(ms: Maybe): string {
  if (!isKnown(ms)) return UNKNOWN;
  if (ms < 9_950) return ms > 0 && ms < 100 ? `${COUNT.format(ms)} ms` : `${SMALL.format(ms / 1000)} s`;
  if (ms < MINUTE_MS) return `${Math.max(10, Math.floor(ms / 1000))} s`;
  if (ms < HOUR_MS) return `${Math.floor(ms / MINUTE_MS)} min`;
  const [large, small, units] = ms < DAY_MS ? [HOUR_MS, MINUTE_MS, ['h', 'min']] : [DAY_MS, HOUR_MS, ['d', 'h']];
  const rest = Math.floor((ms % large) / small);
  return `${Math.floor(ms / large)} ${units[0]}${rest > 0 ? ` ${rest} ${units[1]}` : ''}`;
}

/** A time of day; with the date if it is another day than `nowMs`. */
export function formatTime(timeMs: Maybe, isUtc: boolean, nowMs: number): string {
  if (!isKnown(timeMs)) return UNKNOWN;
  const [day, time] = parts(timeMs, isUtc);
  return parts(nowMs, isUtc)[0] === day ? time : `${day} ${time}`;
}

function parts(timeMs: number, isUtc: boolean): [string, string] {
  const time = new Date(timeMs);
  const offsetMs = isUtc ? 0 : time.getTimezoneOffset() * MINUTE_MS;
  // Outside the range of dates: the number as it is.
  if (Number.isNaN(new Date(timeMs - offsetMs).getTime())) return [String(timeMs), ''];
  const iso = new Date(timeMs - offsetMs).toISOString();
  return [iso.slice(0, -14), iso.slice(-13, -5)];
}

/** A word as one argument of a POSIX shell. */
export function shellWord(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

const CONTROL = /[\p{Cc}\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu;

/**
 * Users' text in one line. Control characters are shown as symbols; characters that change the direction of the text
 * are shown by their number, so that a name cannot pretend to be another one.
 */
export function visibleText(text: string): string {
  return text.replace(CONTROL, symbolOf);
}

/** Users' text with its line breaks and tabs. */
export function visibleLines(text: string): string {
  return text.replace(CONTROL, (character) =>
    character === '\n' || character === '\t' ? character : symbolOf(character),
  );
}

function symbolOf(character: string): string {
  if (character === '\n') return '↵';
  if (character === '\t') return '⇥';
  return `[U+${(character.codePointAt(0) as number).toString(16).toUpperCase().padStart(4, '0')}]`;
}

function isKnown(value: Maybe): value is number {
  return value !== null && value !== undefined && !Number.isNaN(value);
}
