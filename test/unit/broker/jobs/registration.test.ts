import { describe, expect, onTestFinished, test } from 'vitest';
import type { QueueState } from '../../../../src/broker/admin/topics/state/topics.ts';
import { StateLimits } from '../../../../src/broker/limits.ts';
import type { QueueBegin } from '../../../../src/protocol/operations/jobs.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { SmallDisks } from '../storage/retention/backlog/small-disks.ts';

const queueOf = (group: string, begin: QueueBegin = 'alone') => ({ topic: 'jobs', group, begin, isTrial: false });

describe('a registered queue', () => {
  test.each([
    [true, [0, 1, 2]],
    [false, []],
  ])('keeps its jobs for a first worker that comes after the retention: %s', async (isRegistered, left) => {
    const disks = new SmallDisks();
    disks.broker.markRead('jobs');
    if (isRegistered) await disks.ask(Op.jobQueueRegister, queueOf('g'));
    disks.sendJobs(3);
    disks.fill(4);
    await disks.check(7);
    expect(await disks.read()).toEqual(left);
  });

  test('is one of two that are proposed in the same turn', async () => {
    const disks = new SmallDisks();
    const ids = ['g', 'h'].map((group) => disks.broker.request(disks.session, Op.jobQueueRegister, queueOf(group)));
    await disks.settle();
    expect(ids.map((id) => disks.session.answers.get(id))).toEqual([
      { isKnown: false, isRegistered: true },
      'SECOND_GROUP',
    ]);
  });

  test('costs no entry when it is registered again, and survives a snapshot with its beginning', async () => {
    const disks = new SmallDisks();
    disks.sendJobs(3);
    await disks.ask(Op.jobQueueRegister, queueOf('g', 'last'));
    disks.state.restore(disks.state.snapshot());
    const { appliedIndex } = disks.state;
    expect(await disks.ask(Op.jobQueueRegister, queueOf('g', 'first'))).toEqual({ isKnown: true, isRegistered: true });
    expect([
      disks.state.appliedIndex,
      disks.state.beginnings.of('g', disks.state.topics.queue(1, 0) as QueueState),
    ]).toEqual([appliedIndex, 3]);
    disks.expectSameElsewhere();
  });
});

test('a beginning makes room for another once retention has deleted the messages before it', async () => {
  const limits = StateLimits as { maxGroupBeginnings: number };
  const { maxGroupBeginnings } = limits;
  onTestFinished(() => void Object.assign(limits, { maxGroupBeginnings }));
  limits.maxGroupBeginnings = 1;
  const disks = new SmallDisks();
  const beginningOf = async (group: string): Promise<number> => {
    disks.sendJobs(1);
    await disks.ask(Op.jobQueueRegister, queueOf(group, 'last'));
    return disks.state.beginnings.of(group, disks.state.topics.queue(1, 0) as QueueState);
  };
  expect([await beginningOf('g'), await beginningOf('h')]).toEqual([1, 0]);
  disks.place('g', 2);
  disks.fill(4);
  await disks.check(7);
  expect(await beginningOf('i')).toBe(3);
});

test('an unread topic is named until it has a group or may drop', async () => {
  const disks = new SmallDisks();
  const unread = async (): Promise<unknown> => (await disks.ask(Op.diagnose, {})).unreadTopics;
  expect(await unread()).toBeUndefined();
  disks.sendJobs(3);
  expect(await unread()).toEqual(['jobs']);

  await disks.ask(Op.backlogPolicySet, { topic: 'jobs', policy: 'drop' });
  expect(await unread()).toBeUndefined();
  await disks.ask(Op.backlogPolicySet, { topic: 'jobs', policy: 'default' });
  await disks.ask(Op.jobQueueRegister, queueOf('g'));
  expect(await unread()).toBeUndefined();
});
