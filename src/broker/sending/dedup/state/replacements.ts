/**
 * # Jobs that replace others
 *
 * A program can add a job that takes the key of an unfinished job, and removes that job. The new job is an ordinary job
 * with a key. Only the command `jobsReplace`, which the leader logs just before its batch, makes it replace. So no
 * later copy of the job replaces a newer one: neither the retry of its dead letter, nor its move to another broker
 * group.
 *
 * The batch's own entry removes the old job and stores the new one. If the removal could not be recorded, it does
 * neither.
 *
 * A running job cannot be stopped, but its next attempt could undo the work of the newer job. So the pop table removes
 * it when its present attempt ends. The sender must ask for that (`endsRunning`), because only the sender knows whether
 * it is the running job's own handler, which adds a successor and needs its retries.
 */

import { findMessageProperty } from '../../../../protocol/batch-keys.ts';
import { ERRORS, type ErrorCode } from '../../../../protocol/errors.ts';
import { Property } from '../../../../protocol/properties.ts';
import { batchChecksum, batchCount } from '../../../../protocol/record-batch.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { ApplyListener } from '../../../ports.ts';
import type { CommandOf } from '../../../state/commands.ts';
import { isClaimed } from '../../../streams/groups/state/groups.ts';
import type { Cancellations } from '../../delay/state/cancellations.ts';
import type { JobKeyRow } from './job-key-rows.ts';
import type { ProgressSources } from './job-progress.ts';

export interface ReplacementSources extends ProgressSources {
  readonly listener: ApplyListener | null;
  readonly featureLevel: number;
  readonly timers: {
    readonly cancelled: Cancellations;
    cancelWaiting(position: number, messageIndex: number, topicId: number): void;
  };
}

/** The fields of a `jobsReplace` command (commands.ts). */
export type Announcement = readonly [checksum: number, mayRemoveQueued: number];

/** Whether message `i` of a replacing batch leaves a running job no further attempt. */
export const endsRunning = ({ featureLevel }: ReplacementSources, batch: Uint8Array, i: number): boolean =>
  featureLevel >= LevelOf.lastAttempts && findMessageProperty(batch, i, Property.endsRunning) !== null;

/** The part of job-keys.ts that recognises a replacing batch at apply, and removes the jobs that it replaces. */
export class Replacements {
  /**
   * The last `jobsReplace`, until the next guarded batch. It is part of the state: a snapshot may come between the two.
   */
  announced: Announcement | null = null;
  readonly #state: ReplacementSources;
  /** The announcement for the batch that is being applied. */
  #current: Announcement | null = null;
  /** Whether the table of removed jobs has room for one removal for each message of that batch. */
  #hasRoomForQueued = false;

  constructor(state: ReplacementSources) {
    this.#state = state;
  }

  announce({ checksum, mayRemoveQueued }: CommandOf<'jobsReplace'>): void {
    this.announced = [checksum, mayRemoveQueued];
  }

  /** Called before each guarded batch is applied. */
  begin({ body, topicId }: AppliedEntry): void {
    this.#current = this.announced;
    this.announced = null;
    if (this.isReplacing(body)) this.#hasRoomForQueued = this.#state.pop.removed.makeRoom(topicId, batchCount(body, 0));
  }

  /**
   * Whether the announcement is for this batch. If a leader fails between the command and its batch, another batch
   * follows the command, and must replace nothing.
   */
  isReplacing(batch: Uint8Array): boolean {
    return this.#current?.[0] === batchChecksum(batch, 0);
  }

  /** @returns why message `i` cannot replace an unfinished job; null if it can */
  refusalOf(i: number, group: string, { topicId, place, messageIndex }: JobKeyRow): ErrorCode | null {
    const { groups, timers } = this.#state;
    if (messageIndex === null) {
      if (!this.#mayRemoveQueued(i)) return null;
      if (isClaimed(groups.named(group))) return 'GROUP_MODE_CONFLICT';
      return this.#hasRoomForQueued ? null : 'TOO_MANY';
    }

    // A job that has its key but no timer is in a parcel, and would arrive beside the new one.
    if (timers.cancelled.has(place, messageIndex)) return 'QUEUES_CLOSED';
    return timers.cancelled.hasRoomFor(topicId) ? null : 'TOO_MANY';
  }

  /** Removes an unfinished job for message `i`; a running one at most after its attempt. refusalOf() has allowed it. */
  remove(i: number, group: string, { topicId, queueId, place, messageIndex }: JobKeyRow, entry: AppliedEntry): void {
    const { pop, timers } = this.#state;
    if (messageIndex !== null) {
      timers.cancelWaiting(place, messageIndex, topicId);
    } else if (this.#mayRemoveQueued(i)) {
      const { error } = pop.removeJob({ type: 'popRemove', group, topicId, queueId, offset: place }, entry);
      if (error === 0) this.#state.listener?.onJobReplaced(topicId, group);
      else if (error === ERRORS.JOB_RUNNING.number && endsRunning(this.#state, entry.body, i))
        pop.endAfterAttempt({ group, topicId, queueId }, place);
    }
  }

  #mayRemoveQueued(i: number): boolean {
    return (((this.#current?.[1] ?? 0) >>> i) & 1) === 1;
  }
}
