import type { ErrorCode } from '../../../protocol/errors.ts';
import { noTopicText } from '../../../protocol/names.ts';
import type { BrokerContext } from '../../context.ts';
import { StateLimits } from '../../limits.ts';
import { samePlan } from '../../streams/groups/state/assignment/assign.ts';
import type { AssignmentPlan } from '../../streams/groups/state/assignment/types.ts';
import {
  type GroupState,
  type Join,
  type MemberState,
  NO_FILTER_HASH,
  planOf,
} from '../../streams/groups/state/groups.ts';
import type { Session } from '../session.ts';
import { causeOf, listed, lockedText } from './causes.ts';

/** The text for a join that apply has refused. */
export function joinCause(context: BrokerContext, session: Session, code: ErrorCode, join: Join): string {
  const { groups, pop } = context.state;
  const group = groups.named(join.group);
  if (code === 'TOPIC_NOT_FOUND') return join.topics.map(noTopicText).join(', ');
  if (code === 'TOO_MANY' && group !== undefined)
    return `consumer group ${join.group} has ${StateLimits.maxMembersPerGroup} members, the maximum: run fewer consumers with a higher concurrency, or use workers`;
  if (code !== 'GROUP_MODE_CONFLICT') return causeOf(context, code, { group: join.group, member: join.member });
  if (context.state.controls.isLimited(join.group))
    return `consumer group ${join.group} has a limit, which applies only to workers and RocketMQ's gRPC clients: use a worker, or remove the limit (\`ledgermq group limit ${join.group} --topic TOPIC --remove\`)`;
  if (pop.isPopping(join.group) || group === undefined)
    return `workers or RocketMQ's gRPC clients are handling messages of consumer group ${join.group}: stop them first, or use another group. Their waiting retries count, too, until they are due or you run them early`;
  const remedy = `All members of a group need the same subscriptions, mode and strategy: compare the options in the two programs. To change them, stop the other members first (\`ledgermq group describe ${group.name}\` shows who they are, but no filters), or use another group`;
  const isSeen = (topic: string): boolean => context.access.seesTopic(session, topic);
  for (const other of group.members.values()) {
    const difference = other.name === join.member ? null : differenceOf(group, other, join, isSeen);
    if (difference !== null)
      return `member ${other.name} at ${other.address} of consumer group ${group.name} ${difference}. ${remedy}`;
  }
  if (group.locks !== null) return lockedText(group.name);
  return `the members of consumer group ${group.name} that differed from this one have just left; join again`;
}

/** How a member differs from the one that wants to join, as the rest of a sentence; null if it does not. */
function differenceOf(
  { plan }: GroupState,
  other: MemberState,
  join: Join,
  isSeen: (topic: string) => boolean,
): string | null {
  if (!samePlan(plan, planOf(join))) return `uses ${planText(plan)}, and this one ${planText(planOf(join))}`;
  const theirs = new Set(other.topics);
  const ours = new Set(join.topics);
  const onlyTheirs = other.topics.filter((topic) => !ours.has(topic));
  const onlyOurs = join.topics.filter((topic) => !theirs.has(topic));
  const seen =
    onlyTheirs.length > 0 && onlyTheirs.every(isSeen) ? listed(onlyTheirs) : 'topics that this user may not see';
  const differences = [
    ...(onlyTheirs.length > 0 ? [`subscribes to ${seen}, unlike this one`] : []),
    ...(onlyOurs.length > 0 ? [`does not subscribe to ${listed(onlyOurs)}`] : []),
  ];
  if (differences.length > 0) return differences.join(', and ');
  const filterHash = join.type === 'groupJoinBy' ? join.filterHash : NO_FILTER_HASH;
  const isAlike =
    filterHash === NO_FILTER_HASH || other.filterHash === NO_FILTER_HASH || other.filterHash === filterHash;
  return isAlike ? null : `has other tags or another filter expression for ${listed(join.topics)}`;
}

function planText({ strategy, brokerZones, machineRooms }: AssignmentPlan): string {
  if (strategy === 'broadcasting') return 'the mode broadcasting';
  if (strategy === 'byClients') return "RocketMQ's remoting protocol, whose clients share out the queues themselves";
  const zones =
    brokerZones.length === 0 ? '' : ` with brokerZones ${listed(brokerZones.map((pair) => pair.join('=')))}`;
  const rooms = machineRooms.length === 0 ? '' : ` with machineRooms ${listed(machineRooms)}`;
  return `the strategy ${strategy}${zones}${rooms}`;
}
