import type { BacklogPolicy, DropCause } from '../../../../protocol/operations/backlogs.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { type CommandsIn, command, field, flag, number, text } from '../../../state/command.ts';

/** Why the log is trimmed. */
export interface TrimReason {
  readonly cause: DropCause;
  /** The cause is a limit that an operator has set, so it also deletes a kept backlog. */
  readonly isForced: boolean;
}
const reasonFields = { cause: field<DropCause>(), isForced: flag };
/**
 * The reason of the old trim commands that name none. A leader proposes them only below feature level 9, so no backlog
 * is kept when they are applied.
 */
export const UNCHECKED: TrimReason = { cause: 'age', isForced: true };
/** For segments that a follower has deleted because its disk was full. */
export const LOST: TrimReason = { cause: 'disk', isForced: true };

/**
 * `log-trims.ts` applies these. Only earlier releases propose `cut` and `cutCarried`, which their logs still contain.
 */
export const TRIM_COMMANDS = {
  /** Removes the log before `position`, the base of a segment. */
  cut: command(11, LevelOf.base, {
    position: number,
  }),
  /**
   * Removes the log before `position`, after the leader has copied to the log's head everything there that entries up
   * to index `asOf` refer to. Queues lose their messages before `expired`, though the bytes may stay. `expired` is
   * `position`, or the base of a later segment.
   */
  cutCarried: command(70, LevelOf.relocation, {
    position: number,
    expired: number,
    asOf: number,
  }),
  /** Like `cutCarried`. Unless it is forced, it is refused with FENCED if it would delete a kept backlog. */
  trim: command(131, LevelOf.keptBacklogs, { position: number, expired: number, asOf: number, ...reasonFields }),
  /** A `trim` that gives up extended retentions. `wanted`: pairs [queue key, the first offset that was to stay]. */
  trimAbandoning: command(149, LevelOf.retentionDrops, {
    position: number,
    expired: number,
    asOf: number,
    ...reasonFields,
    wanted: field<readonly number[]>(),
  }),
  /**
   * The log before `position` is gone, and nothing was copied (`../lost-start.ts`). A forced trim that also gives up
   * the delayed messages and transactions there. `timers`: pairs [bucket of the wheel, its lost units].
   */
  trimLost: command(142, LevelOf.lostStart, { position: number, timers: field<readonly number[]>() }),
};

export const isTrim = (one: { readonly type: string }): one is CommandsIn<typeof TRIM_COMMANDS> =>
  one.type in TRIM_COMMANDS;

export const RELOCATE_COMMANDS = {
  /**
   * Batches that references in queues point at were copied to the log's head. [position where it was stored first,
   * position of its copy, log time at which it was stored, …]
   */
  carry: command(71, LevelOf.relocation, {
    batches: field<readonly number[]>(),
  }),
};

/**
 * `wantedFrom`: the first offset that an extended retention was to keep. What the entry deletes from there on counts as
 * dropped.
 */
const wantedFields = { wantedFrom: number };
const retainFields = { topicId: number, queueId: number, from: number, logTimesMs: field<readonly number[]>() };

export const RETAIN_COMMANDS = {
  /**
   * Retains messages of a queue over a trim. The references point at their copies at the log's head, and are in the
   * order of the queue, from offset `from` on. `logTimesMs`: when each was stored first.
   */
  keep: command(77, LevelOf.extendedRetention, retainFields),
  /**
   * Like `keep`, but also for topics without an extended retention, and with the reason of the trim. If the new copies
   * do not continue the queue's earlier ones, it deletes the earlier ones as that trim would.
   */
  retain: command(132, LevelOf.keptBacklogs, { ...retainFields, ...reasonFields }),
  /**
   * Like `retain`, where gaps lie between the batches, or an extended retention ends early. `offsets`: where each batch
   * begins.
   */
  retainSome: command(144, LevelOf.gaps, {
    ...retainFields,
    ...reasonFields,
    offsets: field<readonly number[]>(),
    ...wantedFields,
  }),
  /** Deletes the dead letters of a group. The result is their number. */
  deadLettersPurge: command(137, LevelOf.keptBacklogs, { group: text }),
};

export const GAP_COMMANDS = {
  /**
   * Deletes the messages before `to` that every group has finished (`../gaps/state/gap-table.ts`). Results: the queue's
   * gaps and messages.
   */
  thin: command(143, LevelOf.gaps, {
    topicId: number,
    queueId: number,
    to: number,
    ...wantedFields,
    cause: reasonFields.cause,
  }),
};

/** Whether a command can delete messages ahead of its trim: it makes gaps, or copies that replace earlier ones. */
export const preparesTrim = ({ type }: { readonly type: string }): boolean =>
  type in GAP_COMMANDS || (type in RETAIN_COMMANDS && type !== 'deadLettersPurge');

export const POLICY_COMMANDS = {
  backlogPolicySet: command(133, LevelOf.keptBacklogs, { topic: text, policy: field<BacklogPolicy | 'default'>() }),
};

export const EXPIRY_COMMANDS = {
  /**
   * The messages [from, to) of a queue have expired. Moves a stopped group whose backlog begins among them to `to`. The
   * result is the number of its unfinished messages there.
   */
  backlogExpire: command(140, LevelOf.backlogExpiry, {
    group: text,
    topicId: number,
    queueId: number,
    from: number,
    to: number,
  }),
};

export const DROP_COMMANDS = {
  /** Consumers of the group were notified of this many dropped messages in all. */
  dropsReported: command(134, LevelOf.keptBacklogs, { group: text, topic: text, messages: number }),
  /** Removes the records of a group's drops, once an operator has seen them. */
  dropsClear: command(135, LevelOf.keptBacklogs, { group: text }),
};

export const RETENTION_COMMANDS = {
  /** Replaces an extended retention of the same name. */
  retentionSet: command(75, LevelOf.extendedRetention, {
    name: text,
    retentionMs: number,
    maxBytes: number,
  }),
  /** Safe to repeat. */
  retentionRemove: command(76, LevelOf.extendedRetention, {
    name: text,
  }),
};
