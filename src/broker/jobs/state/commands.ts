import type { QueueBegin } from '../../../protocol/operations/jobs.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, field, number, text } from '../../state/command.ts';

export type Beginning = readonly [topicId: number, queueId: number, offset: number];

export const WORKER_COMMANDS = {
  /** Makes a group one of workers, and gives it an offset in each queue of the topic in which it has none. */
  workersRegister: command(172, LevelOf.workerGroups, { group: text, topicId: number, begin: field<QueueBegin>() }),
  /** Makes an existing group one of workers: it has popped, but has not got a message yet. */
  workersSeen: command(173, LevelOf.workerGroups, { group: text }),
};

export const BEGINNING_COMMANDS = {
  /**
   * Follows the commit of a group's start offsets. It counts for the queues in which the group has exactly that offset.
   */
  groupBegan: command(174, LevelOf.groupBeginnings, { group: text, beginnings: field<readonly Beginning[]>() }),
};

export type OffsetRun = readonly [from: number, count: number];

export const REMOVAL_COMMANDS = {
  /**
   * A `popRemove` for each offset. It passes over the jobs that run or have ended. Its result is the number of jobs
   * that it has removed.
   */
  popRemoveRuns: command(165, LevelOf.bulkRemoval, {
    group: text,
    topicId: number,
    queueId: number,
    runs: field<readonly OffsetRun[]>(),
  }),
};

/** A place of a job in its topic, or among the dead letters of its group. */
export type JobCopy = readonly [topicId: number, queueId: number, offset: number];

export const COPY_COMMANDS = {
  /** Removes the originals of dead letters, and letters that were retried. It passes over any other place. */
  jobCopiesRemove: command(167, LevelOf.skippedJobs, { group: text, copies: field<readonly JobCopy[]>() }),
};
