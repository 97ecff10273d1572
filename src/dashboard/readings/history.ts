import type { Plot, Trend } from '../api/common.ts';

/** Distance between two values that are kept. */
const STEP_MS = 15_000;
/** One hour. */
const MAX_VALUES = 240;
/** 20 MB of values at most. Further series have no history. */
const MAX_SERIES = 5_000;
/** The trend compares with the oldest value in this time, if that is at least TREND_MIN_MS old. */
const TREND_MS = 90_000;
const TREND_MIN_MS = 20_000;
/** A change counts from this part of the value on, and from this many messages. */
const TREND_PART = 0.05;
const TREND_LEAST = 10;
/** A reversal is detected by comparison with the newest sample of at least this age. */
const REVERSAL_MS = 10_000;

interface Series {
  readonly timesMs: number[];
  readonly values: number[];
}

/**
 * Values that the dashboard has seen in the last hour. It reads them only while a page is open, so there may be gaps.
 */
export class History {
  readonly #series = new Map<string, Series>();

  add(name: string, value: number, atMs: number): void {
    let series = this.#series.get(name);
    if (series === undefined) {
      if (this.#series.size >= MAX_SERIES) return;
      series = { timesMs: [], values: [] };
      this.#series.set(name, series);
    }
    const { timesMs, values } = series;
    // The clock was set back: the old times would be in the future.
    if (atMs < (timesMs.at(-1) ?? 0)) timesMs.length = values.length = 0;
    // The newest value stays until the next one comes a step after the one before it.
    else if (atMs - (timesMs.at(-2) ?? Number.NEGATIVE_INFINITY) < STEP_MS) {
      timesMs.pop();
      values.pop();
    }
    timesMs.push(atMs);
    values.push(value);
    if (timesMs.length > MAX_VALUES) {
      timesMs.shift();
      values.shift();
    }
  }

  /** Drops the series with this prefix that are not in `names`. */
  keep(prefix: string, names: ReadonlySet<string>): void {
    for (const name of this.#series.keys())
      if (name.startsWith(prefix) && !names.has(name.slice(prefix.length))) this.#series.delete(name);
  }

  trend(name: string, value: number, nowMs: number): Trend | null {
    const { timesMs = [], values = [] } = this.#series.get(name) ?? {};
    return trendIn(timesMs, values, value, nowMs);
  }

  /** @returns null before there are two values */
  plot(name: string, label: string): Plot | null {
    const series = this.#series.get(name);
    if (series === undefined || series.timesMs.length < 2) return null;
    const timesMs: number[] = [];
    const values: (number | null)[] = [];
    for (const [at, timeMs] of series.timesMs.entries()) {
      const last = timesMs.at(-1);
      if (last !== undefined && timeMs - last > 3 * STEP_MS) {
        timesMs.push(last + STEP_MS);
        values.push(null);
      }
      timesMs.push(timeMs);
      values.push(series.values[at] as number);
    }
    return { timesMs, series: [{ label, values }] };
  }
}

/** @returns null if no value is old enough */
export function trendIn(
  timesMs: readonly number[],
  values: readonly (number | null)[],
  value: number,
  nowMs: number,
): Trend | null {
  const at = timesMs.findIndex((timeMs, index) => nowMs - timeMs <= TREND_MS && values[index] !== null);
  const before = values[at] ?? null;
  if (before === null || nowMs - (timesMs[at] as number) < TREND_MIN_MS) return null;
  const overall = directionOf(before, value);
  const recent =
    values.findLast((each, index) => each !== null && nowMs - (timesMs[index] as number) >= REVERSAL_MS) ?? before;
  const lately = directionOf(recent, value);
  if (lately !== 'steady') return lately;
  // A slow change only shows over the longer time. It counts while it continues.
  return Math.sign(value - recent) === Math.sign(value - before) ? overall : 'steady';
}

function directionOf(before: number, value: number): Trend {
  const change = value - before;
  if (Math.abs(change) < Math.max(TREND_LEAST, before * TREND_PART)) return 'steady';
  return change > 0 ? 'rising' : 'falling';
}
