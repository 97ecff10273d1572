/**
 * A permission on a consumer group must not open the topics that the group reads. An operation's `needs` name only what
 * its request names, so the checks here follow them, and look those topics up in the state:
 *
 *  - A retry or a dead letter is a message of the topic to which it was sent, its *origin*.
 *  - The offsets in a group's retries and dead letters stand for messages of the group's topics.
 *  - A wildcard such as `Group:*` does not let a user change the group of other users' topics. An entry with the group's
 *    full name does.
 *
 * A consumer passes with one of its group's topics: the group may still have offsets in a topic that it has stopped
 * reading, and users with different topics may share it. So its check ends at the first offset, as a rule. The retries
 * of such a group are checked one by one (letter-checks.ts).
 */
import { type Action, type Need, onGroup, onTopic } from '../../../protocol/access/actions.ts';
import {
  DISCARDED_HALF_MESSAGES_TOPIC,
  dlqTopicOf,
  isRetryTopic,
  ownerOfTopic,
  retryTopicOf,
} from '../../../protocol/names.ts';
import { OFFSET_ACTIONS } from '../../../protocol/operations/offsets.ts';
import type { OperationName } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { Session } from '../../requests/session.ts';
import { topicIdOf } from '../topics/state/topics.ts';

/** The actions that let a user work with a topic or group: all but those for monitoring. */
const WORKING: readonly Action[] = ['Pub', 'Sub', 'Create', 'Update', 'Delete'];
const READING: readonly Action[] = ['Sub'];

/** Operations of a group's consumers. With them, a user can stop the other consumers or take the queue of retries. */
const CONSUMING: ReadonlySet<OperationName> = new Set([
  'groupJoin',
  'groupHeartbeat',
  'groupLeave',
  'groupLock',
  'groupUnlock',
  'pop',
  'popHeartbeat',
]);
/** Operations that use a group without consuming, as the sender of a job queue does. */
const TAKING_PART: ReadonlySet<OperationName> = new Set([
  'groupResetOffset',
  'groupSkip',
  'jobQueueRegister',
  'jobQueueMark',
  'jobRemove',
  'jobRemoveAll',
  'jobRemoveFinished',
  'jobRemoveListed',
  'jobRevokeAll',
  'jobRun',
  'jobUrgentCheck',
  'jobRetriesRun',
]);
/** Operations that move or delete a group's offsets. */
const MOVING_OFFSETS: ReadonlySet<OperationName> = new Set(['groupResetOffset', 'groupSkip', 'groupDelete']);
/** Operations that change a group for all its topics. */
const STEERING: ReadonlySet<OperationName> = new Set([
  'groupSettingsSet',
  'groupPause',
  'groupResume',
  'groupEndWait',
  'dropsClear',
]);
/** Operations that change a group for the one topic that they name. */
const LIMITING: ReadonlySet<OperationName> = new Set(['groupLimit', 'groupFairLimit', 'groupFair', 'groupKeyLimit']);
/** Operations that show no retry or dead letter, or whose service checks each one that it shows. */
const SELF_CHECKING: ReadonlySet<OperationName> = new Set([
  'pull',
  'messageGet',
  'queueRange',
  'topicReadable',
  'history',
  'scheduleList',
  'delayCount',
  'jobCount',
  'groupLag',
  'jobQueueHealth',
]);
/** Further operations of consumers. They record what has become of messages, and show none. */
const SETTLING: ReadonlySet<OperationName> = new Set([
  'offsetCommit',
  'groupRelease',
  'groupIsolate',
  'groupExpired',
  'groupHandlerError',
  'sendBack',
  'popAck',
  'popAckRanges',
  'popNotes',
  'popChange',
  'popRelease',
  'popBackOff',
  'popDeadLetter',
  'popRenew',
  'popEnd',
  'jobsStopped',
]);

/** The name of a message's origin; undefined if that topic is deleted. */
export type Origin = string | undefined;

/** The fields by which requests name groups and topics. */
interface Naming {
  readonly group?: string;
  readonly topic?: string;
  readonly limit?: { readonly topic: string };
  readonly offsets?: readonly { readonly topic: string }[];
  readonly queues?: readonly { readonly topic: string }[];
  readonly isTrial?: boolean;
  readonly deadLetters?: boolean;
}

const NONE: readonly string[] = [];

/**
 * The topics of retries and dead letters on which a request works as a whole. It needs `lettersRefusal()` for them.
 */
export function letterTopicsOf(operation: OperationName, request: unknown): readonly string[] {
  const { group = '', topic, deadLetters } = request as Naming;
  if (operation === 'deadLettersPurge') return [dlqTopicOf(group)];
  if (operation === 'groupDelete')
    return deadLetters ? [retryTopicOf(group), dlqTopicOf(group)] : [retryTopicOf(group)];

  if (topic === undefined || ownerOfTopic(topic) === null) return NONE;
  return SELF_CHECKING.has(operation) || SETTLING.has(operation) ? NONE : [topic];
}

