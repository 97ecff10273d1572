import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { isAfter } from './state/timer-wheel.ts';
import { type TimerUnit, timersIn } from './timer-walk.ts';

const UNITS_PER_READ = 1_024;

/** The timers that waited in a level or a bucket at one moment. */
interface TimerRange {
  readonly queue: QueueState;
  readonly from: number;
  readonly waited: (timeMs: number, position: number) => boolean;
}

/**
 * Passes to `count` every timer that waits at the moment of the call. It runs at the leader.
 *
 * A snapshot lacks the numbers of waiting retries and delayed sends (state/retry-tally.ts, state/send-tally.ts), so
 * they must be counted again after a snapshot was loaded. The caller starts an empty tally, and calls this function in
 * the same turn. From then on, apply adds new timers to that tally and subtracts delivered ones. So the walk must leave
 * out the timers that are added after the call, and include those that are delivered after it.
 * @param count gets the timers in chunks. Small buckets share a chunk, because their references are often neighbours in
 * the log
 * @returns false if the walk may have missed timers
 */
export async function recount(
  context: BrokerContext,
  count: (units: readonly TimerUnit[]) => Promise<void>,
): Promise<boolean> {
  const { leadership, scheduler, state } = context;
  const round: TimerUnit[] = [];

  for (const { queue, from, waited } of timerRanges(state)) {
    for await (const units of timersIn({ scheduler, unitsPerRead: UNITS_PER_READ }, queue, from, waited)) {
      if (!leadership.ready) return false;
      round.push(...units);
      if (round.length >= UNITS_PER_READ) await count(round.splice(0));
    }
    // Retention has deleted units during the walk.
    if (queue.minOffset > from) return false;
  }

  await count(round);
  return true;
}

/** The timers that wait now. Later deliveries and relocations do not change the result. */
function timerRanges({ endPosition, relocated, timers: { levels, wheel } }: BrokerStateMachine): TimerRange[] {
  const ranges: TimerRange[] = [];
  for (let level = 1; level <= levels.count; level++) {
    if (levels.pending(level) === 0) continue;
    const waited = (_timeMs: number, position: number): boolean => position < endPosition;
    ranges.push({ queue: levels.known(level) as QueueState, from: levels.delivered(level), waited });
  }

  const { cursor } = wheel;
  for (const bucket of wheel.buckets()) {
    if (wheel.pendingIn(bucket) === 0) continue;
    const queue = wheel.known(bucket) as QueueState;
    const relocatedPosition = wheel.relocatedPositionOf(bucket);
    const waited = (dueMs: number, position: number): boolean =>
      position > relocatedPosition &&
      position < endPosition &&
      isAfter(dueMs, position, cursor) &&
      !relocated.isMoved(position);
    ranges.push({ queue, from: queue.minOffset, waited });
  }
  return ranges;
}
