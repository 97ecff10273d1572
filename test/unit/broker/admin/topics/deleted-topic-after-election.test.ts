import { expect, test } from 'vitest';
import type { AppliedTopic, TopicRecord } from '../../../../../src/routing/records.ts';
import { ORDERS, proposedOnHearing } from '../../../../tools/support/heard-topics.ts';

/**
 * Seen: a deleted topic reappeared, empty. Two broker groups had deleted it, confirmed this to each other and dropped
 * their tombstones.
 *
 * Mechanism: 38 ms later one group's leadership moved to a replica that had not yet received the other group's deletion
 * by gossip. It had no record of the topic, received the older one, and created the topic again. The other group would
 * have followed.
 *
 * Prevented: once a group has gossiped that an incarnation is deleted, its leader ignores all other records of that
 * incarnation.
 */
const deleted: TopicRecord = { ...ORDERS, version: 2, deleted: true };

/** @returns the proposals of group b's new leader, which has no record of the topic and has received this gossip */
function proposedBy(applied: readonly AppliedTopic[]): object[] {
  const topics = { record: () => null, gone: () => null, allGone: () => [] };
  const state = { brokerName: 'b', topics, pastTopics: { has: () => false }, givenUp: new Set() };
  return proposedOnHearing(state, 'b', applied);
}

test('a new leader that heard late of the other groups does not bring back what its own group has deleted', () => {
  const late = { brokerName: 'a', logIndex: 10, record: ORDERS };
  const own = { brokerName: 'b', logIndex: 20, record: deleted };
  expect(proposedBy([late, own])).toEqual([]);
  expect(proposedBy([late])).toHaveLength(1);
  expect(proposedBy([{ ...late, record: { ...ORDERS, incarnation: 8 } }, own])).toHaveLength(1);
});
