import { counted } from '../../../base/counted.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { topicNotFound } from '../../../protocol/names.ts';
import type { TopicShare } from '../../../protocol/operations/routes.ts';
import type { TopicDescription } from '../../../protocol/operations/topics.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import { Perm } from '../../../protocol/perm.ts';
import { prioritiesFault, prioritiesField } from '../../../protocol/priorities.ts';

/** A description of a topic, and the broker group that gave it. */
export type DescribedTopic = TopicDescription & { readonly describedBy: string };

/** Changes to a topic; settings that are undefined stay as they are. */
export interface TopicChange {
  /** Queues on each broker group. */
  readonly queues?: number | undefined;
  /** read 4 | write 2. */
  readonly perm?: number | undefined;
  readonly messageType?: 'normal' | 'fifo' | undefined;
  /** ReplicationMode; 0 = the brokers' default. */
  readonly replication?: number | undefined;
  /** Only the number that the topic has already. */
  readonly priorities?: number | undefined;
}
export interface NewTopic {
  readonly queues: number;
  readonly perm: number;
  readonly messageType: 'normal' | 'fifo';
  readonly replication: number;
  /** Equals `queues`. undefined: none. */
  readonly priorities?: number | undefined;
  /** The fields that the caller has chosen; default: all. An existing topic may differ in the others. */
  readonly given?: readonly string[];
}

/** Number of queues of a new topic on each broker group. */
export const DEFAULT_TOPIC_QUEUES = 8;

/** A topic that is created on first use. An existing one may differ in everything. */
export const DEFAULT_TOPIC: NewTopic = {
  queues: DEFAULT_TOPIC_QUEUES,
  perm: Perm.readWrite,
  messageType: 'normal',
  replication: 0,
  given: [],
};

/** Permission for the queues of a drained group: read 4. */
const READ_ONLY = 4;

/**
 * Returns the newest record among the descriptions of a topic.
 * @throws LedgerError TOPIC_NOT_FOUND; TOPIC_CONFLICT if they describe different topics of the same name
 */
export function newestRecord(topic: string, described: readonly TopicDescription[]): RequestBody<'topicPut'> {
  const [first] = described;
  if (first === undefined) throw topicNotFound(topic);
  let newest = first;
  for (const each of described) {
    if (each.topicId !== first.topicId)
      throw new LedgerError(
        'TOPIC_CONFLICT',
        `${topic} was created twice, with the ids ${first.topicId} and ${each.topicId}: run 'ledgermq topic merge ${topic}'`,
      );
    if (each.version > newest.version) newest = each;
  }
  const { topicId, version, perm, messageType, placement, replication } = newest;
  const priorities = prioritiesField(described.find((each) => each.priorities !== undefined)?.priorities);
  return { topic, topicId, version, perm, messageType, placement, replication, deleted: false, ...priorities };
}

/**
 * Returns the record for a topic to create.
 * @param brokerNames broker groups for a new topic
 * @param incarnation id for a new topic
 * @param named whether the caller chose the groups: an existing topic must then be on all of them. Otherwise it may be
 *   older than some groups
 * @throws LedgerError TOPIC_EXISTS if the topic exists with another definition
 */
export function planCreate(
  topic: string,
  described: readonly TopicDescription[],
  wanted: NewTopic,
  brokerNames: readonly string[],
  incarnation: number,
  named = true,
): RequestBody<'topicPut'> {
  const { queues, perm, messageType, replication } = wanted;
  const placement = sorted(brokerNames.map((brokerName) => ({ brokerName, queues })));
  const fields = { placement, perm, messageType, replication, ...prioritiesField(wanted.priorities) };
  const created = withValidPriorities({ topic, topicId: incarnation, version: 1, ...fields, deleted: false });
  if (described.length === 0) return created;
  const known = newestRecord(topic, described);
  const isGiven = (field: string): boolean => wanted.given?.includes(field) ?? true;
  if (isGiven('priorities') && known.priorities !== wanted.priorities)
    throw new LedgerError('TOPIC_EXISTS', fixedPrioritiesText(known));
  const places = named ? placement.map(({ brokerName }) => placeIn(known, brokerName)) : known.placement;
  const differences = [
    isGiven('perm') && known.perm !== perm && 'another permission',
    isGiven('messageType') && known.messageType !== messageType && `the type ${known.messageType}`,
    replication !== 0 && known.replication !== replication && 'another replication',
    ...places.map((place) =>
      place === undefined
        ? 'other broker groups'
        : isGiven('queues') && place.queues !== queues && counted(place.queues, 'queue'),
    ),
  ];
  const difference = differences.find((text) => text !== false);
  if (difference !== undefined)
    throw new LedgerError(
      'TOPIC_EXISTS',
      `${topic} exists with another definition; use topic update to change it, or omit the setting to accept ${difference}`,
    );
  // Send the existing record again, for groups that missed it.
  return known;
}

