/** The value of a `datetime-local` field as ms since 1970; null if it is empty. */
export function readTime(value: string, isUtc: boolean): number | null {
  if (value === '') return null;
  const timeMs = Date.parse(isUtc ? `${value}Z` : value);
  return Number.isNaN(timeMs) ? null : timeMs;
}

/** The value that a `datetime-local` field needs to show a time. */
export function writeTime(timeMs: number | null, isUtc: boolean): string {
  if (timeMs === null || Number.isNaN(new Date(timeMs).getTime())) return '';
  const offsetMs = isUtc ? 0 : new Date(timeMs).getTimezoneOffset() * 60_000;
  return new Date(timeMs - offsetMs).toISOString().slice(0, 19);
}
