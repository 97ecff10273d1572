import { describe, expect, test } from 'vitest';
import { LevelOf } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import type { QueueState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import { fairShare } from '../../../../../src/broker/storage/retention/unread/shares.ts';
import { beginOffset } from '../../../../../src/broker/streams/offsets/group-starts.ts';
import { LOOKING_MEMBER } from '../../../../../src/protocol/operations/pull.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { newTopic } from '../../../../tools/support/topic-requests.ts';
import { SEGMENT, SmallDisks } from './backlog/small-disks.ts';

const JOBS = [0, 1, 2, 3, 4];

/** Nobody has read `jobs`. The quota is five segments. */
class Unread extends SmallDisks {
  readonly queue = this.state.topics.queue(1, 0) as QueueState;

  constructor(options: ConstructorParameters<typeof SmallDisks>[0] = {}) {
    super({ segments: 100, ...options });
    this.sendJobs(JOBS.length);
  }

  /** Trims everything that the log has now. */
  async turnOver(days = 4): Promise<void> {
    this.fill(2);
    await this.check(days);
  }

  async pull(member = ''): Promise<void> {
    this.broker.pull(this.session, { topic: 'jobs', queueId: 0, offset: this.queue.minOffset, member });
    await this.settle();
  }

  addTopic(name: string): QueueState {
    this.broker.ask(this.session, Op.topicPut, newTopic(this.broker, name, { queues: 1 }));
    return this.state.topics.named(name)?.queues[0] as QueueState;
  }
}

test('an unread topic keeps its messages for months, and its first group gets them', async () => {
  const disks = new Unread();
  for (let month = 0; month < 3; month++) await disks.turnOver(30);
  expect([disks.queue.logMinOffset, await disks.read(), disks.drops]).toEqual([5, JOBS, []]);
  expect(beginOffset(disks.queue, { from: 'young', timeMs: 0 }, disks.state)).toBe(0);
  disks.expectSameElsewhere();

  disks.place('g', 2);
  await disks.turnOver();
  expect([await disks.read(), disks.drops]).toEqual([[2, 3, 4], []]);
});

describe.each<[string, (disks: Unread) => unknown]>([
  ['a pull', (disks) => disks.pull()],
  [
    'a group that is deleted again',
    (disks) => {
      disks.place('g', 0);
      disks.run({ type: 'groupDelete', group: 'g', deadLetters: true });
    },
  ],
  ['the policy drop', (disks) => disks.run({ type: 'backlogPolicySet', topic: 'jobs', policy: 'drop' })],
])('after %s', (_, act) => {
  test('messages go with the log, and are no drop', async () => {
    const disks = new Unread();
    await act(disks);
    disks.expectSameElsewhere();
    await disks.turnOver();
    expect([disks.queue.messageCount, disks.drops]).toEqual([0, []]);
  });
});

test('before its feature level nothing is unread, and the raise marks the topics that have groups', async () => {
  const disks = new Unread({ holdsLevel: true });
  await disks.turnOver();
  expect([disks.queue.messageCount, disks.drops]).toEqual([0, []]);

  disks.place('g', 0, 2);
  disks.run({ type: 'featureLevelRaise', level: LevelOf.unreadTopics });
  disks.run({ type: 'groupDelete', group: 'g', deadLetters: true });
  const { readers, topics } = disks.state;
  expect(topics.public().flatMap((topic) => (readers.isUnread(topic) ? topic.name : []))).toEqual(['jobs']);
  disks.expectSameElsewhere();
});

test("an operator's look is no reader", async () => {
  const disks = new Unread();
  await disks.pull(LOOKING_MEMBER);
  await disks.turnOver();
  expect(disks.queue.messageCount).toBe(JOBS.length);
});

test.each(['pulls', 'broadcasts'])('a late first reader that %s has one retention to catch up', async (kind) => {
  const disks = new Unread();
  await disks.turnOver();
  disks.fill(2);
  await disks.check(2);
  if (kind === 'broadcasts') disks.place('%BROADCAST%g%member', 0);
  await disks.pull();
  disks.expectSameElsewhere();

  const { deletedSegments } = disks;
  await disks.check(2);
  expect([disks.deletedSegments > deletedSegments, await disks.read()]).toEqual([true, JOBS]);

  await disks.check(2);
  await disks.turnOver();
  expect([disks.queue.messageCount, disks.drops]).toEqual([0, []]);
  disks.expectSameElsewhere();
});

test('a growing topic loses its oldest messages at the quota, and leaves a small one its own', async () => {
  const disks = new Unread();
  const events = disks.addTopic('events');
  for (let day = 0; day < 20; day++) {
    disks.fill(0.75, 'events');
    disks.fill(1);
    await disks.check(1);
    expect(disks.state.retained.bytes).toBeLessThanOrEqual(5 * SEGMENT);
  }

  expect([await disks.read(), disks.drops]).toEqual([JOBS, [`%UNREAD% events ${events.minOffset} disk`]]);
  expect(events.minOffset).toBeLessThan(events.logMinOffset);
  disks.expectSameElsewhere();
});

test('a topic that exceeds the quota within the retention is not copied', async () => {
  const disks = new Unread();
  const events = disks.addTopic('events');
  for (let day = 0; day < 8; day++) {
    disks.fill(3, 'events');
    await disks.check(1);
    expect(events.retained).toBeNull();
  }
  expect([await disks.read(), disks.drops]).toEqual([JOBS, [`%UNREAD% events ${events.minOffset} disk`]]);
});

test('a large old message stays when many small ones follow it', async () => {
  const disks = new Unread();
  const events = disks.addTopic('events');
  disks.fill(0.25, 'events');
  await disks.turnOver(2);
  for (let idLow = 0; idLow < 100; idLow++) disks.broker.sent(disks.session, 'events', 0, makeBatch({ idLow }));
  await disks.check(2);
  expect([events.minOffset, events.logMinOffset, disks.drops]).toEqual([0, 1, []]);
});

test('unread topics never stop sends, and all that short disks delete is recorded', async () => {
  const disks = new Unread({ segments: 30 });
  const events = disks.addTopic('events');
  await disks.turnOver();
  for (let segments = 0; segments < 90; segments++) {
    expect(disks.fill(1, 'events')).toBe(true);
    await disks.check();
  }
  expect(disks.drops.toSorted((a, b) => (a < b ? -1 : 1))).toEqual([
    `%UNREAD% events ${events.minOffset} disk`,
    '%UNREAD% jobs 5 disk',
  ]);
  disks.expectSameElsewhere();
});

test('retentionBytes deletes unread messages as it does a backlog', async () => {
  const disks = new Unread();
  disks.run({ type: 'setSetting', name: 'retentionBytes', value: 3 * SEGMENT });
  disks.fill(5);
  await disks.check();
  expect([disks.queue.messageCount, disks.drops]).toEqual([0, ['%UNREAD% jobs 5 size']]);
});

test.each([
  [[], Number.POSITIVE_INFINITY],
  [[30, 70], Number.POSITIVE_INFINITY],
  [[500, 10, 60], 45],
  [[500, 200], 50],
])('needs of %j get at most %d of 100 bytes each', (needs, share) => {
  expect(fairShare(needs, 100)).toBe(share);
});
