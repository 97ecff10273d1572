import { queueKey, type Topics } from '../../../admin/topics/state/topics.ts';
import type { PopTable } from '../../../jobs/pop/state/pop-table.ts';
import type { Groups } from '../../../streams/groups/state/groups.ts';
import type { JobKeyRow } from './job-key-rows.ts';

/**
 * - `pending`: another attempt is going to begin. The job is delayed, waits, or waits for its retry.
 * - `started`: a worker has it, or has died with it.
 * - `ended`: it is finished, removed, expired, deleted or a dead letter.
 */
export type Progress = 'pending' | 'started' | 'ended';

export interface ProgressSources {
  readonly topics: Topics;
  readonly groups: Groups;
  readonly pop: PopTable;
}

/**
 * Compares the place of a job with the cursor and the checkpoints of its group. It reads replicated state only, so
 * apply may call it.
 */
export function progressOf(
  { topics, groups, pop }: ProgressSources,
  group: string,
  job: JobKeyRow,
  logTimeMs: number,
): Progress {
  const { topicId, queueId, place: offset } = job;
  const queue = topics.queue(topicId, queueId);
  if (queue === undefined || job.untilMs <= logTimeMs) return 'ended';
  const unlessExpired = job.expiresAtMs <= logTimeMs ? 'ended' : 'pending';
  if (job.messageIndex !== null) return unlessExpired;
  const popped = pop.queue(group, topicId, queueId);
  const reached =
    popped?.isPopping() === true ? popped.cursor : (groups.named(group)?.offsets.get(queueKey(topicId, queueId)) ?? 0);
  const checkpoint = offset < reached ? popped?.checkpointWith(offset) : undefined;
  if (checkpoint?.isHeld === true) return 'started';
  if (offset < queue.minOffset || queue.gaps.has(offset)) return 'ended';
  if (offset >= reached) return isRemoved({ pop }, group, job) ? 'ended' : unlessExpired;
  return checkpoint !== undefined || popped?.waiting.has(offset) === true ? unlessExpired : 'ended';
}

/** Whether a job was removed after it had entered its queue. */
export function isRemoved({ pop }: Pick<ProgressSources, 'pop'>, group: string, job: JobKeyRow): boolean {
  const { topicId, queueId, messageIndex, place } = job;
  return messageIndex === null && pop.removed.of({ group, topicId, queueId })?.has(place) === true;
}
