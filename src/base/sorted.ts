/** Binary search. @param ascending sorted numbers @returns how many of them are at most `value` */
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
