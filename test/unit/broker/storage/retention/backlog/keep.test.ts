import { describe, expect, test } from 'vitest';
import type { PopReceipt } from '../../../../../../src/broker/jobs/pop/state/commands.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { withStateLimits } from '../../../../../sim/state-limits.ts';
import { DAY, SEGMENT, SmallDisks } from './small-disks.ts';

/** The group g has consumed two of five jobs. Three segments of clicks follow. */
function withBacklog(options?: ConstructorParameters<typeof SmallDisks>[0]): SmallDisks {
  const disks = new SmallDisks(options);
  disks.sendJobs(5);
  disks.place('g', 2);
  disks.fill(4);
  return disks;
}

async function withDeadLetter(): Promise<SmallDisks> {
  const disks = new SmallDisks();
  disks.sendJobs(1);
  await disks.pop({ maxAttempts: 1 });
  disks.broker.replica.passTime(20_000);
  await disks.pop({ maxAttempts: 1 });
  return disks;
}

const warnings = ({ session }: SmallDisks): unknown[] => session.pushes.filter((body) => 'text' in (body as object));

describe('a kept backlog', () => {
  test('is relocated again and again, and deleted once it is consumed', async () => {
    const disks = withBacklog();
    for (let week = 1; week <= 3; week++) {
      await disks.check(7);
      expect([disks.state.segments.starts, await disks.read()]).toEqual([[], [2, 3, 4]]);
      disks.fill(2);
    }
    expect((await disks.ask(Op.diagnose, {})).backlog?.old).toMatchObject([
      { group: 'g', topic: 'jobs', messages: 3, pinsDisk: false },
    ]);
    disks.expectSameElsewhere();
    disks.place('g', 5);
    await disks.check(7);
    expect([await disks.read(), disks.state.retained.size, disks.drops]).toEqual([[], 0, []]);
  });

  test('stays after a restore, when retention resumes', async () => {
    const disks = withBacklog();
    disks.state.restore(disks.state.snapshot());
    disks.run({ type: 'restored' });
    disks.run({ type: 'resume' });
    await disks.check(7);
    expect([disks.state.segments.starts, await disks.read(), disks.drops]).toEqual([[], [2, 3, 4], []]);
  });

  test('includes queues without an offset, but not the offsets of broadcasting members', async () => {
    const disks = withBacklog();
    disks.place('%BROADCAST%b%one', 0);
    disks.sendJobs(2, 1);
    disks.fill(2);
    await disks.check(7);
    expect([disks.state.segments.starts, await disks.read(), await disks.read('jobs', 1), disks.drops]).toEqual([
      [],
      [2, 3, 4],
      [5, 6],
      [],
    ]);
  });

  test('includes the retries of a classic consumer, also if only their topic keeps; a drop counts each message once', async () => {
    const disks = withBacklog();
    await disks.ask(Op.backlogPolicySet, { topic: '*', policy: 'drop' });
    await disks.ask(Op.backlogPolicySet, { topic: 'jobs', policy: 'keep' });
    const member = { group: 'g', member: 'm' };
    await disks.ask(Op.groupJoin, {
      ...member,
      topics: ['jobs'],
      strategy: 'byClients',
      sessionTimeoutMs: 10_000,
      retries: true,
    });
    await disks.ask(Op.sendBack, {
      ...member,
      topic: 'jobs',
      queueId: 0,
      epoch: 0,
      maxReconsumeTimes: 16,
      messages: [{ offset: 3, delayLevel: 1, delayMs: 0, attempts: 1 }],
    });
    await disks.check(1);
    disks.fill(2);
    await disks.check(7);
    expect([disks.state.segments.starts, await disks.read(), await disks.read('%RETRY%g')]).toEqual([
      [],
      [2, 3, 4],
      [3],
    ]);
    await disks.ask(Op.backlogPolicySet, { topic: 'jobs', policy: 'default' });
    disks.fill(2);
    await disks.check(7);
    expect(disks.drops).toEqual(['g jobs 2 age', 'g %RETRY%g 1 age']);
  });

  test('outlasts the quota and the time of an extended retention', async () => {
    const disks = withBacklog();
    disks.run({ type: 'retentionSet', name: 'jobs', retentionMs: 10 * DAY, maxBytes: 1 });
    for (let week = 1; week <= 2; week++) {
      await disks.check(7);
      expect([disks.state.segments.starts, await disks.read()]).toEqual([[], [2, 3, 4]]);
      disks.fill(2);
    }
  });

  test('makes apply refuse a trim, also one that was planned before the group moved back', async () => {
    const disks = withBacklog();
    disks.run({
      type: 'trim',
      position: SEGMENT,
      expired: SEGMENT,
      asOf: disks.state.appliedIndex,
      cause: 'disk',
      isForced: false,
    });
    expect(disks.deletedSegments).toBe(0);
    const entries = disks.broker.replica.positions.length;
    disks.beginCheck(7);
    await disks.settle(() => disks.broker.replica.positions.length === entries + 3 && disks.place('g', 0));
    const copies = disks.state.topics.queue(1, 0)?.retained;
    expect([disks.deletedSegments, copies?.begin, copies?.end]).toEqual([0, 2, 5]);
    await disks.check();
    expect([disks.deletedSegments, await disks.read(), disks.drops]).toEqual([3, [0, 1, 2, 3, 4], []]);
    disks.expectSameElsewhere();
  });

  test('keeps its earlier copies if the group moves back to them while later messages are copied', async () => {
    const disks = withBacklog();
    await disks.check(7);
    disks.sendJobs(2);
    disks.place('g', 6);
    disks.fill(2);
    const entries = disks.broker.replica.positions.length;
    disks.beginCheck(7);
    await disks.settle(() => disks.broker.replica.positions.length === entries + 1 && disks.place('g', 3));
    await disks.check();
    expect([disks.state.segments.starts, await disks.read(), disks.drops]).toEqual([[], [3, 4, 5, 6], []]);
  });

  test('ends when the group forgets the topic, which a subscribed member prevents', async () => {
    const disks = withBacklog();
    disks.broker.join(disks.session, 'g', 'm', ['jobs']);
    expect(await disks.ask(Op.groupForget, { group: 'g', topic: 'jobs' })).toBe('GROUP_IN_USE');
    disks.broker.join(disks.session, 'g', 'm', ['clicks']);
    expect(await disks.ask(Op.groupForget, { group: 'g', topic: 'jobs' })).toEqual({ offsets: 1, messages: 3 });
    await disks.check(7);
    expect([await disks.read(), disks.drops]).toEqual([[], []]);
  });

  test('of a pop group is forgotten with its deliveries, and the group can begin again', async () => {
    const disks = withBacklog();
    await disks.pop({ from: 'last' });
    expect(await disks.ask(Op.groupForget, { group: 'g', topic: 'jobs' })).toBe('GROUP_IN_USE');
    disks.broker.replica.passTime(20_000);
    expect(await disks.ask(Op.groupForget, { group: 'g', topic: 'jobs' })).toEqual({ offsets: 2, messages: 3 });
    expect([disks.state.pop.queueCount, disks.state.pop.checkpointCount, disks.state.groups.offsetCount]).toEqual([
      0, 0, 0,
    ]);
    expect(await disks.pop({ from: 'last' })).toMatchObject({ count: 0 });
    disks.sendJobs(1);
    expect(await disks.pop({ from: 'last' })).toMatchObject({ count: 1 });
    disks.expectSameElsewhere();
  });
});

