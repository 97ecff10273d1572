/** RocketMQ's 18 levels, level 1 first. */
export const DEFAULT_DELAY_LEVELS = '1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h';
/** Maximum number of levels. Each has its own queue. */
export const MAX_DELAY_LEVELS = 64;
/** Maximum delay of a level and of a retry, and of any message below feature level 13: 40 days. */
export const MAX_DELAY_MS = 40 * 24 * 3_600_000;
/** Maximum for `delayMs` and `deliverAt`: ten years, with some days to spare for leap years and wrong clocks. */
export const MAX_SEND_DELAY_MS = 3_660 * 24 * 3_600_000;

const UNIT_MS: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 24 * 3_600_000 };
/** Syntax of the setting: 1…64 numbers with a unit, in any order. */
export const DELAY_LEVELS_PATTERN = /^\d{1,9}(ms|s|m|h|d)( \d{1,9}(ms|s|m|h|d)){0,63}$/;

/** @returns the delay of each level in ms; null when the syntax is wrong, or a level is 0 or above MAX_DELAY_MS */
export function parseDelayLevels(text: string): readonly number[] | null {
  if (!DELAY_LEVELS_PATTERN.test(text)) return null;
  const delaysMs = text.split(' ').map((level) => {
    const [, number, unit] = /^(\d+)([a-z]+)$/.exec(level) as RegExpExecArray;
    return Number(number) * (UNIT_MS[unit as string] as number);
  });
  return areDelayLevels(delaysMs) ? delaysMs : null;
}

export function areDelayLevels(delaysMs: readonly number[]): boolean {
  return (
    delaysMs.length >= 1 &&
    delaysMs.length <= MAX_DELAY_LEVELS &&
    delaysMs.every((delayMs) => Number.isSafeInteger(delayMs) && delayMs > 0 && delayMs <= MAX_DELAY_MS)
  );
}