/**
 * The checks for one request. The dispatcher runs refusal() unless the session is unrestricted. `LetterChecks` and the
 * services that show or move *letters*, meaning retries and dead letters here, run the others. Each check returns why
 * the request is refused, or null if it is allowed.
 */
export class GroupAccess {
  readonly #context: BrokerContext;
  readonly #session: Session;
  readonly #operation: OperationName;

  constructor(context: BrokerContext, session: Session, operation: OperationName) {
    this.#context = context;
    this.#session = session;
    this.#operation = operation;
  }

  /** Checks a request against the topics of the consumer group that it names. */
  refusal(request: unknown): string | null {
    const operation = this.#operation;
    const { group, topic, limit, isTrial } = request as Naming;
    if (group === undefined) return null;

    if (STEERING.has(operation))
      return this.#steering(group, [...this.#topicsOf(group), ...this.#queueElsewhere(group)]);
    if (operation === 'groupBackOff')
      return (
        this.#steering(group, this.#topicsOf(group), OFFSET_ACTIONS) ??
        this.#steering(group, this.#queueElsewhere(group))
      );
    if (LIMITING.has(operation)) return this.#steering(group, [topic ?? limit?.topic ?? '']) ?? this.#takingPart(group);
    if (operation === 'groupDelete')
      return this.#onEach(group, this.#topicsOf(group), OFFSET_ACTIONS) ?? this.#takingPart(group);
    if (SETTLING.has(operation)) return this.#takingPart(group, OFFSET_ACTIONS) ?? this.#settling(request as Naming);
    if (CONSUMING.has(operation)) return this.#takingPart(group, OFFSET_ACTIONS);
    return TAKING_PART.has(operation) && isTrial !== true ? this.#takingPart(group) : null;
  }

  /** Whether the group reads a topic in which the user may not move its offsets. */
  isShared(group: string): boolean {
    return this.#firstMissing(this.#topicsOf(group), OFFSET_ACTIONS) !== undefined;
  }

  /** Checks the access to one retry or dead letter: it needs Sub on the message's origin. */
  letterRefusal(topic: string, origin: Origin): string | null {
    const group = ownerOfTopic(topic) as string;
    const isRetry = isRetryTopic(topic);
    // The group's consumers must get past a retry whose topic is deleted.
    if (origin === undefined && isRetry) return this.anyLetterRefusal(group);
    if (origin === undefined) return this.#unlessNamed(group, 'the topic of a dead letter is deleted');

    const need = onTopic(origin, READING);
    if (this.#allows(need) || (isRetry && this.#consumesDiscarded(group))) return null;
    return this.#check(need, `A retry or dead letter of consumer group ${group} needs Sub on its own topic`);
  }

  /** Checks the access to a letter whose origin cannot be looked up: it needs Sub on one of the group's topics. */
  anyLetterRefusal(group: string): string | null {
    const [first] = this.#topicsOf(group);
    return first === undefined ? this.#unlessNamed(group, 'the group reads no topic') : this.#onOne(group, READING);
  }

  /**
   * Checks the access to all retries or all dead letters of a group. That needs a permission on each origin, and on
   * each topic of the group, because letters from these can arrive before the request is applied.
   * @param topic from letterTopicsOf()
   * @param origins of the messages that the topic has now
   */
  lettersRefusal(topic: string, origins: readonly Origin[]): string | null {
    const group = ownerOfTopic(topic) as string;
    const movesOffsets = MOVING_OFFSETS.has(this.#operation);
    const actions = movesOffsets && isRetryTopic(topic) ? OFFSET_ACTIONS : READING;

    const topics = [...origins.filter((origin) => origin !== undefined), ...this.#topicsOf(group)];
    const refusal = this.#onEach(group, topics, actions);
    return refusal ?? (origins.includes(undefined) ? this.letterRefusal(topic, undefined) : null);
  }

  /**
   * Whether the group reads the topic of discarded transactions, and the user may read it. Such a group's retries have
   * the origins of the discarded messages, which can be any topics, so Sub on the origin is not asked of it.
   */
  #consumesDiscarded(group: string): boolean {
    const isAllowed = this.#allows(onTopic(DISCARDED_HALF_MESSAGES_TOPIC, READING));
    return isAllowed && [...this.#topicsOf(group)].includes(DISCARDED_HALF_MESSAGES_TOPIC);
  }

  /** Requires one of the actions on at least one topic of the group, or an entry with the group's full name. */
  #takingPart(group: string, actions: readonly Action[] = WORKING): string | null {
    const foreign = this.#firstUnlessOneAllows(group, actions);
    if (foreign === null) return this.#steering(group, this.#queueElsewhere(group));
    return this.#steering(group, [foreign], actions);
  }

  /** Requires one of the actions on each of these topics, or an entry with the group's full name. */
  #steering(group: string, topics: Iterable<string>, actions: readonly Action[] = WORKING): string | null {
    const missing = this.#firstMissing(topics, actions);
    if (missing === undefined || this.#isNamed(group)) return null;

    const cause = `Consumer group ${group} reads that topic, or has its name: use another group, or grant this one by its full name, Group:${group}`;
    return this.#check(missing, cause);
  }

  /** Checks the topics of retries and dead letters in which the request records progress. */
  #settling({ topic, offsets, queues }: Naming): string | null {
    const topics = topic === undefined ? (offsets ?? queues ?? []) : [{ topic }];
    for (const each of topics) {
      const owner = ownerOfTopic(each.topic);
      if (owner === null) continue;

      // Only a user with all topics may pop them. A stream's commits and send-backs are checked for each message.
      const refusal = this.#operation.startsWith('pop')
        ? this.#onEach(owner, this.#topicsOf(owner), OFFSET_ACTIONS)
        : this.#onOne(owner, OFFSET_ACTIONS);
      if (refusal !== null) return refusal;
    }
    return null;
  }

  /** Requires one of the actions on at least one topic of the group. The group's full name is no substitute. */
  #onOne(group: string, actions: readonly Action[]): string | null {
    const foreign = this.#firstUnlessOneAllows(group, actions);
    return foreign === null ? null : this.#onEach(group, [foreign], actions);
  }

