/**
 * Conversions between the forms of a topic's cluster-wide record (request, command, snapshot row and route), and the
 * checks of a record. A *share* (`TopicShare`) is one broker group's entry in the placement.
 */
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { checkTopicName } from '../../../../protocol/names.ts';
import type { TopicRoute, TopicShare } from '../../../../protocol/operations/routes.ts';
import { ReplicationMode } from '../../../../protocol/operations/send.ts';
import type { RequestBody } from '../../../../protocol/operations.ts';
import { isPerm } from '../../../../protocol/perm.ts';
import { MAX_PRIORITIES, MIN_PRIORITIES, prioritiesFault, prioritiesField } from '../../../../protocol/priorities.ts';
import type { TopicRecord } from '../../../../routing/records.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandOf } from '../../../state/commands.ts';
import { nameRefusal } from '../../../state/name-refusal.ts';
import type { PackedRecord } from './commands.ts';

/** Stands in commands for "same as the topic's perm". */
const TOPIC_PERM = -1;

export const topicShareOf = (placement: readonly TopicShare[], brokerName: string): TopicShare | undefined =>
  placement.find((place) => place.brokerName === brokerName);

/** Permissions of a group's queues of a topic: read 4 | write 2. */
export const permOf = (topicPerm: number, place: TopicShare | undefined): number =>
  topicPerm & (place?.perm ?? topicPerm);

/** A command that has a whole record. */
export type RecordCommand = CommandOf<'topicPut' | 'topicChange' | 'priorityTopicPut' | 'topicMerge'>;

export function recordOfPut(command: RecordCommand): TopicRecord {
  const { name, incarnation, version, perm, messageType, replication, deleted } = command;
  const record = {
    name,
    incarnation,
    version,
    placement: placesFrom(command.places),
    perm,
    messageType,
    replication,
    deleted,
  };
  return command.type === 'priorityTopicPut' ? { ...record, priorities: command.priorities } : record;
}

export function putOfRecord(record: TopicRecord): CommandOf<'topicPut' | 'priorityTopicPut'> {
  const { name, incarnation, version, perm, messageType, replication, deleted, priorities } = record;
  const fields = {
    name,
    incarnation,
    version,
    places: placesOf(record.placement),
    perm,
    messageType,
    replication,
    deleted,
  };
  return priorities === undefined
    ? { type: 'topicPut', ...fields }
    : { type: 'priorityTopicPut', ...fields, priorities, isKnown: false };
}

/** The command for a requester that has read this incarnation here. Apply refuses it if the topic has changed since. */
export function changeOfRecord(record: TopicRecord): RecordCommand {
  const put = putOfRecord(record);
  return put.type === 'topicPut' ? { ...put, type: 'topicChange' } : { ...put, isKnown: true };
}

export function mergeOfRecord(record: TopicRecord, replaces: number): CommandOf<'topicMerge'> {
  return { ...putOfRecord(record), type: 'topicMerge', replaces };
}

export function packRecord(record: TopicRecord): PackedRecord {
  const { name, incarnation, version, places, perm, messageType, replication, deleted } = putOfRecord(record);
  const packed = [name, incarnation, version, places, perm, messageType, replication, deleted] as const;
  return record.priorities === undefined ? packed : [...packed, record.priorities];
}

export function unpackRecord(packed: PackedRecord): TopicRecord {
  const [name, incarnation, version, places, perm, messageType, replication, deleted, priorities] = packed;
  return {
    name,
    incarnation,
    version,
    placement: placesFrom(places),
    perm,
    messageType,
    replication,
    deleted,
    ...prioritiesField(priorities),
  };
}

/** Whether the command was made by changeOfRecord(). */
export const isChange = (command: RecordCommand): boolean =>
  command.type === 'topicChange' || (command.type === 'priorityTopicPut' && command.isKnown);

/** Converts a placement to the form used in commands and snapshots. */
export function placesOf(placement: readonly TopicShare[]): CommandOf<'topicPut'>['places'] {
  return placement.map(({ brokerName, queues, perm }) => [brokerName, queues, perm ?? TOPIC_PERM] as const);
}

