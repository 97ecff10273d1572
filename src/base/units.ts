/**
 * Parses sizes and durations in settings, in the flags of every command and in the configuration file.
 * parseSize() and parseDurationMs() return NaN for invalid text; `unitProblem` explains why.
 */

const SIZE = /^(\d+(?:\.\d+)?)\s*(|b|bytes?|ki|kib|mi|mib|gi|gib|ti|tib)$/i;
/** Units such as G, which are 1000³ for disk vendors and Kubernetes, but 1024³ for a JVM. */
const AMBIGUOUS_SIZE = /^(\d+(?:\.\d+)?)\s*([kmgt])b?$/i;
const SIZE_POWER: Readonly<Record<string, number>> = { k: 1, m: 2, g: 3, t: 4 };

const DURATION = /^(?:\d+(?:\.\d+)?\s*[a-z]+\s*)+$/i;
const DURATION_PART = /(\d+(?:\.\d+)?)\s*([a-z]+)/gi;
const DURATION_UNITS: readonly (readonly [RegExp, number])[] = [
  [/^(ms|msecs?|millis|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1_000],
  // A capital M alone is refused, because it could mean a month or a minute.
  [/^(m|[Mm][Ii][Nn][Ss]?|[Mm][Ii][Nn][Uu][Tt][Ee][Ss]?)$/, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
  [/^(w|weeks?)$/i, 7 * 86_400_000],
];

/** `64MiB`, `1.5 gib`, `512Ki` or plain digits → bytes; NaN for anything else. */
export function parseSize(text: string): number {
  const [, number, unit = ''] = SIZE.exec(text.trim()) ?? [];
  const bytes = Number(number) * 1024 ** (SIZE_POWER[unit.charAt(0).toLowerCase()] ?? 0);
  return Number.isSafeInteger(bytes) ? bytes : Number.NaN;
}

/** `500ms`, `2 s`, `48h`, `1d`, `1h30m`, or a plain number of `plainUnitMs` → ms; NaN for anything else. */
export function parseDurationMs(text: string, plainUnitMs: number): number {
  const trimmed = text.trim();
  if (/^\d+(\.\d+)?$/.test(trimmed)) return withoutRoundingError(Number(trimmed) * plainUnitMs);
  if (!DURATION.test(trimmed)) return Number.NaN;
  let sumMs = 0;
  for (const [, number, unit = ''] of trimmed.matchAll(DURATION_PART)) {
    const unitMs = DURATION_UNITS.find(([names]) => names.test(unit))?.[1] ?? Number.NaN;
    sumMs += Number(number) * unitMs;
  }
  return withoutRoundingError(sumMs);
}

/** 2.01 s is 2010 ms, but 2.01 * 1000 is a little less. */
function withoutRoundingError(ms: number): number {
  const wholeMs = Math.round(ms);
  return Math.abs(ms - wholeMs) < 1e-4 ? wholeMs : ms;
}

/** Explains why a size with an ambiguous unit is refused, and what to write instead; '' for any other text. */
export function unitProblem(text: string): string {
  const [, number = '', letter = ''] = AMBIGUOUS_SIZE.exec(text.trim()) ?? [];
  if (letter === '') return '';
  const name = letter.toUpperCase();
  const power = SIZE_POWER[letter.toLowerCase()] as number;
  return `${name}B may mean ${name}iB or a power of 1000: write ${number}${name}iB, or ${Number(number) * 1000 ** power}`;
}

/** A size for a sentence, rounded, in the units of the options: "1.5 GiB". */
export function formatSize(sizeBytes: number): string {
  const units = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = units.findLastIndex((_, each) => each === 0 || sizeBytes >= 1024 ** each);
  return `${Number((sizeBytes / 1024 ** power).toFixed(1))} ${units[power]}`;
}
