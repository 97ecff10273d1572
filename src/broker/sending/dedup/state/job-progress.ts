import type { Topics } from '../../../admin/topics/state/topics.ts';
import { type EndTables, QueueEnds } from '../../../jobs/state/queue-ends.ts';
import type { JobKeyRow } from './job-key-rows.ts';

/**
 * - `pending`: another attempt is going to begin. The job is delayed, waits, or waits for its retry.
 * - `started`: a worker has it, or has died with it.
 * - `ended`: it is finished, removed, expired, deleted or a dead letter.
 */
export type Progress = 'pending' | 'started' | 'ended';

export interface ProgressSources extends EndTables {
  readonly topics: Topics;
}

/**
 * Tells how far the job that has taken a job key has come, and so whether the key is still taken. A job also counts as
 * ended once its key has reached its time limit, `untilMs`. The function reads replicated state only, so apply may call
 * it.
 */
export function progressOf(tables: ProgressSources, group: string, job: JobKeyRow, logTimeMs: number): Progress {
  const { topicId, queueId, place: offset } = job;
  const queue = tables.topics.queue(topicId, queueId);
  if (queue === undefined || job.untilMs <= logTimeMs) return 'ended';
  const unlessExpired = job.expiresAtMs <= logTimeMs ? 'ended' : 'pending';
  // Only a delayed job has a message index. It has no offset yet, so no worker can have it.
  if (job.messageIndex !== null) return unlessExpired;

  const ends = new QueueEnds(tables, group, queue);
  if (ends.popped?.checkpointWith(offset)?.isHeld === true) return 'started';
  if (offset < queue.minOffset || queue.gaps.has(offset)) return 'ended';

  // A message that a stream has sent back goes on as a retry.
  const end = ends.endOf(offset);
  return end === null || end === 'sentBack' ? unlessExpired : 'ended';
}

/** Whether a job was removed after it had entered its queue. */
export function isRemoved(tables: ProgressSources, group: string, job: JobKeyRow): boolean {
  const queue = job.messageIndex === null ? tables.topics.queue(job.topicId, job.queueId) : undefined;
  return queue !== undefined && new QueueEnds(tables, group, queue).removed?.has(job.place) === true;
}
