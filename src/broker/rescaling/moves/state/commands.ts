import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { command, field, flag, number, text } from '../../../state/command.ts';

/** The timer of a job, as in a cancellation, and the job as a batch of its own. */
export type LeavingJob = readonly [level: number, dueMs: number, timerPosition: number, batch: Uint8Array];

export const MOVE_COMMANDS = {
  /**
   * Ends the timers of these jobs, as far as they still wait, and keeps the jobs as the topic's parcel. The entry has a
   * reference for each job. From feature level 14 on, a job is left out if an earlier one of its ordering key is. The
   * parcel's number is higher than `above`, the last one that the receiver `to` has seen.
   */
  parcelPack: command(
    241,
    LevelOf.queueMoves,
    { topicId: number, to: text, above: number, jobs: field<readonly LeavingJob[]>() },
    { work: 'new' },
  ),
  /** The receiver awaits the jobs with these ids, unless it has seen this parcel or a later one from that sender. */
  parcelAnnounce: command(242, LevelOf.queueMoves, {
    topicId: number,
    from: text,
    number,
    ids: field<readonly string[]>(),
  }),
  /** The receiver has stored the parcel, so the sender forgets it and frees the keys of its jobs. */
  parcelConfirm: command(243, LevelOf.queueMoves, { topicId: number, number }),
  /** These broker groups may have keys and unfinished jobs of the topic. */
  formerHomesAdd: command(244, LevelOf.queueMoves, {
    topicId: number,
    brokerNames: field<readonly string[]>(),
    isLenient: flag,
  }),
  /** This former home is not asked any more. It has no effect if the broker group was added again after `sinceMs`. */
  formerHomeDrop: command(245, LevelOf.queueMoves, { topicId: number, brokerName: text, sinceMs: number }),
  /** Until the next such command, these messages are duplicates of messages in another broker group. */
  duplicatesSet: command(246, LevelOf.queueMoves, {
    holders: field<readonly (readonly [msgId: string, holder: string])[]>(),
  }),
};

export const KEY_MOVE_COMMANDS = {
  /** If the record after this version moves the topic's keys, it starts a hold. */
  keyMoveArm: command(248, LevelOf.keyMoves, { topicId: number, version: number }),
  /** Starts a hold, or renews it: a parcel has brought a message whose key has moved on. */
  keyMoveHold: command(249, LevelOf.keyMoves, { topicId: number }),
  /**
   * Ends the hold, unless it was renewed after the entry `index`, a timer of the topic was postponed after the entry
   * `asOf`, or the topic has a parcel.
   */
  keyMoveSettle: command(234, LevelOf.keyMoves, { topicId: number, index: number, asOf: number }),
};
