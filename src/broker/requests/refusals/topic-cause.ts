import type { ErrorCode } from '../../../protocol/errors.ts';
import { ReplicationMode } from '../../../protocol/operations/send.ts';
import { isPerm, Perm } from '../../../protocol/perm.ts';
import { prioritiesFault } from '../../../protocol/priorities.ts';
import type { TopicRecord } from '../../../routing/records.ts';
import type { BrokerContext } from '../../context.ts';
import { StateLimits } from '../../limits.ts';
import { causeOf } from './causes.ts';
import { topicLimitCause } from './group-limits.ts';

/** What a request asks of a topic in this broker group. A field that it leaves as it is, is missing or -1. */
interface TopicChange {
  readonly topic: string;
  readonly queues?: number;
  readonly perm?: number;
  readonly replication?: number;
  readonly messageType?: string;
}

const replicationText = (mode: number): string =>
  Object.entries(ReplicationMode).find(([, number]) => number === mode)?.[0] ?? `${mode}`;

/** The text for a refused creation, change or deletion of a topic. */
function topicCause(context: BrokerContext, code: ErrorCode, change: TopicChange): string {
  const { state } = context;
  const { topic: name, queues = 0 } = change;
  const topic = state.topics.named(name);
  if (code === 'TOO_MANY') {
    const tombstones = `broker group ${state.brokerName} keeps ${StateLimits.maxTombstones} deleted topics, the maximum, until the other broker groups confirm them; \`ledgermq cluster status\` shows groups that are down`;
    return (queues > 0 ? topicLimitCause(state, name, queues) : null) ?? tombstones;
  }
  if (code === 'BAD_REQUEST') return valueFault(context, change) ?? causeOf(context, code, change);
  if (code !== 'TOPIC_CONFLICT') return causeOf(context, code, change);
  if (topic === undefined)
    return `an earlier topic ${name} was deleted, and not all broker groups have confirmed that; try again. \`ledgermq cluster status\` shows groups that are down`;
  return `another client has changed ${name}, which has version ${topic.version} in broker group ${state.brokerName}, or has deleted it and created it again; look at \`ledgermq topic describe ${name}\` and repeat the change`;
}

/** Like topicCause(), for a topic's record, which also has the queues of the other broker groups. */
export function recordCause(context: BrokerContext, code: ErrorCode, record: TopicRecord): string {
  const { name, placement, deleted, perm, replication, messageType } = record;
  const all = placement.reduce((sum, { queues }) => sum + queues, 0);
  const own = placement.find(({ brokerName }) => brokerName === context.state.brokerName)?.queues ?? -1;
  const change = { topic: name, queues: deleted ? -1 : own, perm, replication, messageType };
  if (code !== 'BAD_REQUEST') return topicCause(context, code, change);
  if (all > StateLimits.maxPlacedQueues)
    return `${name} would have ${all} queues, and a topic can have ${StateLimits.maxPlacedQueues} in all broker groups together: ask for fewer (--queues)`;
  return (
    prioritiesFault(name, record) ??
    valueFault(context, change) ??
    `the record of ${name} needs an incarnation and a version from 1 to 2^52, and 1 to ${StateLimits.maxPlaces} different broker groups, sorted by name, with 1 to ${StateLimits.maxQueuesPerTopic} queues each`
  );
}

/** Which value of the change is not allowed; null if all are. */
function valueFault({ state }: BrokerContext, change: TopicChange): string | null {
  const { topic: name, queues = -1, perm = -1, replication = -1, messageType } = change;
  const topic = state.topics.named(name);
  if (queues !== -1 && !(Number.isInteger(queues) && queues >= 1 && queues <= StateLimits.maxQueuesPerTopic))
    return `a topic has 1 to ${StateLimits.maxQueuesPerTopic} queues in a broker group, not ${queues}`;
  if (perm !== -1 && !isPerm(perm)) return `perm must be from 0 to ${Perm.readWrite}, not ${perm}`;
  if (replication !== -1 && !(replication >= ReplicationMode.leader && replication <= ReplicationMode.all))
    return `replication must be leader, quorum or all, not ${replicationText(replication)}`;
  if (messageType !== undefined && messageType !== 'normal' && messageType !== 'fifo')
    return `the type must be normal or fifo, not ${messageType}`;
  if (topic === undefined) return null;
  if (topic.priorities > 0 && queues !== -1 && queues !== topic.priorities)
    return prioritiesFault(name, { ...topic, placement: [{ queues }] });
  if (queues !== -1 && queues < topic.queues.length)
    return `${name} has ${topic.queues.length} queues in broker group ${state.brokerName} and cannot shrink to ${queues}, because their messages would be lost: create another topic`;
  return null;
}
