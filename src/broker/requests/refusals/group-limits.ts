/**
 * The texts of TOO_MANY for topics and consumer groups: which limit of the state is reached, and what helps.
 */
import { dlqTopicOf, retryTopicOf } from '../../../protocol/names.ts';
import { StateLimits } from '../../limits.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';

const UNUSED_GROUPS = 'delete unused consumer groups (`ledgermq group delete NAME`), or lower groupIdleHours';
const FEWER_RETRIES = 'fix what makes them fail, or lower maxAttempts or the retry delays';
const STUCK_PARTS =
  'A delayed or retried part that is behind them in this queue cannot run: remove some waiting jobs, and give parts a queue of their own';

export const SENT_BACK_CAUSE = `too many messages have failed behind an unfinished one: the limit is ${StateLimits.maxSentBackPerQueue} for a consumer group in one queue, and ${StateLimits.maxSentBack} for all groups together. Finish the earlier message; \`ledgermq group explain GROUP\` shows it`;

/** Why the broker group has no capacity for another topic with this many queues; null if it has. */
export function topicLimitCause(
  { topics, brokerName }: BrokerStateMachine,
  topic: string,
  queues: number,
): string | null {
  const remedy = 'delete unused topics (`ledgermq topic delete TOPIC`), or add a broker group';
  const old = topics.named(topic);
  const added = queues - (old?.queues.length ?? 0);
  if (old === undefined && topics.count >= StateLimits.maxTopics)
    return `cannot create ${topic}: broker group ${brokerName} has ${StateLimits.maxTopics} topics, the maximum, with those for retries and dead letters; ${remedy}`;
  if (topics.queueCount + added <= StateLimits.maxQueues) return null;
  return `${topic} needs ${added} more queues, but broker group ${brokerName} has ${topics.queueCount} of at most ${StateLimits.maxQueues}: ask for fewer (--queues), ${remedy}`;
}

/**
 * The limits that a consumer group has reached. A request can run into several, and apply does not tell which one it
 * met first.
 */
export function groupLimitCause(state: BrokerStateMachine, group: string, topic: string, queueId: number): string {
  const { groups, pop, topics, brokerName } = state;
  const reached: string[] = [];
  const full = groups.fullText(group);
  if (full !== undefined) return full;
  if (groups.offsetCount >= StateLimits.maxOffsets)
    reached.push(
      `broker group ${brokerName} keeps ${StateLimits.maxOffsets} offsets, the maximum, one for each consumer group and queue: ${UNUSED_GROUPS}`,
    );
  if (pop.queueCount >= StateLimits.maxPopQueues)
    reached.push(
      `workers use ${StateLimits.maxPopQueues} pairs of group and queue in broker group ${brokerName}, the maximum: ${UNUSED_GROUPS}`,
    );
  const { id = -1, queues = [] } = topics.named(topic) ?? {};
  const sleeping = queues.reduce((sum, queue) => sum + (pop.queue(group, id, queue.queueId)?.sleepingCount ?? 0), 0);
  const isAtLimit =
    pop.checkpointCount >= StateLimits.maxPopCheckpoints || pop.retryCount(group, id) >= StateLimits.maxPopRetries;
  if (isAtLimit && 2 * sleeping > pop.retryCount(group, id))
    return `${sleeping} jobs of ${topic} wait for other jobs, the most that broker group ${brokerName} has room for, so consumer group ${group} gets no new ones. ${STUCK_PARTS}`;
  if (pop.checkpointCount >= StateLimits.maxPopCheckpoints)
    reached.push(
      `broker group ${brokerName} has ${StateLimits.maxPopCheckpoints} unacknowledged deliveries and waiting retries, the maximum: acknowledge messages, or ${FEWER_RETRIES}`,
    );
  if (pop.retryCount(group, id) >= StateLimits.maxPopRetries)
    reached.push(
      `${StateLimits.maxPopRetries} messages of ${topic} wait for a retry in consumer group ${group}, the maximum, so it gets no new ones: ${FEWER_RETRIES}`,
    );
  const perQueue = `consumer group ${group} can have ${StateLimits.maxPopCheckpointsPerQueue} unacknowledged deliveries in a queue: acknowledge messages, or pop more at a time`;
  const isFull = (each: number): boolean =>
    pop.deliveryCount(pop.queue(group, id, each)) >= StateLimits.maxPopCheckpointsPerQueue;
  if (queueId < 0 ? queues.some((queue) => isFull(queue.queueId)) : isFull(queueId)) reached.push(perQueue);
  const missing = [dlqTopicOf(group), retryTopicOf(group)].find((name) => topics.named(name) === undefined);
  const noTopic = missing === undefined ? null : topicLimitCause(state, missing, 1);
  // Acknowledgements may have made room in the queue since the refusal.
  return reached.length > 0 ? reached.join('; also, ') : (noTopic ?? perQueue);
}
