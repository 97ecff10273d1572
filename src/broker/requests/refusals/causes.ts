/**
 * The texts of refusals. Each names the limit or conflict, its value, and the setting or command that helps.
 *
 * The state machine decides only codes. The replica that answers derives the text from the request and its state, just
 * after the decision. So no text is in the log, in a digest or in a remembered answer, and releases with different
 * texts can share a broker group.
 *
 * CAUSES has a text for each code. Where a code has a meaning of its own for a request, the files beside this one give
 * the text.
 */

import { counted } from '../../../base/counted.ts';
import { MAX_ENTRY_BODY_BYTES } from '../../../log/layout.ts';
import { backlogText } from '../../../protocol/backlog-texts.ts';
import { ERRORS, type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import { checkUserGroupName, noTopicText } from '../../../protocol/names.ts';
import { scheduleNotFoundText } from '../../../protocol/occurrence.ts';
import { receiptExpiredText } from '../../../protocol/operations/pops.ts';
import { TRANSACTION_CONFLICT_CAUSE } from '../../../protocol/operations/transactions.ts';
import { Perm } from '../../../protocol/perm.ts';
import { queueKey, type TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { MAX_MEMBER_NAME_CHARACTERS, StateLimits } from '../../limits.ts';
import { nameRefusal } from '../../state/name-refusal.ts';
import { reported } from '../../storage/retention/backlog/old-backlogs.ts';
import { DISK_THRESHOLDS } from '../../storage/retention/disk-thresholds.ts';
import { waitText } from '../../storage/retention/wait-texts.ts';
import { LOST_OFFSET } from '../../storage/shift/state.ts';
import type { Session } from '../session.ts';
import { delayCause } from './delay-cause.ts';
import { groupLimitCause } from './group-limits.ts';

/** What a refused request is about. Most requests have these fields themselves. */
export interface Subject {
  readonly topic?: string;
  readonly schedule?: string;
  readonly queueId?: number;
  readonly offset?: number;
  readonly group?: string;
  readonly member?: string;
  readonly epoch?: number;
  readonly messageId?: string;
  readonly producerGroup?: string;
}

/** For refusals that depend only on the replica, such as NOT_LEADER. */
export const ANY_REQUEST: Subject = {};

/** Codes that only clients raise, or whose text only the place of the refusal can know. */
type ExplainedInPlace =
  | 'AUTHENTICATION_FAILED'
  | 'BAD_FILTER'
  | 'CLOSED'
  | 'CONNECTION_LOST'
  | 'DEADLINE_EXCEEDED'
  | 'GROUP_IN_USE'
  | 'IN_PROGRESS'
  | 'INVALID_BODY'
  | 'UNKNOWN_TAG'
  | 'JOB_FAILED'
  | 'JOB_NOT_FINISHED'
  | 'KEY_TAKEN'
  | 'MESSAGE_TOO_LARGE'
  | 'NO_ROUTE'
  | 'QUOTA_EXCEEDED'
  | 'REQUEST_FAILED'
  | 'RETRIES_EXHAUSTED'
  | 'TOPIC_CONFLICT'
  | 'TOPIC_EXISTS'
  | 'USER_CONFLICT'
  | 'USER_EXISTS'
  | 'USER_NOT_FOUND';

type Cause = (context: BrokerContext, subject: Subject) => string;

/** Maximum number of names that a text lists. */
const MAX_LISTED = 3;

/** The first few names, and the number of the others. */
export function listed(names: readonly string[]): string {
  return names.length <= MAX_LISTED
    ? names.join(', ')
    : `${names.slice(0, MAX_LISTED).join(', ')} and ${names.length - MAX_LISTED} more`;
}

const permText = (perm: number): string => `${perm & Perm.read ? 'r' : ''}${perm & Perm.write ? 'w' : ''}` || '-';

const here = ({ replica, state }: BrokerContext): string => `replica ${replica.id} of ${state.brokerName}`;
const topicOf = ({ state }: BrokerContext, { topic = '' }: Subject): TopicState | undefined =>
  state.topics.named(topic);
const queueText = ({ topic, queueId }: Subject): string =>
  topic === undefined ? 'the queue' : `queue ${queueId} of ${topic}`;
export const lockedText = (group: string): string =>
  `an orderly consumer of RocketMQ's remoting protocol has locked queues of consumer group ${group}: stop it and wait a minute for its locks to expire, or use another group`;

const membersOf = ({ state }: BrokerContext, { group = '' }: Subject): string[] => [
  ...(state.groups.named(group)?.members.keys() ?? []),
];

function ownerOf(
  context: BrokerContext,
  subject: Subject,
): { readonly owner: string | null; readonly ownerEpoch: number } | undefined {
  const topic = topicOf(context, subject);
  return topic && context.state.groups.named(subject.group ?? '')?.owned.get(queueKey(topic.id, subject.queueId ?? 0));
}

const lostText = ({ state }: BrokerContext): string =>
  `broker group ${state.brokerName} was recovered, restored or promoted without the message at this offset. Since then, its offsets begin at ${state.shift.current}`;

function receiptText(context: BrokerContext, subject: Subject): string {
  const { offset } = subject;
  if (offset === LOST_OFFSET) return lostText(context);
  return receiptExpiredText(
    offset === undefined ? subject : { ...subject, offset: context.state.shift.shifted(offset) },
  );
}

function rangeText(context: BrokerContext, subject: Subject): string {
  const queue = topicOf(context, subject)?.queues[subject.queueId ?? 0];
  if (queue === undefined || subject.offset === undefined)
    return 'retention has removed the message; raise retentionHours to keep messages longer';
  if (subject.offset === LOST_OFFSET) return lostText(context);

  const shift = context.state.shift.current;
  const offset = subject.offset + shift;
  if (queue.gaps.has(subject.offset))
    return `retention has removed the message at offset ${offset} in ${queueText(subject)}, which every consumer group had finished or removed; raise retentionHours to keep messages longer`;
  const has = `offset ${offset} is out of range: ${queueText(subject)} begins at offset ${queue.minOffset + shift}, and its next message gets offset ${queue.nextOffset + shift}`;
  const remedy =
    subject.offset < queue.minOffset
      ? 'Retention has removed the message (setting retentionHours)'
      : 'No message has this offset yet';
  return `${has}. ${remedy}. \`ledgermq topic describe ${subject.topic}\` shows the offsets`;
}

const sequenceCause =
  (fault: string): Cause =>
  (_context, subject) =>
    `in ${queueText(subject)}, ${fault}; send again with a higher epoch, from sequence 0`;

const CAUSES: { readonly [Code in Exclude<ErrorCode, ExplainedInPlace>]: Cause } = {
  NOT_LEADER: (context) => `${here(context)} is not the leader; \`ledgermq cluster status\` shows which replica leads`,
  NOT_READY: (context) =>
    context.leadership.bar ??
    `${here(context)} has just been elected, is stopping, or is changing this part of its log; try again`,
  OUTCOME_UNKNOWN: (context) =>
    `${here(context)} lost its leadership or a follower before it could confirm the request, which may still take effect; \`ledgermq cluster status\` shows the replicas`,
  STORE_POISONED: (context) =>
    `a write to the disk of ${here(context)} failed, so it stops; its log has the error of the disk`,
  REPAIRING: (context) => `${here(context)} is fetching damaged data from another replica; try again`,
  INTERNAL: (context) => `${here(context)} failed to process the request; its log has the reason`,
  BUSY: (context) =>
    `${here(context)} has no room for more uncommitted requests (${context.limits.maxPendingCommands} commands, or the setting maxUncommittedBytes), or is handing over its leadership; try again. \`ledgermq cluster status\` shows followers that lag`,
  DISK_FULL: (context) => {
    const [worst] = context.observations.oldBacklogs;
    const backlog = worst && reported(context, worst);
    if (backlog?.stopsWorkers === true)
      return `the disks of broker group ${context.state.brokerName} are full, because ${backlogText(backlog, context.state.shift.current)}`;
    const workers = context.observations.disksStopWorkers
      ? '. Workers have no room either, so they wait until space is freed'
      : '';
    if (backlog?.pinsDisk === true)
      return `the disks of broker group ${context.state.brokerName} are full, because ${backlogText(backlog, context.state.shift.current)}. Larger disks help, too${workers}`;
    const { retentionWait: wait, isRelocating, isStepping } = context.observations;
    if (isRelocating || isStepping)
      return `the disks of broker group ${context.state.brokerName} are full, and retention is copying the messages that must be kept, to free the space behind them. Wait a moment. Larger disks help, too`;
    if (wait !== null && wait.reason !== 'withinLimits')
      return `the disks of broker group ${context.state.brokerName} are full, and ${waitText(wait)}. Larger disks help, too`;
    return context.replica.diskFull?.() === true
      ? `the free space on the disk of ${here(context)} is below its reserve: enlarge the disk, or lower retentionHours or retentionBytes`
      : `most disks of broker group ${context.state.brokerName} are at least ${DISK_THRESHOLDS.refusing} % full: enlarge them, lower retentionHours or retentionBytes, or remove other files; \`ledgermq cluster check\` says more`;
  },
  FEATURE_LEVEL: ({ state }) =>
    `broker group ${state.brokerName} has feature level ${state.featureLevel}, which is too low for this; this release supports ${state.newestFeatureLevel}. When all replicas run it, run \`ledgermq cluster upgrade\``,
  UNKNOWN_OPERATION: (context) =>
    `${here(context)} does not know this operation; upgrade it to the release of the client`,
  UNSUPPORTED_VERSION: (context) =>
    `${here(context)} does not know the format, codec or flags of the batch; upgrade it to the release of the client`,
  ANSWER_FORGOTTEN: () =>
    `this request was sent before, and the broker no longer has its answer: answers are kept for about ${StateLimits.answerMs / 60_000} minutes; check whether the first attempt took effect`,
  BAD_REQUEST: () =>
    `the request is malformed, or needs a log entry of more than ${MAX_ENTRY_BODY_BYTES} bytes; divide it into smaller ones`,
  BAD_NAME: (_context, { group, topic }) =>
    group === undefined
      ? `${topic} is an internal topic, which only the broker changes; \`ledgermq group delete\` removes the topics of a consumer group`
      : (nameRefusal(() => checkUserGroupName(group))?.detail ??
        `a member name has at most ${MAX_MEMBER_NAME_CHARACTERS} characters`),
  BAD_DELAY: delayCause,
  CORRUPT_BATCH: (_context, subject) =>
    `the batch for ${queueText(subject)} does not match its checksum or its header; do not change a body before its send has settled`,
  TOO_MANY: ({ state }, { group = '', topic = '', queueId = 0 }) => groupLimitCause(state, group, topic, queueId),

  TOPIC_NOT_FOUND: (_context, { topic }) =>
    topic === undefined ? 'the topic was deleted; `ledgermq topic list` shows the topics' : noTopicText(topic),
  QUEUE_NOT_FOUND: (context, subject) =>
    `broker group ${context.state.brokerName} has no ${subject.topic === undefined ? 'such queue' : queueText(subject)}: the topic has ${counted(topicOf(context, subject)?.queues.length ?? 0, 'queue')} there, numbered from 0; \`ledgermq topic describe ${subject.topic ?? 'TOPIC'}\` shows them`,
  NO_PERMISSION: (context, subject) =>
    `topic ${subject.topic} has the permission ${permText(topicOf(context, subject)?.perm ?? 0)}; \`ledgermq topic update ${subject.topic} --perm rw\` allows reading and writing`,
  QUEUES_CLOSED: ({ state }, { topic }) =>
    `the queues of ${topic} in broker group ${state.brokerName} are drained and take no messages; send to another queue, or run \`ledgermq cluster drain ${state.brokerName} --undo\``,
  ROUTE_CHANGED: (_context, { topic }) =>
    `the writable queues of ${topic} have changed; fetch its route, and place the messages again`,
  OFFSET_OUT_OF_RANGE: rangeText,
  MESSAGE_NOT_FOUND: (context, subject) =>
    subject.messageId === undefined
      ? rangeText(context, subject)
      : `broker group ${context.state.brokerName} has no message ${subject.messageId}: the id is wrong, the job was removed, or retention has deleted it (setting retentionHours)`,
  SECOND_GROUP: (_context, { group, topic }) =>
    `topic ${topic} already has a group of workers: check the name ${group}, or say where the new group begins`,
  JOB_RUNNING: (_context, { group, messageId }) =>
    `a consumer of group ${group} has message ${messageId}; try again when the attempt has ended, which \`ledgermq message status ${messageId}\` shows, or cancel the attempt with \`force: true\` (--force in commands)`,
  ALREADY_DELIVERED: (_context, { messageId }) =>
    `message ${messageId} is already in its queue, or was never delayed; \`ledgermq message status ${messageId}\` shows where it is`,

  OUT_OF_SEQUENCE: sequenceCause('an earlier batch of this producer is missing'),
  UNKNOWN_PRODUCER: sequenceCause(
    `the sequence of this producer is not known: a broker group keeps the last ${StateLimits.maxProducerStates}`,
  ),
  DUPLICATE_FORGOTTEN: (_context, subject) =>
    `the batch is stored in ${queueText(subject)}, but only the offsets of a producer's last ${StateLimits.keptBatchResults} batches are kept`,
  FENCED: (context, subject) => {
    if (subject.group === undefined)
      return sequenceCause('this producer has already used a higher epoch')(context, subject);
    const owned = ownerOf(context, subject);
    const epochs =
      owned === undefined ? '' : ` in epoch ${owned.ownerEpoch}, and the request has epoch ${subject.epoch}`;
    return `consumer group ${subject.group} has assigned ${queueText(subject)} again${epochs}; fetch the assignment`;
  },

  GROUP_NOT_FOUND: ({ state }, { group }) =>
    `broker group ${state.brokerName} has no consumer group ${JSON.stringify(group)}`,
  UNKNOWN_MEMBER: (_context, { group, member }) =>
    `consumer group ${group} has no member ${JSON.stringify(member)}: it left, or sent no heartbeat within its sessionTimeoutMs; join again`,
  NOT_OWNER: (context, subject) => {
    const { group, member = '' } = subject;
    if (member === '')
      return `consumer group ${group} has members (${listed(membersOf(context, subject))}), and only they may use its queues: stop them, or run \`ledgermq group reset-offset ${group}\``;
    if (context.state.groups.named(group ?? '')?.plan.strategy === 'byClients')
      return `another member has locked ${queueText(subject)}; \`ledgermq group describe ${group}\` shows it as the owner`;
    return `${queueText(subject)} belongs to ${ownerOf(context, subject)?.owner || 'no member'}, not to ${member}; \`ledgermq group describe ${group}\` shows the owners`;
  },
  GROUP_MODE_CONFLICT: (context, subject) => {
    const group = context.state.groups.named(subject.group ?? '');
    if (subject.member === undefined && group?.members.size === 0 && group.locks !== null)
      return lockedText(group.name);
    if (subject.member === '' && group?.members.size === 0)
      return `consumer group ${group.name} reads this queue with workers, so a commit cannot lower its offset; use \`ledgermq group reset-offset\``;
    return subject.member === undefined
      ? `consumer group ${subject.group} has members that own its queues (${listed(membersOf(context, subject))}). Workers and RocketMQ's gRPC clients cannot join them: stop these members first, or use another group`
      : `consumer group ${subject.group} is broadcasting, so member ${subject.member} cannot commit offsets for it; use an offset store of its own`;
  },
  RECEIPT_EXPIRED: receiptText,

  SCHEDULE_NOT_FOUND: (_context, { topic = '', schedule = '' }) => scheduleNotFoundText(topic, schedule),
  SCHEDULE_MOVING: ({ state }, { schedule }) =>
    `schedule ${schedule} is being moved out of broker group ${state.brokerName}; try again, or complete an interrupted move with \`ledgermq cluster drain ${state.brokerName}\``,

  TRANSACTION_NOT_FOUND: ({ state }, { messageId }) =>
    `broker group ${state.brokerName} has no open transaction for message ${messageId}: it has ended, or the id or the producer group is wrong. Brokers remember the last ${StateLimits.maxEndedTransactions} outcomes for ${StateLimits.endedTransactionMs / 3_600_000} hours; \`ledgermq transaction list\` shows the open ones`,
  TRANSACTION_CONFLICT: (_context, { messageId }) =>
    `the transaction of message ${messageId} ${TRANSACTION_CONFLICT_CAUSE}`,
};

/** The text of a refusal with this code, by the current state. */
export function causeOf(context: BrokerContext, code: ErrorCode, subject: Subject): string {
  return (
    (CAUSES as { readonly [Code in ErrorCode]?: Cause })[code]?.(context, subject) ??
    `${here(context)}: ${ERRORS[code].text}`
  );
}

/**
 * Like causeOf(), but shows no queues or offsets of a topic that the session may not see: some requests need only a
 * right to a group.
 */
export function causeFor(context: BrokerContext, session: Session, code: ErrorCode, subject: Subject): string {
  const { topic } = subject;
  const describesTopic = topic !== undefined && (code === 'QUEUE_NOT_FOUND' || code === 'OFFSET_OUT_OF_RANGE');
  if (!describesTopic || context.access.seesTopic(session, topic)) return causeOf(context, code, subject);
  return `${ERRORS[code].text} A user with a permission on ${topic} sees its queues with \`ledgermq topic describe ${topic}\``;
}

export function refusalError(context: BrokerContext, code: ErrorCode, subject: Subject): LedgerError {
  return new LedgerError(code, causeOf(context, code, subject));
}
