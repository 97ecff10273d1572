export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;
/** The days between the mornings in the middle of a simulated run. Retention deletes after three. */
export const DAYS_ASLEEP = [1, 1, 1, 1, 4, 7];
export const DAYS = DAYS_ASLEEP.reduce((sum, days) => sum + days);
/** Longer than two outages and a reservation together. Only a fault makes the test wait for so long. */
export const PATIENCE_MS = 240_000;
/**
 * How far log time can be from the account's time. A leader reckons its peers' clocks for up to 5 s with its own, whose
 * rate the simulator makes wrong by up to 0.1 %. Both clocks count in whole milliseconds.
 */
export const CLOCKS_MS = 7;
