import { LedgerError } from '../../../protocol/errors.ts';
import { halfDelayOf } from '../../../protocol/half-delay.ts';
import { BatchFlag, batchDelay, batchFlags } from '../../../protocol/record-batch.ts';
import type { BrokerContext } from '../../context.ts';

/*
 * Timers run on log time, which never goes back. After the replicas' clocks were set back, log time is ahead of them,
 * perhaps by hours. That is harmless for a delay, but a message for a time of day would be early. Only the leader knows
 * the clocks, so it decides:
 *
 * - A batch whose time only log time has reached is stored behind a `timerHold`, and gets a timer instead of its place
 *   in the queue.
 * - A due timer of such a batch is postponed to the log time at which the clocks are expected to reach its time, and is
 *   checked again then.
 *
 * After the clocks were set forward, or the machines have slept, log time follows only some seconds later, in one step.
 * Requests whose times count from now are refused until then, and clients repeat them. Those that postpone a job wait
 * at the leader instead (../../jobs/pop/settling/step-wait.ts).
 */

/**
 * While log time is ahead of the clocks by no more than this, all timers of the wheel simply wait that much longer.
 * That saves reading their batches to see which are for a time of day.
 */
export const MAX_SHARED_WAIT_MS = 100;
/** While log time waits for the clocks, it runs slower, but at least at this rate (src/replica/log-clock.ts). */
const LOG_TIME_RATE = 0.5;
/** Added to a postponement. A timer that is due a moment before the clocks reach its time would cost another entry. */
const MARGIN_MS = 5;
/** Bounds of the time until the next check. Each check appends a reference to the log. */
const FIRST_CHECK_MS = 1_000;
const LONGEST_CHECK_MS = 600_000;

/** Whole ms by which log time is ahead of the clocks; 0 if it is not. */
export const logTimeAheadMs = ({ replica }: BrokerContext): number => Math.max(0, Math.floor(replica.clocks.aheadMs()));

/**
 * The refusal for a request whose delay, window or interval would begin now, and be cut short by a jump of log time.
 * @returns null if no such jump is expected
 */
export function pendingStepError({ replica, state }: BrokerContext): LedgerError | null {
  if (!replica.clocks.isStepPending()) return null;

  const cause = `the clocks of broker group ${state.brokerName} have jumped forwards, and its log time follows within seconds`;
  return new LedgerError('NOT_READY', `${cause}; try again`);
}

/** @param batch at least its header @returns the time of day for which it was sent, ms since 1970; 0 if it has none */
export function deliverAtOf(batch: Uint8Array): number {
  return (batchFlags(batch, 0) & BatchFlag.deliverAt) === 0 ? 0 : batchDelay(batch, 0);
}

/** Like deliverAtOf(), and for half messages too. @param batch at least up to the end of its properties */
export function timeOfDayOf(batch: Uint8Array): number {
  const half = halfDelayOf(batch);
  return half?.flag === BatchFlag.deliverAt ? half.delay : deliverAtOf(batch);
}

/**
 * Whether a batch that is appended now could be due by its entry's log time, although the clocks have not reached its
 * time.
 */
export function needsForcedTimer(context: BrokerContext, batch: Uint8Array): boolean {
  const deliverAtMs = deliverAtOf(batch);
  if (deliverAtMs === 0) return false;
  const aheadMs = logTimeAheadMs(context);
  // The entry gets its log time a moment later, so times just after the current log time wait, too.
  return Math.abs(deliverAtMs - context.replica.logTimeMs()) < aheadMs;
}

/**
 * The clocks may be what is wrong, and jump forwards again. So a message is postponed by no more than it is overdue by
 * log time: then it is late by about as long as the clocks were wrong, and not by as much as they were.
 *
 * For example, the clocks are set back by an hour, and corrected after a minute. A message that is due meanwhile is
 * checked again after 1 s, 1 s, 2 s, 4 s and so on. So it is late by about a minute, and does not wait for the hour.
 * @returns how much log time a due timer must wait; 0: the clocks have reached its time
 */
export function postponementMs(deliverAtMs: number, logTimeMs: number, aheadMs: number): number {
  const overdueMs = logTimeMs - deliverAtMs;
  if (overdueMs >= aheadMs) return 0;
  const expectedMs = Math.ceil((aheadMs - overdueMs) * LOG_TIME_RATE) + MARGIN_MS;
  return Math.min(expectedMs, Math.max(FIRST_CHECK_MS, overdueMs), LONGEST_CHECK_MS);
}
