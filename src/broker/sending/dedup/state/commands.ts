import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { command, field, number } from '../../../state/command.ts';

/** A key, as the four words of its digest, and the message that has taken it. */
export type TakenKey = readonly [topicId: number, digest: readonly number[], msgId: string];

export const DEDUP_COMMANDS = {
  /** Frees keys before their windows end. A key that another message has taken since the proposal stays. */
  dedupRelease: command(164, LevelOf.dedupUntilFinishedBy, { keys: field<readonly TakenKey[]>() }),
  /** Takes over keys from another broker group, except those that are taken here. */
  dedupAdopt: command(247, LevelOf.queueMoves, {
    topicId: number,
    keys: field<readonly (readonly [digest: readonly number[], msgId: string, untilMs: number])[]>(),
  }),
};

export const JOB_KEY_COMMANDS = {
  /** Removes some keys of ended jobs. The result is their number. */
  jobKeysSweep: command(204, LevelOf.jobKeys, {}),
  /**
   * If the next guarded batch has this checksum, its jobs replace those that have their keys. `mayRemoveQueued` has a
   * bit for each message; without it, only a delayed job is removed. Only leaders of 0.8.0 leave a bit out, for a sender
   * without Sub on the group.
   */
  jobsReplace: command(166, LevelOf.replacedJobs, { checksum: number, mayRemoveQueued: number }),
};