export function placesFrom(places: CommandOf<'topicPut'>['places']): TopicShare[] {
  return places.map(([brokerName, queues, perm]) =>
    perm === TOPIC_PERM ? { brokerName, queues } : { brokerName, queues, perm },
  );
}

export function recordOfRequest(request: RequestBody<'topicPut'>): TopicRecord {
  const { topic: name, topicId: incarnation, version, perm, messageType, replication, deleted } = request;
  return {
    name,
    incarnation,
    version,
    placement: request.placement,
    perm,
    messageType,
    replication,
    deleted,
    ...prioritiesField(request.priorities),
  };
}

export function routeOfRecord(record: TopicRecord): TopicRoute {
  const { name: topic, incarnation: topicId, version, perm, messageType, placement } = record;
  return { topic, topicId, version, perm, messageType, placement, ...prioritiesField(record.priorities) };
}

export function sameRecord(a: TopicRecord, b: TopicRecord): boolean {
  return (
    a.incarnation === b.incarnation &&
    a.version === b.version &&
    a.perm === b.perm &&
    a.messageType === b.messageType &&
    a.replication === b.replication &&
    a.deleted === b.deleted &&
    samePlacement(a.placement, b.placement)
  );
}

function samePlacement(a: readonly TopicShare[], b: readonly TopicShare[]): boolean {
  if (a.length !== b.length) return false;
  return a.every((place, i) => {
    const other = b[i] as TopicShare;
    return place.brokerName === other.brokerName && place.queues === other.queues && place.perm === other.perm;
  });
}

/** Version of the next record. The highest version repeats, because a larger number could not be encoded. */
export const versionAfter = ({ version }: TopicRecord): number => Math.min(version + 1, Number.MAX_SAFE_INTEGER);

/** Highest version that a client may set: each later change needs one more. */
const MAX_PUT_VERSION = 2 ** 52;

/**
 * Checks made before a record is proposed. Apply does not repeat them, because replicas of the previous release do not
 * have these limits.
 * @returns null when the record may be proposed
 */
export function putFault(record: TopicRecord): ErrorCode | null {
  // A topic that an earlier release accepted must remain deletable.
  if (record.deleted) return null;
  const queues = record.placement.reduce((sum, place) => sum + place.queues, 0);
  return record.version > MAX_PUT_VERSION || queues > StateLimits.maxPlacedQueues ? 'BAD_REQUEST' : null;
}

/** Checks that a record is well-formed, independently of the group's state. @returns null when it is */
export function recordFault(record: TopicRecord): ErrorCode | null {
  if (nameRefusal(() => checkTopicName(record.name)) !== null) return 'BAD_NAME';
  const { incarnation, version, placement, perm, replication } = record;
  const counted =
    Number.isSafeInteger(incarnation) && incarnation >= 1 && Number.isSafeInteger(version) && version >= 1;
  const known = record.messageType === 'normal' || record.messageType === 'fifo';
  const replicated =
    Number.isInteger(replication) && replication >= ReplicationMode.leader && replication <= ReplicationMode.all;
  if (!counted || !known || !replicated || !isPerm(perm)) return 'BAD_REQUEST';
  if (placement.length === 0 || placement.length > StateLimits.maxPlaces) return 'BAD_REQUEST';
  const { priorities = MIN_PRIORITIES } = record;
  if (priorities < MIN_PRIORITIES || priorities > MAX_PRIORITIES || prioritiesFault(record.name, record) !== null)
    return 'BAD_REQUEST';
  return placement.every(isShareAt) ? null : 'BAD_REQUEST';
}

/** Requires shares sorted by name without duplicates, so that equal placements are equal lists. */
function isShareAt({ brokerName, queues, perm }: TopicShare, at: number, places: readonly TopicShare[]): boolean {
  if (brokerName === '' || !Number.isInteger(queues) || queues < 1 || queues > StateLimits.maxQueuesPerTopic)
    return false;
  if (perm !== undefined && !isPerm(perm)) return false;
  return at === 0 || (places[at - 1] as TopicShare).brokerName < brokerName;
}
