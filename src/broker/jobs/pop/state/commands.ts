import type { GroupOrder } from '../../../../protocol/operations/group-controls.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { type CommandTraits, command, field, number, text } from '../../../state/command.ts';
import type { PhaseNumber } from './checkpoints.ts';

/**
 * Names one message of one delivery, for the commands that acknowledge or change it. It expires when the message leaves
 * the checkpoint.
 */
export type PopReceipt = readonly [group: string, topicId: number, queueId: number, checkpoint: number, offset: number];
/** The receipts of the messages [offset, offset + count). `isSkipped` is written from feature level 14 on. */
export type PopRange = readonly [queueId: number, checkpoint: number, offset: number, count: number, isSkipped?: true];
/** New messages of one queue: [from, from + count), where `from` must be the group's cursor. */
export type PopTake = readonly [queueId: number, from: number, count: number];
/**
 * Waiting messages of one queue, by their distances from `from`. `after`: offsets that must be finished before them.
 */
export type PopPick = readonly [queueId: number, from: number, distances: readonly number[], after: readonly number[]];
/** Checkpoints of single jobs, by offset, and the attempts before their next delivery. */
export type PopRevival = readonly [queueId: number, attempts: number, checkpoints: readonly number[]];

/**
 * The receipt of a job, its wait, its next phase, and for a failure the index of its error in the command's `reasons`.
 */
export type PopReleased = readonly [
  queueId: number,
  checkpoint: number,
  offset: number,
  invisibleMs: number,
  phase: PhaseNumber,
  reason: number,
  // From feature level 15 on: the index of its stack, in the same list.
  stack?: number,
];

const TAKE_FIELDS = {
  group: text,
  topicId: number,
  invisibleMs: number,
  takes: field<readonly PopTake[]>(),
  picks: field<readonly PopPick[]>(),
};
const TAKE_TRAITS: CommandTraits<{ group: string; topicId: number; takes: readonly PopTake[] }> = {
  work: 'new',
  readsFrom: ({ group, topicId, takes }) => takes.map(([queueId, offset]) => ({ group, topicId, queueId, offset })),
};

const RETURN_FIELDS = {
  group: text,
  topicId: number,
  queueId: number,
  checkpoint: number,
  from: number,
  to: number,
  invisibleMs: number,
};

/**
 * A checkpoint is identified by the token of the entry that made it. Each delivery makes a checkpoint, so a receipt of
 * an earlier delivery of the same messages is not found. Only popRelease makes several checkpoints in one queue. They
 * have no receipts, and their ids are negative (releasedId()).
 */