/**
 * @param brokerNames broker groups whose number of queues changes, including new ones for the topic; undefined: all
 * that have it
 */
export function planUpdate(
  topic: string,
  described: readonly TopicDescription[],
  change: TopicChange,
  brokerNames: readonly string[] | undefined,
): RequestBody<'topicPut'> {
  const known = newestRecord(topic, described);
  if (change.priorities !== undefined && change.priorities !== known.priorities)
    throw new LedgerError('BAD_REQUEST', fixedPrioritiesText(known));
  const { queues = brokerNames === undefined ? undefined : known.priorities } = change;
  let { placement } = known;
  if (brokerNames !== undefined && queues === undefined)
    throw new LedgerError('BAD_REQUEST', 'the number of queues for the broker group is missing');
  if (queues !== undefined) {
    const named = brokerNames ?? placement.map(({ brokerName }) => brokerName);
    for (const brokerName of named) {
      const old = placeIn(known, brokerName);
      if (old !== undefined && old.queues > queues)
        throw new LedgerError(
          'BAD_REQUEST',
          `${topic} has ${old.queues} queues in broker group ${brokerName}; queues cannot be removed`,
        );
    }
    // A group that was drained takes messages again when it is named.
    const kept = placement.filter(({ brokerName }) => !named.includes(brokerName));
    const changed = named.map((brokerName) => {
      const old = brokerNames === undefined ? placeIn(known, brokerName) : undefined;
      return { ...old, brokerName, queues };
    });
    placement = sorted([...kept, ...changed]);
  }
  const perm = change.perm ?? known.perm;
  const replication = change.replication ?? known.replication;
  const messageType = change.messageType ?? known.messageType;
  return withValidPriorities(changedTo(known, { placement, perm, messageType, replication }));
}

/** The broker groups whose queues `record` opens for sends: further ones, and drained ones. */
export function openedBy(record: RequestBody<'topicPut'>, known: RequestBody<'topicPut'>): string[] {
  const isOpen = (place: TopicShare | undefined): boolean => place !== undefined && place.perm !== READ_ONLY;
  return record.placement
    .filter((place) => isOpen(place) && !isOpen(placeIn(known, place.brokerName)))
    .map(({ brokerName }) => brokerName);
}

/** Whether two records differ at most in their versions. */
export function isSameDefinition(a: RequestBody<'topicPut'>, b: RequestBody<'topicPut'>): boolean {
  const textOf = ({ topicId, perm, messageType, replication, placement }: RequestBody<'topicPut'>): string =>
    JSON.stringify([
      topicId,
      perm,
      messageType,
      replication,
      placement.map((place) => [place.brokerName, place.queues, place.perm]),
    ]);
  return textOf(a) === textOf(b);
}

/** The same record, with queues that take no sends in these broker groups. */
export function closedIn(record: RequestBody<'topicPut'>, brokerNames: readonly string[]): RequestBody<'topicPut'> {
  return {
    ...record,
    placement: record.placement.map((place) =>
      brokerNames.includes(place.brokerName) ? { ...place, perm: READ_ONLY } : place,
    ),
  };
}

export function fixedPrioritiesText({ topic, priorities }: Pick<TopicDescription, 'topic' | 'priorities'>): string {
  return `${topic} exists with ${priorities ?? 'no'} priorities, and their number is fixed: create another topic, or delete this one first`;
}

