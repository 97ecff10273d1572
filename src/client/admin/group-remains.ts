import { counted } from '../../base/counted.ts';
import { isRetryTopic, RETRY_TOPIC_PREFIX } from '../../protocol/names.ts';
import type { DelayListResponse } from '../../protocol/operations/delays.ts';
import type { GroupQueue } from '../../protocol/operations/groups.ts';
import { messagesIn, type TopicDescription } from '../../protocol/operations/topics.ts';
import { Op, type RequestOp, type Requests, type Responses } from '../../protocol/operations.ts';
import { ADMIN_TIMEOUT_MS, type GroupPort } from './every-group.ts';
import { isDrained } from './topic-plan.ts';

/** Maximum number of reasons in one error message. */
const MAX_NAMED = 8;
/** The leader may have to read a million timers to find that all are cancelled. */
const COUNT_TIMEOUT_MS = 120_000;

/** Returns the reasons why a broker group cannot be removed, as text. */
export async function leftOn(port: GroupPort, brokerName: string): Promise<string[]> {
  const ask = async <O extends RequestOp>(op: O, body: Requests[O], timeoutMs = ADMIN_TIMEOUT_MS): Promise<Responses[O]> =>
    (await port.askLeader(brokerName, op, body, timeoutMs)).body;
  const { topics } = await ask(Op.topicList, { topics: [] });
  const open = topics.filter((topic) => !isDrained(topic, brokerName));
  if (open.length > 0) return open.slice(0, MAX_NAMED).map(({ topic }) => `${topic} still takes messages there, drain it first`);
  const countWaiting = async (): Promise<string | null> =>
    waitingText(await ask(Op.delayList, { maxBuckets: 0, countsWaiting: true }, COUNT_TIMEOUT_MS));
  // Before and after the lags: a message that becomes due or fails meanwhile would be in neither answer.
  const waitedBefore = await countWaiting();
  const { groups } = await ask(Op.groupList, {});
  const left: string[] = [];
  const read = new Set<string>();
  for (const { group, lag } of groups) {
    const { queues } = await ask(Op.groupDescribe, { group });
    for (const { topic } of queues) read.add(topic);
    const messages = lag + countUnbegun(queues, topics);
    if (messages > 0) left.push(`group ${group} has ${counted(messages, 'message')} to consume`);
  }
  for (const { topic, queues } of topics) {
    const messages = messagesIn(queues);
    if (messages > 0 && !read.has(topic)) left.push(`no consumer group has read the ${counted(messages, 'message')} of ${topic}`);
  }
  const waiting = (await countWaiting()) ?? waitedBefore;
  if (waiting !== null) left.push(waiting);
  const { total } = await ask(Op.transactionList, { producerGroup: '', after: -1, limit: 1 });
  if (total > 0) left.push(`it has ${counted(total, 'message')} in open transactions`);
  return left.length > MAX_NAMED ? [...left.slice(0, MAX_NAMED), `and ${left.length - MAX_NAMED} more`] : left;
}

/** Retries are stored as delayed messages. Brokers of earlier releases count a cancelled one until its delivery time, and name no topics. */
function waitingText({ levels, timers, waiting, waitingIn = [] }: DelayListResponse): string | null {
  const messages = waiting ?? levels.reduce((sum, { pending }) => sum + pending, timers);
  if (messages === 0) return null;

  const kinds = waitingIn
    .slice(0, MAX_NAMED)
    .map(({ topic, origin }) =>
      isRetryTopic(topic) ? `retries of group ${topic.slice(RETRY_TOPIC_PREFIX.length)} in ${origin}` : `delayed in ${topic}`,
    );
  if (waitingIn.length > MAX_NAMED) kinds.push('and more');
  const what = kinds.join(', ') || 'delayed, or retries';
  return `it has ${counted(messages, 'message')} for later (${what})`;
}

/** Messages in the queues that were added to a group's topics while it was stopped. Brokers of earlier releases omit them from its lag. */
function countUnbegun(begun: readonly GroupQueue[], topics: readonly TopicDescription[]): number {
  const byTopic = Map.groupBy(begun, ({ topic }) => topic);
  let messages = 0;
  for (const { topic, queues } of topics.filter((each) => byTopic.has(each.topic))) {
    const ids = new Set(byTopic.get(topic)?.map(({ queueId }) => queueId));
    messages += messagesIn(queues.filter(({ queueId }) => !ids.has(queueId)));
  }
  return messages;
}
