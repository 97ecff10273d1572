import type { Clock } from './clock.ts';

export function sleep(clock: Pick<Clock, 'setTimer'>, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.setTimer(delayMs, resolve));
}

/** A timer can fire this much before its time. */
const EARLY_MS = 2;

/**
 * Time until the next multiple of `intervalMs` on the monotonic clock. Periodic work that waits for it shares its
 * wake-ups, which are most of what an idle process costs.
 * @param skipWithinMs a beat that is this near is skipped
 */
export function untilBeat(
  clock: Pick<Clock, 'monotonicMs'>,
  intervalMs: number,
  skipWithinMs: number = EARLY_MS,
): number {
  const restMs = Math.ceil(intervalMs - (clock.monotonicMs() % intervalMs));
  return restMs <= skipWithinMs ? restMs + intervalMs : restMs;
}

/**
 * Settles like `work`, or resolves to undefined after `timeoutMs`. The work goes on, and its later failure is ignored.
 */
export function within<T>(
  clock: Pick<Clock, 'setTimer' | 'clearTimer'>,
  timeoutMs: number,
  work: Promise<T>,
): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const timer = clock.setTimer(timeoutMs, () => resolve(undefined));
    work.finally(() => clock.clearTimer(timer)).then(resolve, reject);
  });
}
