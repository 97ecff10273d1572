import type { Clock } from '../../../src/io/clock.ts';
import { TURN_MS, TurnScheduler } from '../../../src/io/turn-scheduler.ts';

/**
 * A scheduler whose turn has this many rows; a call of shouldYield() without rows counts as one. By default a turn has
 * no end.
 */
export function countingScheduler(clock: Pick<Clock, 'defer'>, rowsPerTurn = Number.POSITIVE_INFINITY): TurnScheduler {
  let spent = 0;
  const nowMs = () => (spent * TURN_MS) / rowsPerTurn;
  return new TurnScheduler(clock, {
    nowMs,
    afterRows: (rows = 1) => {
      spent += rows;
      return nowMs();
    },
  });
}
