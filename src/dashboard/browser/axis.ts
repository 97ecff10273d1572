const MAX_STEPS = 4;
/** Distances between two labels: whole numbers, since smaller ones would have equal labels. */
const STEPS = Array.from({ length: 17 }, (_, power) => [1, 2, 5].map((digit) => digit * 10 ** power)).flat();

/** Round values for the labels of a vertical axis, from 0 to the first one that is not below `max`. */
export function axisValues(max: number | null): number[] {
  const top = Math.max(1, max ?? 0);
  const step = STEPS.find((each) => each * MAX_STEPS >= top) ?? top;
  return Array.from({ length: Math.ceil(top / step) + 1 }, (_, at) => at * step);
}
