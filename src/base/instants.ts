/** As seconds since 1970, this number is beyond the year 5900. As a duration, it is four years. */
const EARLIEST_INSTANT_MS = Date.UTC(1974, 0, 1);

/**
 * The one check for each point in time that a user gives. A number that falls in the years 1970 to 1973 is in
 * seconds, or is a duration. 0 passes, so a caller for which it does not mean "from the beginning" must refuse it.
 * @returns null, or what is wrong and what to do, to follow the name and the value in an error
 */
export function instantProblem(timeMs: number): string | null {
  if (!(timeMs > 0 && timeMs < EARLIEST_INSTANT_MS)) return null;

  const year = new Date(timeMs).getUTCFullYear();
  return `is a time in ${year}: multiply seconds by 1000, and add the current time to a duration`;
}
