import { GROUP_MARKS } from '../../../protocol/group-mark.ts';
import { Perm } from '../../../protocol/perm.ts';
import type { TopicRecord } from '../../../routing/records.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { topicShareOf } from './state/topic-records.ts';

/**
 * Protects messages from a topic's record that omits this broker group by mistake. Applying it would delete the queues
 * here. An intended removal closes the queues first, so if they are still open, the record's author did not know of
 * them. The leader checks this before it proposes a record from a client or from gossip.
 * @returns why the record must not be proposed; null if it may be
 */
export function overlookedQueues(state: BrokerStateMachine, record: TopicRecord): string | null {
  const { brokerName, timers, topics, transactions } = state;
  if (record.deleted || topicShareOf(record.placement, brokerName) !== undefined) return null;
  const topic = topics.named(record.name);
  if (topic === undefined || topics.verdict(record, false) !== 'drop') return null;

  // The omission is intended if an operator has removed this broker group while it was running. A group that was *given
  // up* has the same mark, but was removed while it was down. Such a group deletes nothing when it returns, so that
  // an operator can take it back or salvage its log (`../../rescaling/given-up/service.ts`).
  if (GROUP_MARKS[state.setting('groupMark')] === 'removed' && !state.givenUp.has(brokerName)) return null;
  // The queues here are closed already, as before an intended removal.
  if (topicShareOf(topic.placement, brokerName)?.perm === Perm.read) return null;

  // Timers are not counted by topic, so any one may be for these queues.
  const mayGetMessages = !timers.levels.isEmpty || timers.wheel.pending > 0 || transactions.halfMessages.size > 0;
  if (!mayGetMessages && topic.queues.every(({ messageCount }) => messageCount === 0)) return null;

  const keep = `'ledgermq topic update ${topic.name} --group ${brokerName} --queues ${topic.queues.length}'`;
  const giveUp = `'ledgermq cluster remove ${brokerName} --force'`;
  return `a change of ${topic.name} omits its queues in broker group ${brokerName}, and would delete their messages: add them again with ${keep}, or give up that whole group with ${giveUp}`;
}
