import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { command, field, flag, number, text } from '../../../state/command.ts';

/**
 * [offset in the queue, delay level, delay ms]. Level −1 makes a dead letter; a delay above 0 counts in place of the
 * level.
 */
export type SentBack = readonly [offset: number, delayLevel: number, delayMs: number];

const sendBackFields = {
  group: text,
  member: text,
  topicId: number,
  queueId: number,
  epoch: number,
  messages: field<readonly SentBack[]>(),
};

export const RETRY_COMMANDS = {
  /** Creates the group's %RETRY% topic; if `dead`, its %DLQ% topic. */
  retryTopicMake: command(40, LevelOf.retries, {
    group: text,
    dead: flag,
  }),
  /** A delivery entry: reference i says where message i is delivered next. */
  sendBack: command(41, LevelOf.retries, sendBackFields, { work: 'new' }),
  /** The same, with the reason of the failed attempts, for entries that make some of the messages dead letters. */
  sendBackFor: command(
    160,
    LevelOf.deadLetterReasons,
    {
      ...sendBackFields,
      reason: text,
    },
    { work: 'new' },
  ),
  /**
   * Like `sendBack`, but without dead letters, and reference i may stand for a series: its `count` offsets from that of
   * message i on. Applied completely or refused with NOT_READY, so it has no results.
   */
  sendBackSeries: command(162, LevelOf.retrySeries, sendBackFields, { work: 'new' }),
  /** Like `sendBack`, but also takes messages below the committed offset. */
  sendBackLate: command(240, LevelOf.lateSendBacks, sendBackFields, { work: 'new' }),
  /** Marks dead letters of the group that were sent to their topic again. */
  deadLetterMark: command(42, LevelOf.retries, {
    group: text,
    offsets: field<readonly number[]>(),
  }),
  /** Marks dead letters as removed, unless they were sent again. */
  deadLetterRemove: command(203, LevelOf.deadLetterRemoval, {
    group: text,
    offsets: field<readonly number[]>(),
  }),
};
