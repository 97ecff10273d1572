import type { QueueBegin } from '../../../protocol/operations/jobs.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, field, number, text } from '../../state/command.ts';

export type Beginning = readonly [topicId: number, queueId: number, offset: number];

export const WORKER_COMMANDS = {
  /**
   * Records that a consumer group consists of workers, and gives it an offset in each queue of the topic in which it
   * has none.
   */
  workersRegister: command(172, LevelOf.workerGroups, { group: text, topicId: number, begin: field<QueueBegin>() }),
  /** Records that an existing group consists of workers. The group has popped, but has not got a message yet. */
  workersSeen: command(173, LevelOf.workerGroups, { group: text }),
};

export const BEGINNING_COMMANDS = {
  /**
   * Records where a group has begun (`beginnings.ts`), directly after the entry with its start offsets. Apply ignores
   * each queue in which the group has another offset, such as one whose start was refused.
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
  /**
   * Part of the removal of a job that was a dead letter, and so is stored more than once
   * (`../removal/earlier-copies.ts`). It removes the messages that became dead letters, and the dead letters that were
   * retried. Apply ignores any other place in `copies`.
   */
  jobCopiesRemove: command(167, LevelOf.skippedJobs, { group: text, copies: field<readonly JobCopy[]>() }),
};
