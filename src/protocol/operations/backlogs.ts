import { messageOffset } from '../offset-fields.ts';
import { bool, list, map, oneOf, optional, text, u16, u53, type Value } from '../schema.ts';
import { empty } from './connection.ts';
import { OFFSET_ACTIONS } from './offsets.ts';
import { name, operation } from './operation.ts';

/** In place of a topic: all topics without a policy of their own. */
export const ALL_TOPICS = '*';

/** In place of a consumer group, in a drop: the messages were deleted before their extended retention had ended. */
export const EXTENDED_RETENTION = '%RETENTION%';
/** The same: they were deleted before their topic had a reader. */
export const UNREAD = '%UNREAD%';
/** Whether the group of a drop is one of these. */
export const isOfTopic = (group: string): boolean => group === EXTENDED_RETENTION || group === UNREAD;

const backlogPolicy = oneOf('keep', 'drop');
/** Whether retention keeps the messages that a consumer group has not finished, or deletes them like consumed ones. */
export type BacklogPolicy = Value<typeof backlogPolicy>;

const dropCause = oneOf('age', 'size', 'disk');
/** Why retention deleted messages: `retentionHours`, `retentionBytes`, or the use of the disks. */
export type DropCause = Value<typeof dropCause>;

const droppedMessages = map({
  /** `%RETENTION%` stands for an extended retention that ended early, and `%UNREAD%` for a topic that had no reader. */
  group: name,
  topic: name,
  /** Deleted before the group had finished them. */
  messages: u53,
  /** Log time and cause of the last drop. */
  logTimeMs: u53,
  cause: dropCause,
});
export type DroppedMessages = Value<typeof droppedMessages>;

const oldBacklog = map({
  group: name,
  topic: name,
  /** Unfinished messages in the queues concerned, and the age of the oldest. */
  messages: u53,
  ageMs: u53,
  /** The disks are crowded, and it is too large to be relocated. */
  pinsDisk: bool,
  /** Set if nearly all messages after this popped one are finished. */
  oldJob: optional(map({ queueId: u16, offset: messageOffset })),
  /** Its workers cannot go on, because the disks have no room for their writes. */
  stopsWorkers: optional(bool),
  /** The backlogs of its broker group are too large to be relocated, so finished messages stay on the disks, too. */
  pinsLog: optional(bool),
});
/** A kept backlog that is older than the retention, or pins the disks. Dead letters are old after a week. */
export type OldBacklog = Value<typeof oldBacklog>;

const policyFields = {
  /** For topics without their own. Missing: no leader has written one to the log yet, so backlogs are dropped. */
  general: optional(backlogPolicy),
  policies: list(map({ topic: name, policy: backlogPolicy })),
};

/** Messages of at least this age are deleted soon, because the log is near this limit. */
export const expiring = map({ ageMs: u53, limit: dropCause });

/** A part of a diagnosis. */
export const backlogStatus = map({
  ...policyFields,
  /** Only for the limits that also delete a kept backlog. */
  expiring: optional(expiring),
  old: list(oldBacklog),
  /** Those of the last 7 days, newest first. */
  drops: list(droppedMessages),
});
export type BacklogStatus = Value<typeof backlogStatus>;

/**
 * A text for the client's log. One consumer gets it after retention has dropped messages of its group, or when a new
 * group skips some by the default rule, or asks for the first message after some were deleted. Two workers get it if
 * only one of them asks for order.
 */
export const groupWarning = map({ group: name, topic: name, text });
export type GroupWarning = Value<typeof groupWarning>;

/** Sets the backlog policy of a topic. The topic `*` stands for all that have none of their own. */
export const backlogPolicySet = operation(130, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  isCreation: true,
  isRemembered: true,
  request: map({ topic: name, policy: oneOf('keep', 'drop', 'default') }),
  response: empty,
});
export const backlogPolicyList = operation(131, {
  needs: { cluster: 'Get' },
  answeredBy: 'currentLeader',
  isList: true,
  request: empty,
  response: map({
    ...policyFields,
    /** Age at which the log is deleted; 0 = never. */
    retentionMs: u53,
  }),
});
export const dropList = operation(132, {
  needs: 'login',
  answeredBy: 'currentLeader',
  isList: true,
  request: empty,
  response: map({ drops: list(droppedMessages) }),
});
export const dropsClear = operation(133, {
  needs: { group: 'Update' },
  answeredBy: 'leader',
  isRemembered: true,
  request: map({ group: name }),
  response: empty,
});
export const groupForget = operation(134, {
  needs: { topic: OFFSET_ACTIONS, group: 'Delete' },
  answeredBy: 'leader',
  isRemembered: true,
  request: map({ group: name, topic: name }),
  /** The offsets that the group had in the topic, and the messages that it had not finished. */
  response: map({ offsets: u53, messages: u53 }),
});
export const deadLettersPurge = operation(135, {
  needs: { group: 'Delete' },
  answeredBy: 'leader',
  isRemembered: true,
  request: map({ group: name }),
  response: map({ messages: u53 }),
});
