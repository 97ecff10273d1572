/* The limits of a consumer group's controls. The dashboard's page imports them, so this file imports nothing. */

/** Brokers count attempts in 16 bits. */
export const MAX_GROUP_ATTEMPTS = 0xffff;
export const MAX_GROUP_RETRY_DELAYS = 32;
/** Released clients cannot decode an answer whose `controls` have a longer delay. */
export const MAX_GROUP_RETRY_DELAY_MS = 12 * 3_600_000;
export const MAX_PAUSE_MS = 365 * 24 * 3_600_000;
export const MAX_LIMIT_MESSAGES = 10_000_000;
export const MAX_LIMIT_PERIOD_MS = 24 * 3_600_000;
export const MAX_LIMIT_CONCURRENCY = 100_000;
