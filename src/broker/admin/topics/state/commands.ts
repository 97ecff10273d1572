import { command, field, flag, number, text } from '../../../state/command.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';

/** A topic's placement: for each of its broker groups, the number of queues there and their permission. */
type Placement = readonly (readonly [brokerName: string, queues: number, perm: number])[];

/** A topic's record in a list. */
export type PackedRecord = readonly [
  name: string,
  incarnation: number,
  version: number,
  places: Placement,
  perm: number,
  messageType: 'normal' | 'fifo',
  replication: number,
  deleted: boolean,
  priorities?: number,
];

/** The whole cluster-wide record of a topic. */
const recordFields = {
  name: text,
  incarnation: number,
  version: number,
  /**
   * Sorted; perm −1 means that of the topic. Includes the queues of other broker groups, since every leader assigns
   * over all of them.
   */
  places: field<Placement>(),
  perm: number,
  messageType: field<'normal' | 'fifo'>(),
  replication: number,
  deleted: flag,
};

/**
 * `topicCreate`, `topicUpdate` and `topicDelete` concern one broker group only. No leader proposes them any more, but
 * old logs have them. All other commands work with cluster-wide records.
 */
export const TOPIC_COMMANDS = {
  topicCreate: command(1, LevelOf.base, {
    name: text,
    queues: number,
    perm: number,
    messageType: field<'normal' | 'fifo'>(),
    replication: number,
  }),
  /** −1 leaves a field as it is. */
  topicUpdate: command(2, LevelOf.base, {
    name: text,
    queues: number,
    perm: number,
    replication: number,
  }),
  topicDelete: command(3, LevelOf.base, {
    name: text,
  }),
  topicPut: command(14, LevelOf.topicRecords, recordFields),
  /**
   * Changes a record that the sender has read from this broker group: refused if the topic was deleted or changed
   * meanwhile. topicPut, which only passes a record on, is never refused for that.
   */
  topicChange: command(17, LevelOf.topicChanges, recordFields),
  /** topicPut, or with `isKnown` topicChange, for a topic with priorities. */
  priorityTopicPut: command(220, LevelOf.priorities, { ...recordFields, priorities: number, isKnown: flag }),
  /**
   * Like topicChange, but the topic here has the incarnation `replaces`, and takes the incarnation of the record. So
   * two topics of one name in different broker groups become one, and both keep their messages.
   */
  topicMerge: command(221, LevelOf.topicMerges, { ...recordFields, replaces: number }),
  /**
   * Removes the record of a deleted topic: all broker groups of its placement have applied the tombstone of that
   * incarnation and version.
   */
  topicForget: command(15, LevelOf.topicRecords, {
    name: text,
    incarnation: number,
    version: number,
  }),
};

export const FOREIGN_TOPIC_COMMANDS = {
  /** Stores `records`, and then removes those with the names in `ended`. */
  foreignTopics: command(222, LevelOf.foreignTopics, {
    records: field<readonly PackedRecord[]>(),
    ended: field<readonly string[]>(),
  }),
};