  /** Requires one of the actions on each of these topics. The group's full name is no substitute. */
  #onEach(group: string, topics: Iterable<string>, actions: readonly Action[]): string | null {
    const missing = this.#firstMissing(topics, actions);
    const cause = `Consumer group ${group} has offsets, retries or dead letters of that topic`;
    return missing === undefined ? null : this.#check(missing, cause);
  }

  /**
   * @returns the group's first topic, for the text of a refusal; null if the user has one of the actions on one of the
   *   group's topics, or the group has no topic
   */
  #firstUnlessOneAllows(group: string, actions: readonly Action[]): string | null {
    let first: string | null = null;
    for (const topic of this.#topicsOf(group)) {
      if (this.#allows(onTopic(topic, actions))) return null;
      first ??= topic;
    }
    return first;
  }

  #firstMissing(topics: Iterable<string>, actions: readonly Action[]): Need | undefined {
    const needs = Array.from(topics, (topic) => onTopic(topic, actions));
    return needs.find((need) => !this.#allows(need));
  }

  #allows(need: Need): boolean {
    return this.#context.access.allows(this.#session, need);
  }

  #check(need: Need, cause: string): string | null {
    const refusal = this.#context.access.refusalOf(this.#session, this.#operation, [need]);
    return refusal === null ? null : `${refusal}. ${cause}`;
  }

  /**
   * For letters whose origin could be any topic: requires Sub on all topics, or an entry with the group's full name.
   */
  #unlessNamed(group: string, cause: string): string | null {
    if (this.#context.access.readsAllTopics(this.#session) || this.#isNamed(group)) return null;

    const reason = `${cause}, so an entry needs the group's full name`;
    return this.#context.access.refuse(this.#session, this.#operation, onGroup(group, 'Sub'), reason);
  }

  #isNamed(group: string): boolean {
    return this.#context.access.allowsByFullName(this.#session, onGroup(group, WORKING));
  }

  /**
   * A broker group does not know what a consumer group reads in other broker groups, so any user could pause or
   * configure it here. If the job queue were then moved here, its workers would find that pause. But the group of a job
   * queue has the name of its topic, so that topic is checked instead.
   * @returns the topic with the group's name, if the cluster has one and the group reads nothing here
   */
  #queueElsewhere(group: string): readonly string[] {
    const { foreignTopics, topics } = this.#context.state;
    if (topics.named(group) === undefined && !foreignTopics.has(group)) return NONE;
    return this.#topicsOf(group).next().done === true ? [group] : NONE;
  }

  /** The topics in which the group has an offset or a member, without retries and dead letters. They can repeat. */
  *#topicsOf(name: string): Generator<string> {
    const { groups, topics } = this.#context.state;
    const group = groups.named(name);
    if (group === undefined) return;

    let lastId = -1;
    for (const key of group.offsets.keys()) {
      if (topicIdOf(key) === lastId) continue;
      lastId = topicIdOf(key);
      const topic = topics.withId(lastId)?.name;
      if (topic !== undefined && ownerOfTopic(topic) === null) yield topic;
    }
    for (const member of group.members.values()) yield* member.topics.filter((topic) => ownerOfTopic(topic) === null);
  }
}
