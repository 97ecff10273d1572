import type { Budget, Task } from '../../../base/task.ts';
import type { DiskSpace } from '../../../io/disk.ts';
import { isResultsTopic } from '../../../protocol/names.ts';
import { queueIdOf, topicIdOf } from '../../admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { NeededOffsets } from './needed-offsets.ts';
import { offsetsOf } from './state/segments.ts';

/**
 * What happens as the disks fill, in this order. All figures are percentages of one scale: the used part of a volume
 * without its reserve, with the space that is promised to copies counted as used (`disk-rules.ts`). So no later stage
 * can begin before an earlier one. At 100 % the reserve begins, and sends are refused in any case. 75, 85 and 90 are
 * RocketMQ's.
 */
export const DISK_THRESHOLDS = {
  /** Above this, a backlog that pins the log is reported. */
  reporting: 70,
  /** Above this, the oldest segments are removed if every consumer group has consumed their messages. */
  cleaning: 75,
  /** Above this, the oldest segments are removed, however young. Kept backlogs are copied. */
  forced: 85,
  /** From here on, results of jobs are not preserved: they must not take the space that is left for sends. */
  packing: 87,
  /**
   * From here on, sends are refused if retention lacks the space for its copies, and a refusal that has begun goes on
   * (`mustRefuseSends()`). Followers must begin to compress their segments before this, or they would stay full beside
   * a leader that has room: see NEAR_RESERVE_SHARE in `log/segments/segment-space.ts`.
   */
  refusing: 90,
} as const;

/**
 * As the reserve fills, commands are refused by their kind of work (`CommandTraits.work` in `../../state/command.ts`).
 * Each figure is the share of the reserve that such work must leave free.
 */
export const RESERVE_LEFT = {
  /**
   * Commands that begin work which writes more entries (`new`), and deliveries of delayed messages (`due`) unless a
   * trim waits for them.
   */
  newWork: 1 / 2,
  /**
   * Commands that consumers write as long as they run (`running`), and the copies of a step of retention. The rest is
   * for operators' commands, trims and their snapshots.
   */
  runningWork: 1 / 8,
} as const;

export const usedPercent = ({ freeBytes, totalBytes }: DiskSpace): number =>
  (1 - freeBytes / Math.max(1, totalBytes)) * 100;

/** A volume without the log's reserve. Its free space is negative while the reserve is in use. */
export const usablePart = ({ freeBytes, totalBytes }: DiskSpace, reserveBytes: number): DiskSpace => ({
  freeBytes: freeBytes - reserveBytes,
  totalBytes: Math.max(1, totalBytes - reserveBytes),
});

/**
 * Finds how far crowded disks may trim the log without deleting an unconsumed message (the stage `cleaning`).
 * @returns the last start of a segment, up to `wanted`, before which every consumer group has consumed everything; null
 * if there is none
 */
export function* consumedUpTo(state: BrokerStateMachine, wanted: number, budget: Budget): Task<number | null> {
  const needed = yield* NeededOffsets.of(state, budget);
  let consumed: number | null = null;
  for (const start of state.segments.starts) {
    // Only the queues that grew in this segment: the others were checked with the segments before it.
    if (start.position > wanted || !(yield* isConsumed(state, offsetsOf(start), needed, budget))) break;
    consumed = start.position;
  }
  return consumed;
}

/**
 * Whether all groups have consumed these queues up to `ends`. The queues in which delayed messages wait, and those of
 * results, have no consumers. They count as consumed, because the trim copies what is still needed of them.
 * @param ends pairs [queue key, offset]
 */
function* isConsumed(
  state: BrokerStateMachine,
  ends: readonly number[],
  needed: NeededOffsets,
  budget: Budget,
): Task<boolean> {
  for (let i = 0; i < ends.length; i += 2) {
    const key = ends[i] as number;
    const end = ends[i + 1] as number;
    const queue = state.topics.queue(topicIdOf(key), queueIdOf(key));
    const isBehind = queue !== undefined && queue.logMinOffset < end && needed.in(key) < end;
    if (isBehind && !state.timers.waitIn(queue.topic) && !isResultsTopic(queue.topic.name)) return false;
    if (budget.shouldYield(1)) yield;
  }
  return true;
}
