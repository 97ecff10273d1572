/**
 * The members of a self-assigned group, who share out the queues themselves, may subscribe to different topics. A
 * member then never reads its share of a topic to which it does not subscribe. These functions find such topics, for
 * the lag of a group and for `ledgermq cluster check`.
 */

import type { Budget, Task } from '../../../base/task.ts';
import type { PartlyRead } from '../../../protocol/operations/diagnosis.ts';
import type { GroupState, MemberState } from './state/groups.ts';

/** By topic: the names of the members that subscribe to it. */
export function* subscribersOf(members: readonly MemberState[], budget: Budget): Task<Map<string, string[]>> {
  const byTopic = new Map<string, string[]>();
  for (const { name, topics } of members) {
    for (const topic of topics) {
      byTopic.getOrInsert(topic, []).push(name);
    }
    if (budget.shouldYield(topics.length)) yield;
  }
  return byTopic;
}

/** The topics to which only some members subscribe. */
export function* partlyReadTopics(group: GroupState, budget: Budget): Task<PartlyRead[]> {
  const members = [...group.members.values()];
  const rows: PartlyRead[] = [];
  for (const [topic, names] of yield* subscribersOf(members, budget)) {
    if (names.length === members.length) continue;
    // Both lists have the same order.
    const { name: other } = members.find(({ name }, at) => name !== names[at]) as MemberState;
    rows.push({
      group: group.name,
      topic,
      members: members.length,
      subscribers: names.length,
      subscriber: names[0] as string,
      other,
    });
    if (budget.shouldYield(names.length)) yield;
  }
  return rows;
}