/** @throws LedgerError BAD_REQUEST */
function withValidPriorities(record: RequestBody<'topicPut'>): RequestBody<'topicPut'> {
  const fault = prioritiesFault(record.topic, record);
  if (fault !== null) throw new LedgerError('BAD_REQUEST', fault);
  return record;
}

/** One tombstone for each incarnation that was found. @throws LedgerError TOPIC_NOT_FOUND */
export function planDelete(topic: string, described: readonly TopicDescription[]): RequestBody<'topicPut'>[] {
  if (described.length === 0) throw topicNotFound(topic);
  const incarnations = [...new Set(described.map(({ topicId }) => topicId))];
  return incarnations.map((topicId) => {
    const known = newestRecord(
      topic,
      described.filter((each) => each.topicId === topicId),
    );
    return { ...known, version: known.version + 1, deleted: true };
  });
}

/** Makes the queues on a broker group read-only. @returns null if there is nothing to change */
export function planDrain(
  topic: string,
  described: readonly TopicDescription[],
  brokerName: string,
): RequestBody<'topicPut'> | null {
  const known = newestRecord(topic, described);
  if (placeIn(known, brokerName) === undefined || placeIn(known, brokerName)?.perm === READ_ONLY) return null;
  const placement = known.placement.map((place) =>
    place.brokerName === brokerName ? { ...place, perm: READ_ONLY } : place,
  );
  if (placement.every(({ perm }) => perm === READ_ONLY))
    throw new LedgerError(
      'BAD_REQUEST',
      `all queues of ${topic} are in broker group ${brokerName}: add queues in another group first (topic update), or delete the topic`,
    );
  return changedTo(known, { placement });
}

/** Makes the queues on a drained broker group writable again. @returns null if there is nothing to change */
export function planOpen(
  topic: string,
  described: readonly TopicDescription[],
  brokerName: string,
): RequestBody<'topicPut'> | null {
  const known = newestRecord(topic, described);
  if (placeIn(known, brokerName)?.perm !== READ_ONLY) return null;
  const open = ({ brokerName: name, queues }: TopicShare): TopicShare => ({ brokerName: name, queues });
  return changedTo(known, {
    placement: known.placement.map((place) => (place.brokerName === brokerName ? open(place) : place)),
  });
}

/** Removes a broker group from the placement, with the messages in its queues. @returns null if it is not in it */
export function planRemove(
  topic: string,
  described: readonly TopicDescription[],
  brokerName: string,
): RequestBody<'topicPut'> | null {
  const known = newestRecord(topic, described);
  const placement = known.placement.filter((place) => place.brokerName !== brokerName);
  if (placement.length === known.placement.length) return null;
  if (placement.length === 0)
    throw new LedgerError(
      'BAD_REQUEST',
      `all queues of ${topic} are in broker group ${brokerName}: add queues in another group first (topic update), or delete the topic`,
    );
  return changedTo(known, { placement });
}

/** Whether no other broker group takes the topic's messages. */
export function isOnlyOpenIn({ placement }: Pick<TopicDescription, 'placement'>, brokerName: string): boolean {
  const open = placement.filter(({ perm }) => perm !== READ_ONLY);
  return open.length === 1 && open[0]?.brokerName === brokerName;
}

/** Whether the topic is drained on a broker group. */
export function isDrained(description: TopicDescription, brokerName: string): boolean {
  const place = description.placement.find((each) => each.brokerName === brokerName);
  return place?.perm === READ_ONLY;
}

function changedTo(known: RequestBody<'topicPut'>, change: Partial<RequestBody<'topicPut'>>): RequestBody<'topicPut'> {
  return { ...known, ...change, version: known.version + 1 };
}

function placeIn({ placement }: RequestBody<'topicPut'>, brokerName: string): TopicShare | undefined {
  return placement.find((place) => place.brokerName === brokerName);
}

function sorted(placement: readonly TopicShare[]): TopicShare[] {
  return [...placement].sort((a, b) => (a.brokerName < b.brokerName ? -1 : 1));
}
