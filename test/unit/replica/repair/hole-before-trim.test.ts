/**
 * Found by code review: a pull from a replica that had just installed the leader's snapshot could silently skip
 * messages.
 *
 * Mechanism: a replica that needs deleted entries gets the snapshot at the start of the leader's log. This snapshot
 * still includes messages before that start, because the entry that records their deletion comes later. Until that
 * entry was applied, a pull of a deleted message returned the first existing one, however far ahead.
 *
 * Prevented: if the first unit found starts after the requested offset, messages are missing, and the answer is
 * NOT_READY. Once the deletion is applied, the pull is an ordinary one below the minimum offset.
 */

import { expect, test } from 'vitest';
import type { PullResponse } from '../../../../src/protocol/operations/pull.ts';
import { BrokerHarness, makeBatch } from '../../../tools/support/fake-broker.ts';

test('a hole before a trim that is not applied yet is not skipped', async () => {
  const broker = BrokerHarness.ready();
  const session = broker.session();
  for (let i = 0; i < 4; i++) broker.sent(session, 'T', 0, makeBatch({ count: 10, idLow: i }));
  const { rows } = broker.queues.queue('T', 1, 0);
  rows.splice(0, 2);
  const early = broker.pull(session, { offset: 5 });
  await new Promise((resolve) => setImmediate(resolve));
  expect(session.answers.get(early)).toBe('NOT_READY');
  const there = broker.pull(session, { offset: 25 });
  expect((session.answers.get(there) as PullResponse).batches.map(({ baseOffset }) => baseOffset)).toEqual([20, 30]);
});
