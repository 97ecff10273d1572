import { counted } from '../../../base/counted.ts';
import { isRetryTopic } from '../../../protocol/names.ts';
import { PushKind } from '../../../protocol/operations.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Session } from '../../requests/session.ts';

/**
 * Warns a client whose new group has asked for the first message, if retention has already deleted some. A program that
 * builds its state from a topic's history would otherwise take the rest for the whole.
 *
 * Call it when the group's start offsets are committed. That happens once, so nothing needs to record the warning.
 * @param queues the queues in which the group has just begun
 */
export function warnOfDeletedHistory(
  { state }: BrokerContext,
  session: Session,
  group: string,
  queues: Iterable<QueueState>,
): void {
  for (const [topic, ofTopic] of Map.groupBy(queues, (queue) => queue.topic.name)) {
    const deleted = ofTopic.reduce((sum, queue) => sum + queue.nextOffset - queue.messageCount, 0);
    if (deleted === 0 || isRetryTopic(topic)) continue;

    const cause = `consumer group ${group} is new in ${topic}, and does not get its whole history: retention has deleted ${counted(deleted, 'message')} in broker group ${state.brokerName}`;
    const remedy = `To keep messages longer, run \`ledgermq retention set ${topic} --hours HOURS --max-bytes SIZE\``;
    session.push(PushKind.groupWarning, { group, topic, text: `${cause}. ${remedy}` });
  }
}