describe('removed jobs', () => {
  const remove = (disks: SmallDisks, ...offsets: number[]): void => {
    for (const offset of offsets) disks.run({ type: 'popRemove', group: 'g', topicId: 1, queueId: 0, offset });
  };

  test('are no backlog', async () => {
    const disks = withBacklog();
    remove(disks, 2, 3, 4);
    await disks.check(7);
    expect([await disks.read(), disks.drops, (await disks.ask(Op.diagnose, {})).backlog?.old]).toEqual([[], [], []]);
  });

  test.each([false, true])('are not counted as dropped; with popped jobs: %s', async (hasPopped) => {
    const disks = withBacklog();
    if (hasPopped) await disks.pop({ maxMessages: 2 });
    disks.broker.replica.passTime(20_000);
    remove(disks, 3, 4);
    disks.run({ type: 'backlogPolicySet', topic: 'jobs', policy: 'drop' });
    await disks.check(7);
    expect(disks.drops).toEqual(['g jobs 1 age']);
    disks.expectSameElsewhere();
  });
});

describe('dead letters', () => {
  test.each([false, true])(
    'are dropped by retentionBytes unless they were replayed (replayed: %s)',
    async (isReplayed) => {
      const disks = await withDeadLetter();
      if (isReplayed) disks.run({ type: 'deadLetterMark', group: 'g', offsets: [0] });
      disks.fill(4);
      disks.run({ type: 'setSetting', name: 'retentionBytes', value: 2 * SEGMENT });
      await disks.check();
      expect(disks.drops).toEqual(isReplayed ? [] : ['g %DLQ%g 1 size']);
    },
  );

  test('can be purged', async () => {
    const disks = await withDeadLetter();
    disks.fill(2);
    await disks.check(7);
    expect(await disks.ask(Op.deadLettersPurge, { group: 'g' })).toEqual({ messages: 1 });
    expect([await disks.read('%DLQ%g'), disks.state.retained.size]).toEqual([[], 0]);
    disks.expectSameElsewhere();
  });
});

