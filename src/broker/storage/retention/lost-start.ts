/**
 * Handles a *lost start*: the state refers to oldest segments that no replica has any more. `service.ts` checks for one
 * before each pass of retention.
 *
 * A follower on a full disk deletes what the leader has trimmed, before it has received that trim and the copies before
 * it. If `raft recover` makes it the leader, those entries are lost, and readers would wait for the deleted segments
 * for ever. So its first trim gives the segments up: apply counts the dropped backlogs as for any forced trim, and ends
 * the timers and transactions there.
 *
 * A replica also lacks its oldest segments if their files were lost, and no peer answered at its start. So a leader
 * gives nothing up before all other voters have reported that they lack them, too. Until then it makes no trim at all,
 * since it cannot see what needs copies.
 */

import { atOnce, NO_LIMIT } from '../../../base/task.ts';
import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import { BLOCK_BYTES } from '../../../log/layout.ts';
import type { BrokerContext } from '../../context.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';

const UNITS_PER_READ = 4_096;

/**
 * The trim point to which the log must be trimmed so that the state refers to no missing file; null: no trim is needed.
 */
export function lostStartOf({ replica, state }: BrokerContext): number | null {
  const filesBegin = replica.startPosition() - BLOCK_BYTES;
  if (filesBegin <= state.startPosition()) return null;
  return state.segments.starts.find(({ position }) => position >= filesBegin)?.position ?? null;
}

/**
 * Counts the timers of the wheel that were lost with the log before `position`, for the command `trimLost`.
 * @returns pairs [bucket, its pending units before `position`]. The counts stay right until apply, because no such unit
 * can be delivered or moved
 */
export async function lostTimers(context: BrokerContext, position: number): Promise<number[]> {
  const pairs: number[] = [];
  for (const bucket of context.state.timers.wheel.buckets()) {
    const lost = await lostIn(context, bucket, position);
    if (lost > 0) pairs.push(bucket, lost);
  }
  return pairs;
}

/** The index may lack the lost units. So this counts the surviving ones, and subtracts them from the bucket's total. */
async function lostIn({ scheduler, state }: BrokerContext, bucket: number, position: number): Promise<number> {
  const { timers } = state;
  const queue = timers.wheel.known(bucket);
  const read = new UnitBatch(UNITS_PER_READ);
  const duesMs: number[] = [];
  const positions: number[] = [];
  for (let offset = queue?.minOffset ?? 0; queue !== undefined && offset < queue.nextOffset;) {
    await scheduler.pause('background');
    const length = await queue.index.readUnits(offset, UNITS_PER_READ, read);
    if (length === 0) break;
    duesMs.push(...read.logTimeMs.subarray(0, length));
    positions.push(...read.position.subarray(0, length));
    offset = (read.baseOffset[length - 1] as number) + (read.count[length - 1] as number);
  }
  // Nothing is awaited between this filter and the count below, because timers are delivered and added all the time.
  const left = positions.filter((each, i) => each >= position && timers.isWaiting(duesMs[i] as number, each));
  return timers.wheel.pendingIn(bucket) - left.length;
}

/**
 * The losses that the broker's log reports to the operator. A timer of the wheel can stand for a whole batch, and
 * counts as one.
 * @param timers result of lostTimers()
 */
export function lostCounts(
  state: BrokerStateMachine,
  position: number,
  timers: readonly number[],
): { delayed: number; transactions: number } {
  const { levels } = state.timers;
  const begins = atOnce(state.segments.offsetsAt(position, NO_LIMIT));
  let delayed = timers.reduce((sum, each, at) => sum + (at % 2) * each, 0);
  for (let level = 1; level <= levels.count; level++) {
    const queue = levels.known(level);
    if (queue !== undefined)
      delayed += Math.max(0, (begins.get(queue.topic.id)?.[queue.queueId] ?? 0) - levels.delivered(level));
  }
  return {
    delayed,
    transactions: [...state.transactions.halfMessages.all()].filter((half) => half.position < position).length,
  };
}