export const POP_COMMANDS = {
  /**
   * Makes messages from the cursor on invisible. `from` is the cursor from which the leader read: if it has changed,
   * nothing is taken.
   */
  popTake: command(
    50,
    LevelOf.pops,
    {
      group: text,
      topicId: number,
      queueId: number,
      from: number,
      count: number,
      invisibleMs: number,
    },
    { work: 'new', readsFrom: ({ group, topicId, queueId, from }) => [{ group, topicId, queueId, offset: from }] },
  ),
  /**
   * Delivers messages again that were not acknowledged in time: up to `upTo`, they move to a checkpoint of this entry.
   * Messages that the leader could not read along with them stay in the old one.
   */
  popRevive: command(
    51,
    LevelOf.pops,
    {
      group: text,
      topicId: number,
      queueId: number,
      checkpoint: number,
      upTo: number,
      invisibleMs: number,
    },
    { work: 'new' },
  ),
  /**
   * Like popRevive, for messages with which a consumer has died. The leader decides on the attempts, deaths and phase
   * of the next delivery (../serving/redelivery.ts).
   */
  popRescue: command(
    59,
    LevelOf.deathCounts,
    {
      group: text,
      topicId: number,
      queueId: number,
      checkpoint: number,
      upTo: number,
      invisibleMs: number,
      attempts: number,
      deaths: number,
      phase: field<PhaseNumber>(),
    },
    { work: 'new' },
  ),
  /**
   * Like popRescue, for the messages at these ascending distances from `from`. In a fair group, the keys of a
   * checkpoint are served one by one. Messages that retention has deleted end instead.
   */
  popRescueSome: command(
    104,
    LevelOf.fairKeys,
    {
      group: text,
      topicId: number,
      queueId: number,
      checkpoint: number,
      from: number,
      distances: field<readonly number[]>(),
      invisibleMs: number,
      attempts: number,
      deaths: number,
      phase: field<PhaseNumber>(),
    },
    { work: 'new' },
  ),
  /**
   * For order by key and fairness: moves the cursor like popTake, as far as there is room, and lets the messages wait.
   * It also drops the waiting messages that retention has deleted.
   */
  popLook: command(
    65,
    LevelOf.popsByKey,
    {
      group: text,
      topicId: number,
      queueId: number,
      from: number,
      count: number,
    },
    { work: 'new' },
  ),
  /**
   * Delivers the waiting messages at these ascending distances from `from`. If one of them does not wait, nothing is
   * delivered.
   */
  popPick: command(
    66,
    LevelOf.popsByKey,
    {
      group: text,
      topicId: number,
      queueId: number,
      from: number,
      distances: field<readonly number[]>(),
      invisibleMs: number,
    },
    { work: 'new' },
  ),
  /**
   * A popTake or popPick in each of several queues. Each succeeds or fails alone. The command fails if all do, with the
   * first error.
   */
  popTakeMany: command(101, LevelOf.multiQueuePops, TAKE_FIELDS, TAKE_TRAITS),
  /**
   * A popTakeMany that also delivers retries, in queues without a take or pick. The retries of each queue get one
   * checkpoint. A job is left out unless it is due or sleeps.
   */
  popReviveMany: command(
    62,
    LevelOf.joinedRetries,
    { ...TAKE_FIELDS, revivals: field<readonly PopRevival[]>() },
    TAKE_TRAITS,
  ),
  /**
   * Finishes ranges of messages. The results are the indexes of the messages whose receipts have expired, counted
   * through all ranges.
   */
  popAckRanges: command(102, LevelOf.ackRanges, {
    group: text,
    topicId: number,
    ranges: field<readonly PopRange[]>(),
  }),
  /** Finishes single messages. The results have an error number for each receipt. */
  popAck: command(52, LevelOf.pops, {
    receipts: field<readonly PopReceipt[]>(),
  }),
  /**
   * Keeps one message invisible until `invisibleMs` after this entry, under a checkpoint of its own. Its consumer still
   * has it.
   */
  popChange: command(
    53,
    LevelOf.pops,
    {
      receipt: field<PopReceipt>(),
      invisibleMs: number,
    },
    { work: 'running' },
  ),
  /** A popChange for a message that has failed, or that its consumer begins to run in isolation. */
  popChangePhase: command(58, LevelOf.popPhases, {
    receipt: field<PopReceipt>(),
    invisibleMs: number,
    phase: field<PhaseNumber>(),
  }),
  /**
   * A popChange for a failure, with its error and the client that reported it. The state keeps only the position of
   * this entry (../../failures.ts).
   */
  popFail: command(106, LevelOf.failureReasons, {
    receipt: field<PopReceipt>(),
    invisibleMs: number,
    member: text,
    reason: text,
  }),
  /** A popFail, popReturn or popSleep for each of several jobs. The results are their error numbers. */
  popRelease: command(63, LevelOf.sharedReleases, {
    group: text,
    topicId: number,
    member: text,
    reasons: field<readonly string[]>(),
    jobs: field<readonly PopReleased[]>(),
  }),
  /** Keeps a checkpoint invisible until at least `invisibleMs` after this entry. Its receipts stay valid. */
  popRenew: command(
    57,
    LevelOf.popRenewal,
    {
      group: text,
      topicId: number,
      queueId: number,
      checkpoint: number,
      invisibleMs: number,
    },
    { work: 'running' },
  ),
  /**
   * Ends the invisible time of a checkpoint, unless a renewal has changed it from `invisibleUntilMs`. Its receipts stay
   * valid.
   */
  popExpire: command(109, LevelOf.popExpiry, {
    group: text,
    topicId: number,
    queueId: number,
    checkpoint: number,
    invisibleUntilMs: number,
  }),
  /**
   * Returns the messages of [from, to) that are not acknowledged, as if they had not been delivered: no consumer has
   * begun to handle them. They are visible `invisibleMs` after this entry, under a checkpoint of their own, for which
   * there are no receipts.
   */
  popReturn: command(55, LevelOf.popReturns, RETURN_FIELDS),
  /** A popReturn with the phase `resting`, which also stops the message's key in a fair group. */
  popBackOff: command(103, LevelOf.popBackOff, RETURN_FIELDS),
  /** A popReturn with the phase `sleeping`, for a job that waits for its parts. */
  popSleep: command(253, LevelOf.sleepingJobs, RETURN_FIELDS),
  /**
   * Joins the jobs that still sleep into one returned checkpoint, which is visible `invisibleMs` after this entry. They
   * have equal attempts and deaths, and are listed by offset.
   */
  popWake: command(255, LevelOf.sleepingJobs, {
    group: text,
    topicId: number,
    queueId: number,
    checkpoints: field<readonly number[]>(),
    invisibleMs: number,
  }),
  /**
   * Forgets what the group popped from a queue, unless some of it is still invisible. The next pop begins at the
   * group's offset at that time. An offset in the command would undo acknowledgements, or an operator's reset, that
   * were applied shortly before it.
   */
  popForget: command(56, LevelOf.popForgetting, {
    group: text,
    topicId: number,
    queueId: number,
  }),
  /**
   * Finishes a message without a delivery, unless a consumer has it. One that the cursor has not passed is skipped
   * then.
   */
  popRemove: command(163, LevelOf.jobRemoval, {
    group: text,
    topicId: number,
    queueId: number,
    offset: number,
  }),
  /** A popRemove that also removes a message that a consumer has. */
  popRevoke: command(252, LevelOf.forcedRemoval, { group: text, topicId: number, queueId: number, offset: number }),
  /**
   * Makes a waiting job urgent (../../urgent-jobs.ts). NOT_READY: the cursor has moved only a part of the way to
   * the job, and the command must be repeated.
   */
  popHasten: command(
    64,
    LevelOf.urgentJobs,
    { group: text, topicId: number, queueId: number, offset: number },
    { work: 'new' },
  ),
  /** Ends a checkpoint that has had all its attempts. The references place its messages in the group's dead letters. */
  popBury: command(54, LevelOf.pops, {
    group: text,
    topicId: number,
    queueId: number,
    checkpoint: number,
  }),
  /** A popBury below feature level 11, with the reason of the last attempt and the client that reported it. */
  popBuryFor: command(161, LevelOf.deadLetterReasons, {
    group: text,
    topicId: number,
    queueId: number,
    checkpoint: number,
    member: text,
    reason: text,
  }),
  /**
   * Ends a message that its consumer has given up. The reference places it in the group's dead letters, unless
   * retention has deleted it.
   */
  popGiveUp: command(105, LevelOf.reasonsInReferences, {
    receipt: field<PopReceipt>(),
  }),
};

export const ORDER_COMMANDS = {
  /** Sets the order in which all pops of the group get the topic's messages. '' removes it. */
  orderKeep: command(175, LevelOf.keptOrders, { group: text, topicId: number, order: field<GroupOrder | ''>() }),
};
