import { LedgerError } from '../../../protocol/errors.ts';
import { checkTopicName, checkUserGroupName } from '../../../protocol/names.ts';
import type { GroupJoinRequest } from '../../../protocol/operations/groups.ts';
import { MAX_MEMBER_NAME_CHARACTERS, StateLimits } from '../../limits.ts';
import type { Session } from '../../requests/session.ts';
import { nameRefusal } from '../../state/name-refusal.ts';
import type { ConfiguredQueue } from './state/assignment/types.ts';
import { type Join, NO_FILTER_HASH } from './state/groups.ts';

/** Maximum length of all queue and zone names in one join: every replica stores them for each member. */
const MAX_SAID_CHARACTERS = 128 * 1024;

function byText(a: string, b: string): number {
  if (a < b) return -1;
  return a > b ? 1 : 0;
}

const sortedSet = (texts: readonly string[]): string[] => [...new Set(texts)].sort();

/** Whether a gateway joins for one of RocketMQ's classic clients. Such a member gets no queues from the broker. */
const isOfClient = ({ strategy, address }: GroupJoinRequest): boolean =>
  strategy === 'byClients' || (strategy === 'broadcasting' && address !== undefined);

/** Validates a join before it is proposed, independent of the group's state. @returns null if it is valid */
export function joinRefusal(request: GroupJoinRequest): LedgerError | null {
  const { group, member, topics, queues = [], brokerZones = [], machineRooms = [] } = request;
  const name = nameRefusal(() => {
    checkUserGroupName(group);
    for (const topic of topics) checkTopicName(topic);
  });
  if (name !== null) return name;
  if (member.length === 0 || member.length > MAX_MEMBER_NAME_CHARACTERS)
    return new LedgerError('BAD_NAME', 'the member name must have 1 to 255 characters');
  if ((topics.length === 0 && !isOfClient(request)) || topics.length > StateLimits.maxTopicsPerMember)
    return new LedgerError(
      'BAD_REQUEST',
      `a member subscribes to 1 to ${StateLimits.maxTopicsPerMember} topics, not ${topics.length}`,
    );
  if (queues.length > StateLimits.maxConfiguredQueuesPerMember)
    return new LedgerError(
      'BAD_REQUEST',
      `a member can name at most ${StateLimits.maxConfiguredQueuesPerMember} queues`,
    );
  if (brokerZones.length > StateLimits.maxPlaces || machineRooms.length > StateLimits.maxPlaces)
    return new LedgerError('BAD_REQUEST', `a member can name at most ${StateLimits.maxPlaces} zones`);
  const said = [
    ...queues.flatMap((queue) => [queue.topic, queue.brokerName]),
    ...brokerZones.flatMap(Object.values),
    ...machineRooms,
  ];
  if (said.reduce((sum, text) => sum + text.length, 0) > MAX_SAID_CHARACTERS)
    return new LedgerError(
      'BAD_REQUEST',
      `the names of queues and zones can have at most ${MAX_SAID_CHARACTERS} characters together`,
    );
  if (new Set(brokerZones.map(({ brokerName }) => brokerName)).size < brokerZones.length)
    return new LedgerError('BAD_REQUEST', 'brokerZones names a broker group twice; it can be in one zone only');
  return null;
}

/**
 * Makes the log command for a join. A join that needs no newer field uses the oldest command, which every feature level
 * can apply. Lists are sorted, so that equal lists of two members compare as equal.
 */
export function joinCommand(request: GroupJoinRequest, session: Session, sessionTimeoutMs: number): Join {
  const { group, member, strategy, queues = [], brokerZones = [], machineRooms = [], retries = false } = request;
  // Queues do not move between broadcasting members, so each may have its own filters.
  const { filterHash = NO_FILTER_HASH } = strategy === 'broadcasting' ? {} : request;
  const common = { group, member, address: session.address, topics: sortedSet(request.topics), sessionTimeoutMs };
  if (strategy === 'byClients' || (strategy === 'broadcasting' && isOfClient(request)))
    return { type: 'groupJoinClient', ...common, address: request.address ?? session.address, strategy, retries };
  if (strategy === 'sticky' && !retries) return { type: 'groupJoin', ...common, strategy };
  return {
    type: 'groupJoinBy',
    ...common,
    strategy,
    zone: session.zone,
    queues: (strategy === 'byConfig' ? queues : [])
      .map(({ topic, brokerName, queueId }): ConfiguredQueue => [topic, brokerName, queueId])
      .sort((a, b) => byText(a[0], b[0]) || byText(a[1], b[1]) || a[2] - b[2]),
    brokerZones: brokerZones
      .map(({ brokerName, zone }) => [brokerName, zone] as const)
      .sort((a, b) => byText(a[0], b[0])),
    machineRooms: sortedSet(machineRooms),
    retries,
    filterHash,
  };
}
