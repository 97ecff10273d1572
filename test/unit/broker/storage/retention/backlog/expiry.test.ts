import { expect, test } from 'vitest';
import { queueKey } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { Property } from '../../../../../../src/protocol/properties.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { DAY, SmallDisks } from './small-disks.ts';

const MINUTE = 60_000;

/**
 * Six segments and a half of jobs, of which the group `g` has finished none.
 * @param livesMs by offset; the others live for a minute
 */
function withJobs(livesMs: Readonly<Record<number, number | null>> = {}): SmallDisks {
  const disks = new SmallDisks();
  disks.place('g', 0);
  for (let offset = 0; offset < 26; offset++) {
    const lifeMs = offset in livesMs ? livesMs[offset] : MINUTE;
    const properties =
      lifeMs == null ? [] : [[Property.expiresAtMs, String(disks.broker.replica.logTimeMs() + lifeMs)] as const];
    disks.broker.sent(disks.session, 'jobs', 0, makeBatch({ bodyBytes: 14_000, properties: [properties] }));
  }
  return disks;
}

const offsetOf = (disks: SmallDisks): number | undefined => disks.state.groups.named('g')?.offsets.get(queueKey(1, 0));

test('the expired messages of a stopped group do not pin the log, and count as expired', async () => {
  const disks = withJobs();
  await disks.check(4);
  expect([disks.deletedSegments, offsetOf(disks), disks.drops]).toEqual([6, 24, []]);
  expect(await disks.ask(Op.groupDescribe, { group: 'g' })).toMatchObject({ expired: 24 });
  disks.expectSameElsewhere();
});

test('a message that lives stops the group, until it has expired, too', async () => {
  const disks = withJobs({ 5: 5 * DAY, 13: null });
  await disks.check(4);
  expect(offsetOf(disks)).toBe(5);
  await disks.check(2);
  expect(offsetOf(disks)).toBe(13);
});

test('popped jobs expire when no worker has them any more', async () => {
  const disks = withJobs();
  await disks.pop({ maxMessages: 2, invisibleMs: 60 * MINUTE });
  disks.run({ type: 'setSetting', name: 'retentionMs', value: MINUTE });
  await disks.check(1 / 48);
  expect(disks.deletedSegments).toBe(0);
  await disks.check(1);
  expect([disks.deletedSegments, disks.state.pop.isPopping('g')]).toEqual([6, false]);
});

test('a member skips expired messages itself, unless its group is paused', async () => {
  const disks = withJobs();
  disks.run({
    type: 'groupJoin',
    group: 'g',
    member: 'm',
    address: '',
    topics: ['jobs'],
    strategy: 'sticky',
    sessionTimeoutMs: 300_000,
  });
  await disks.check(4);
  expect(offsetOf(disks)).toBe(0);
  disks.run({ type: 'groupPause', group: 'g', forMs: 0, isBackOff: false });
  await disks.check();
  expect(offsetOf(disks)).toBe(24);
});

test('a group that was moved back meanwhile is not skipped', () => {
  const disks = withJobs();
  disks.run({ type: 'backlogExpire', group: 'g', topicId: 1, queueId: 0, from: 4, to: 8 });
  expect(offsetOf(disks)).toBe(0);
});
