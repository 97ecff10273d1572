import type { BackoffOptions } from '../backoff.ts';
import type { CommonConsumerOptions } from '../options.ts';

/**
 * Longest delay of a retry that an option or a handler can set: brokers keep a popped message invisible for no longer.
 */
export const MAX_RETRY_BACKOFF_MS = 12 * 3_600_000;

export const RETRY_BACKOFF_DEFAULTS = {
  retryBackoffBaseMs: 1_000,
  retryBackoffCapMs: 60_000,
  retryJitter: true,
} as const;

/** The delays between the attempts at a message, by the options that both kinds of consumer have. */
export function retryBackoffOf(options: CommonConsumerOptions): BackoffOptions {
  const { retryBackoffBaseMs: baseMs = RETRY_BACKOFF_DEFAULTS.retryBackoffBaseMs, retryJitter: jitter = true } =
    options;
  // The default cap must not shorten the first delay that the program has chosen.
  const capMs = options.retryBackoffCapMs ?? Math.max(baseMs, RETRY_BACKOFF_DEFAULTS.retryBackoffCapMs);
  // With a base of 0, a growing delay would be 0 · Infinity after 1,024 attempts.
  return { baseMs, factor: baseMs === 0 ? 1 : 2, capMs, jitter };
}