describe('drops', () => {
  test('by the policy of one topic leave other topics their backlog', async () => {
    const disks = withBacklog();
    disks.place('h', 1, 2);
    await disks.ask(Op.backlogPolicySet, { topic: 'clicks', policy: 'drop' });
    await disks.check(7);
    expect([await disks.read(), disks.drops]).toEqual([[2, 3, 4], ['h clicks 11 age']]);
    disks.expectSameElsewhere();
  });

  test('by retentionBytes count no acknowledged message, and are reported to the log and to one consumer', async () => {
    const disks = withBacklog();
    await disks.pop();
    const [checkpoint] = disks.state.pop.queue('g', 1, 0)?.checkpoints.keys() ?? [];
    disks.run({ type: 'popAck', receipts: [['g', 1, 0, checkpoint, 3] as PopReceipt] });
    disks.run({ type: 'setSetting', name: 'retentionBytes', value: 2 * SEGMENT });
    await disks.check();
    expect(disks.drops).toEqual(['g jobs 2 size']);
    expect(disks.broker.lastEvents.get('unconsumed messages deleted')).toMatchObject({
      group: 'g',
      topic: 'jobs',
      messages: 2,
    });
    await disks.pop();
    disks.state.restore(disks.state.snapshot());
    await disks.pop();
    expect(warnings(disks)).toMatchObject([{ text: expect.stringContaining('retention deleted 2 messages of jobs') }]);
    await disks.ask(Op.dropsClear, { group: 'g' });
    expect([await disks.ask(Op.dropList, {}), disks.state.drops.total]).toEqual([{ drops: [] }, 2]);
  });
});

describe('the place of a group', () => {
  test('stays while it is idle, unless an operator has set the time and it has no backlog', () => {
    const disks = withBacklog();
    disks.place('done', 5);
    disks.place('%BROADCAST%b%one', 5);
    const { groups, groupCommands, logTimeMs } = disks.state;
    const expired = (): string[] =>
      groups.all().flatMap(({ name }) => (groupCommands.hasExpired(name, logTimeMs + 100 * DAY) ? [name] : []));
    expect(expired()).toEqual(['%BROADCAST%b%one']);
    disks.run({ type: 'setSetting', name: 'groupIdleIsSet', value: 1 });
    expect(expired()).toEqual(['%BROADCAST%b%one', 'done']);
    disks.sendJobs(1, 1);
    expect(expired()).toEqual(['%BROADCAST%b%one']);
  });

  test('stays in a full table', () =>
    withStateLimits({ maxOffsets: 1 }, async () => {
      const disks = new SmallDisks();
      disks.place('idle', 0);
      const { groupCommands, logTimeMs } = disks.state;
      expect(groupCommands.hasExpired('idle', logTimeMs + 100 * DAY)).toBe(false);
    }));

  test('is reported if a new group skips messages by the default rule', async () => {
    const disks = withBacklog();
    await disks.check(7);
    await disks.pop({ group: 'asked', from: 'last' });
    await disks.pop({ group: 'popping', from: 'last', young: true });
    const join = {
      group: 'joining',
      member: 'm',
      topics: ['jobs'],
      strategy: 'sticky',
      sessionTimeoutMs: 10_000,
    } as const;
    await disks.ask(Op.groupJoin, { ...join, begin: { from: 'young', timeMs: 0 } });
    const text = expect.stringContaining('begins after 3 retained messages');
    expect(warnings(disks)).toMatchObject([
      { group: 'popping', text },
      { group: 'joining', text },
    ]);
  });
});
