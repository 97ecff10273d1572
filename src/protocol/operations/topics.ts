import { GROUP_MARKS } from '../group-mark.ts';
import { boundaryOffset } from '../offset-fields.ts';
import { bool, int, list, map, oneOf, optional, u16, u53, type Value, withOffsets } from '../schema.ts';
import { empty } from './connection.ts';
import { dedupUse } from './dedup.ts';
import { name, operation } from './operation.ts';
import { topicRouteFields } from './routes.ts';

// The numbers 30 to 32 belonged to operations of feature level 1, and must not be reused.

const storedRange = map({
  queueId: u16,
  minOffset: boundaryOffset,
  maxOffset: boundaryOffset,
  /** Offsets between the two whose finished jobs retention has deleted; missing: none. */
  deleted: optional(u53),
});
export type StoredRange = Value<typeof storedRange>;

/** Number of messages that some queues retain. */
export const messagesIn = (queues: readonly StoredRange[]): number =>
  queues.reduce((sum, { minOffset, maxOffset, deleted = 0 }) => sum + maxOffset - minOffset - deleted, 0);

const topicDescription = map({
  ...topicRouteFields,
  replication: int(0, 3),
  /** Of the broker group that answers. */
  queues: list(storedRange),
  /** The leader that answers got topicUnordered for it within the last day, and its type is still `normal`. */
  unordered: optional(bool),
  /** If the request has `numbered`: the id of the topic in the log of this broker group. */
  number: optional(u53),
  /** Missing: no message with a deduplication key was stored in this broker group. */
  dedup: optional(dedupUse),
  /** The last shifts of the broker group's offsets, oldest first. Missing: the offsets in `queues` are not shifted. */
  shifts: optional(list(u53)),
  /** The job queue has left this broker group, by a move of its own or with a drain. */
  movedAway: optional(oneOf('move', 'drain')),
  /** A change has moved its keys, and has not yet brought all delayed messages and schedules to their new queues. */
  isUnsettled: optional(bool),
});
export type TopicDescription = Value<typeof topicDescription>;

/** Its offsets are shifted only if it says so. */
const listedTopic = withOffsets<TopicDescription>(
  (value, field) => topicDescription(value, field),
  (topic, change, scope) => (topic.shifts && topicDescription.mapOffsets?.(topic, change, scope)) ?? topic,
);

/** The offset at which the queues of a topic once began. */
export const shiftOf = (topic: Pick<TopicDescription, 'shifts'> | undefined): number => topic?.shifts?.at(-1) ?? 0;

/** A topic can be found by the remainder of its number. */
export const TOPIC_NUMBERS = 2 ** 19;

/** An empty list asks for all topics. A single topic on which the user has no permission is refused. */
export const topicList = operation(33, {
  needs: 'login',
  answeredBy: 'currentLeader',
  isList: true,
  request: map({
    topics: list(name),
    /** For all topics in parts: 0, then `next` of each response. */
    from: optional(u53),
    numbered: optional(bool),
    /**
     * In place of `topics`: those whose number has this remainder by TOPIC_NUMBERS, including retries and dead letters.
     */
    number: optional(int(0, TOPIC_NUMBERS - 1)),
    /** Names a broker group, for `confined`. */
    confinedTo: optional(name),
  }),
  response: map({
    topics: list(listedTopic),
    /** Where the next part begins. Missing: this was the last one. */
    next: optional(u53),
    /** Mark of the broker group that responds. Missing: `open`. */
    mark: optional(oneOf(...GROUP_MARKS)),
    /** For a single named topic that this group lacks: the broker groups in its route. */
    elsewhere: optional(list(name)),
    /** The topics that have queues only in the group `confinedTo`, as the routes have them. */
    confined: optional(list(map({ ...topicRouteFields, replication: int(0, 3) }))),
  }),
});

/**
 * The complete cluster-wide record of a topic, sent to the leader of each group that has queues of it or loses them. A
 * lower or equal version of the same incarnation counts as done; another incarnation causes TOPIC_CONFLICT. So does a
 * record that omits open queues of this group that have messages: close them first.
 */
export const topicPut = operation(38, {
  needs: 'handler',
  answeredBy: 'leader',
  isCreation: true,
  isRemembered: true,
  request: map({
    ...topicRouteFields,
    replication: int(0, 3),
    /** The topic is deleted, with all its messages. */
    deleted: bool,
    /**
     * The sender changes an incarnation that this group described to it. Then a lower version, or an equal one with
     * different content, causes TOPIC_CONFLICT, and a topic that no longer exists causes TOPIC_NOT_FOUND.
     */
    known: optional(bool),
    /**
     * The id of another topic of this name, whose queues in this group become part of this one. It needs Update and
     * Delete.
     */
    replaces: optional(u53),
  }),
  /**
   * The replication as applied: if the record leaves it to the broker, the sender passes the same value to all groups.
   */
  response: map({ replication: int(0, 3) }),
});

/** A gateway reports that RocketMQ's clients use message groups in a normal topic. The leader warns the operators. */
export const topicUnordered = operation(39, {
  needs: { topic: ['Pub', 'Sub'] },
  answeredBy: 'leader',
  request: map({ topic: name }),
  response: empty,
});

/**
 * Whether the user has Sub on a topic, which need not exist. Unlike a refused read, a “no” is neither logged nor
 * counted.
 */
export const topicReadable = operation(206, {
  needs: 'login',
  answeredBy: 'any',
  request: map({ topic: name }),
  response: map({ isReadable: bool }),
});
