import { type Budget, mapInSteps, type Task } from './task.ts';

/**
 * Binary search among the integers from `from` to before `to`.
 * @param holds false up to some place, and true from there on
 * @returns the first one for which it holds, else `to`; `from` if the range is empty
 */
export function firstWhere(from: number, to: number, holds: (at: number) => boolean): number {
  let low = from;
  let high = to;
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (holds(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/**
 * Binary search among the integers above `after`, up to `last`.
 * @param holds true up to some place, and false from there on
 * @returns the last one for which it holds, else `after`
 */
export function lastWhere(after: number, last: number, holds: (at: number) => boolean): number {
  return firstWhere(after + 1, last + 1, (at) => !holds(at)) - 1;
}

/**
 * Binary search without a callback, which is faster.
 * @param ascending sorted numbers
 * @returns how many of them are at most `value`
 */
export function placeIn(ascending: ArrayLike<number>, value: number): number {
  let low = 0;
  let high = ascending.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((ascending[middle] as number) <= value) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** @param ascending sorted numbers @returns the greatest one that is at most `value`; undefined when all are greater */
export function greatestUpTo(ascending: readonly number[], value: number): number | undefined {
  return ascending[placeIn(ascending, value) - 1];
}

/** @returns the numbers in ascending order: the list itself if it is sorted already, else a copy */
export function sortedNumbers(numbers: readonly number[]): ArrayLike<number> {
  for (let i = 1; i < numbers.length; i++) {
    if ((numbers[i] as number) < (numbers[i - 1] as number)) return new Float64Array(numbers).sort();
  }
  return numbers;
}

/** Runs of this many numbers are sorted at once, in about a millisecond. */
const RUN_LENGTH = 8_192;

/** Sorts runs, and then merges them in pairs. */
export function* sortedInSteps(numbers: Iterable<number>, budget: Budget): Task<Float64Array> {
  let from = new Float64Array(
    numbers instanceof Float64Array ? numbers : yield* mapInSteps(budget, numbers, (number) => number),
  );
  for (let at = 0; at < from.length; at += RUN_LENGTH) {
    from.subarray(at, at + RUN_LENGTH).sort();
    if (budget.shouldYield()) yield;
  }
  for (let width = RUN_LENGTH; width < from.length; width *= 2) {
    const to = new Float64Array(from.length);
    for (let at = 0; at < from.length; at += 2 * width) {
      const both = to.subarray(at, at + 2 * width);
      yield* merge(from.subarray(at, at + width), from.subarray(at + width, at + 2 * width), both, budget);
    }
    from = to;
  }
  return from;
}

/** @param keys without duplicates @param values one for each key @returns both by ascending key */
export function* sortedByKey<T>(keys: Float64Array, values: readonly T[], budget: Budget): Task<[Float64Array, T[]]> {
  const sortedKeys = yield* sortedInSteps(keys, budget);
  const sorted = new Array<T>(keys.length);
  for (let at = 0; at < keys.length; at++) {
    sorted[placeIn(sortedKeys, keys[at] as number) - 1] = values[at] as T;
    if (budget.shouldYield(1)) yield;
  }
  return [sortedKeys, sorted];
}

function* merge(some: Float64Array, others: Float64Array, into: Float64Array, budget: Budget): Task {
  for (let a = 0, b = 0; a + b < into.length;) {
    const takesOther = a === some.length || (b < others.length && (others[b] as number) < (some[a] as number));
    into[a + b] = (takesOther ? others[b++] : some[a++]) as number;
    if (budget.shouldYield(1)) yield;
  }
}
