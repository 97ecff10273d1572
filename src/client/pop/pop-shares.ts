import { AHEAD_MS } from './fetch-ahead.ts';

/**
 * Pops of a worker beside its leader: one for each write group that the leader has in flight, and one for its open
 * group.
 */
export const NEAR_POPS = 4;
/**
 * Pops and answers that are on their way serve no send. So a worker has one more pop for each such part of its round
 * trip.
 */
const TRIP_MS_PER_POP = 2;
export const MAX_POPS = 16;
/** If pops wait this long at the leader, fewer are enough: other workers have theirs there, or messages are few. */
const LONG_WAIT_MS = AHEAD_MS / 2;
const MIN_POPS = 2;
const STEP = 2;
/**
 * The round trip is the shortest of so many. A process that is busy at times is not distant, and more pops would only
 * add to its work.
 */
const TRIPS = 32;

/**
 * Decides how many waiting pops of one source share the free handlers. It does not change how many messages they ask
 * for together.
 */
export class PopShares {
  count: number = NEAR_POPS;
  /** A ring of the last round trips. */
  readonly #tripsMs: number[] = new Array(TRIPS).fill(Number.POSITIVE_INFINITY);
  #answers = 0;

  /**
   * @param tripMs the part of `tookMs` that the pop did not spend at the leader; 0 if that is not known
   * @returns whether it has waited long there
   */
  answered(tookMs: number, tripMs: number): boolean {
    this.#tripsMs[this.#answers++ % TRIPS] = tripMs;
    const roundTripMs = this.#tripsMs.reduce((least, each) => Math.min(least, each));
    const hasWaited = tookMs - roundTripMs >= LONG_WAIT_MS;
    const most = Math.min(MAX_POPS, NEAR_POPS + Math.floor(roundTripMs / TRIP_MS_PER_POP));
    this.count = Math.max(MIN_POPS, Math.min(most, this.count + (hasWaited ? -STEP : STEP)));
    return hasWaited;
  }
}
