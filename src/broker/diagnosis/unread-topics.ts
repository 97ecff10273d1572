import type { Task } from '../../base/task.ts';
import { UnitBatch } from '../../log/indexes/consume-queue-types.ts';
import { MAX_DIAGNOSED, type UnreadTopic } from '../../protocol/operations/diagnosis.ts';
import type { BrokerContext } from '../context.ts';
import { oldestTimeMs } from '../offsets/backlog.ts';
import { type TopicState, topicIdOf } from '../topics/state/topics.ts';

/** Replies are read without a group. */
const REPLIES = /-replies$/;
/**
 * Share of the retention from which an unread topic is a problem: with the default, an operator has a day and a half.
 */
const EXPIRING_SHARE = 0.5;

/**
 * Retention keeps a backlog only for a group that has offsets. So the messages of these topics are deleted although
 * their policy is `keep`.
 * @returns the oldest first
 */
export async function findUnreadTopics(context: BrokerContext): Promise<UnreadTopic[]> {
  const { replica, scheduler, state } = context;
  if (!state.backlogPolicies.keepsAny) return [];
  const unit = new UnitBatch(1);
  const found: UnreadTopic[] = [];
  for (const topic of await scheduler.run(withoutReaders(context), { priority: 'background' })) {
    const logTimeMs = replica.logTimeMs();
    let messages = 0;
    let oldestMs = logTimeMs;
    for (const queue of topic.queues) {
      if (queue.minOffset === queue.nextOffset) continue;
      if (scheduler.shouldYield()) await scheduler.pause('background');
      messages += queue.messageCount;
      oldestMs = Math.min(oldestMs, (await oldestTimeMs(queue, 0, unit)) ?? logTimeMs);
    }
    const ageMs = Math.floor(logTimeMs - oldestMs);
    const retentionMs = state.setting('retentionMs');
    if (messages > 0)
      found.push({
        topic: topic.name,
        messages,
        ageMs,
        isExpiring: retentionMs > 0 && ageMs >= EXPIRING_SHARE * retentionMs,
      });
  }
  return found.sort((a, b) => b.ageMs - a.ageMs).slice(0, MAX_DIAGNOSED);
}

/** Leaves out the topics for which an operator has chosen what retention does. */
function* withoutReaders({ scheduler, state }: BrokerContext): Task<TopicState[]> {
  const read = new Set<number | undefined>();
  for (const { offsets, members } of state.groups.all()) {
    for (const key of offsets.keys()) read.add(topicIdOf(key));
    // Broadcasting members have no offsets here.
    for (const topic of members.values().next().value?.topics ?? []) read.add(state.topics.named(topic)?.id);
    if (scheduler.shouldYield(1 + offsets.size)) yield;
  }
  const isOrdinary = (topic: TopicState): boolean =>
    !topic.internal && !REPLIES.test(topic.name) && state.retentions.of(topic) === undefined;
  return state.topics
    .all()
    .filter((topic) => !read.has(topic.id) && isOrdinary(topic) && state.backlogPolicies.keeps(topic));
}
