import { expect, test } from 'vitest';
import type { PopReceipt } from '../../../../../../src/broker/jobs/pop/state/commands.ts';
import { dropText } from '../../../../../../src/protocol/backlog-texts.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { Property } from '../../../../../../src/protocol/properties.ts';
import { BatchFlag } from '../../../../../../src/protocol/record-batch.ts';
import { withStateLimits } from '../../../../../sim/state-limits.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { DAY, SEGMENT, SmallDisks } from './small-disks.ts';

/** @returns how many segments of clicks were taken before the first refusal */
async function traffic(disks: SmallDisks, segments: number): Promise<number> {
  for (let taken = 0; taken < segments; taken++) {
    if (!disks.fill(1)) return taken;
    await disks.check();
  }
  return segments;
}

const lastRefusal = ({ session }: SmallDisks): string | undefined => [...session.details.values()].at(-1);

/** Fills segments with jobs that wait for a month. */
function remind(disks: SmallDisks, segments: number): void {
  const deferral = { flag: BatchFlag.delayMs, delay: 30 * DAY };
  for (let i = 0; i < 4 * segments; i++)
    disks.broker.sent(disks.session, 'jobs', 0, makeBatch({ bodyBytes: 14_000, deferral }));
}

test('a backlog that fills the oldest segments does not stop a busy neighbour', async () => {
  const disks = new SmallDisks();
  disks.place('g', 0);
  disks.fill(2, 'jobs');
  expect(await traffic(disks, 45)).toBe(45);
  expect([(await disks.read()).length, disks.drops, (await disks.ask(Op.diagnose, {})).backlog?.old]).toEqual([
    8,
    [],
    [],
  ]);
  expect(disks.broker.events).not.toContain('backlog fills the disks');
});

test('a large backlog is named from 70 % on, stops sends at 90 % of the usable space, and a skip ends that', async () => {
  const disks = new SmallDisks();
  disks.place('small', 0);
  disks.sendJobs(3);
  disks.place('forgotten', 0, 2);
  await traffic(disks, 15);
  expect((await disks.ask(Op.diagnose, {})).backlog?.old).toMatchObject([
    { group: 'forgotten', topic: 'clicks', pinsDisk: true },
  ]);
  expect([await traffic(disks, 10), disks.deletedSegments]).toEqual([4, 0]);
  disks.place('forgotten', 4 * 19, 2);
  await disks.check();
  await disks.check();
  expect([await traffic(disks, 3), await disks.read(), disks.drops]).toEqual([3, [0, 1, 2], []]);
});

test('a peak between two reports of smaller followers stops at 90 % of their disks', async () => {
  const disks = new SmallDisks();
  disks.place('forgotten', 0, 2);
  disks.foreign = [0, 14.5, 14.5];
  disks.delayReports();
  expect(await traffic(disks, 10)).toBe(4);
});

test('a peak stops earlier if delayed messages must be moved out of a span that the reserve cannot take', async () => {
  const taken = async (reminders: number): Promise<number> => {
    const disks = new SmallDisks();
    disks.place('forgotten', 0, 2);
    remind(disks, reminders);
    disks.fill(2 - reminders);
    // Each span takes the space of three segments.
    disks.broker.replica.diskShare = 3;
    disks.foreign = [2, 2, 2];
    await disks.check();
    let segments = 0;
    for (; disks.fill(1); segments++) await disks.settle();
    return segments;
  };
  expect([await taken(0), await taken(1)]).toEqual([4, 3]);
});

test('the first reports of the followers count at once, however large the disk of the leader is', async () => {
  const disks = new SmallDisks();
  disks.place('forgotten', 0, 2);
  disks.foreign = [-1_000, 14.5, 14.5];
  disks.withholdReports();
  await disks.check();
  disks.delayReports();
  let taken = 0;
  for (; taken < 10 && disks.fill(1); taken++) await disks.settle();
  expect(taken).toBe(4);
});

/** Jobs fill most of the disks, and only the second is unfinished. */
async function leaveOneJob(disks: SmallDisks): Promise<void> {
  disks.fill(16, 'jobs');
  for (let pops = 0; pops < 2; pops++) await disks.pop();
  const checkpoints = [...(disks.state.pop.queue('g', 1, 0)?.checkpoints.values() ?? [])];
  const receipts = checkpoints.flatMap((each) =>
    each.offsetsLeft().map((offset): PopReceipt => ['g', 1, 0, each.id, offset]),
  );
  disks.run({ type: 'popAck', receipts: receipts.toSpliced(1, 1) });
  await disks.check();
  await disks.check();
}

test('one old job does not pin the log, and is named when it outlasts the retention', async () => {
  const disks = new SmallDisks();
  await leaveOneJob(disks);
  expect([await traffic(disks, 10), disks.drops]).toEqual([10, []]);
  expect((await disks.ask(Op.diagnose, {})).backlog?.old).toEqual([]);

  await disks.check(7);
  await disks.check();
  expect((await disks.ask(Op.diagnose, {})).backlog?.old).toMatchObject([
    { messages: 1, pinsDisk: false, oldJob: { queueId: 0, offset: 1 } },
  ]);
});

test('one old job that pins the log is named, beside an extended retention and without room for gaps', () =>
  withStateLimits({ maxGaps: 0 }, async () => {
    const disks = new SmallDisks();
    disks.run({ type: 'retentionSet', name: 'jobs', retentionMs: 365 * DAY, maxBytes: 20 * SEGMENT });
    await leaveOneJob(disks);
    expect((await disks.ask(Op.diagnose, {})).backlog?.old).toMatchObject([
      { messages: 1, pinsDisk: true, oldJob: { queueId: 0, offset: 1 } },
    ]);
  }));

test('the reserve takes no pops in its second half if they cannot fill the open segment, and only the way out at its end', async () => {
  const disks = new SmallDisks();
  disks.sendJobs(3);
  disks.place('forgotten', 0, 2);
  disks.fill(10);
  const withForeign = (segments: number): Promise<void> => {
    disks.foreign = [0, segments, segments];
    return disks.check();
  };
  await withForeign(10.5);
  expect([disks.fill(1), await disks.pop({ maxMessages: 1 })]).toMatchObject([false, { count: 1 }]);
  await withForeign(11.8);
  expect([await disks.pop(), disks.broker.join(disks.session, 'h', 'm', ['jobs'])]).toMatchObject([
    'DISK_FULL',
    { group: 'h' },
  ]);
  await withForeign(11.95);
  expect(disks.broker.join(disks.session, 'i', 'm', ['jobs'])).toBe('DISK_FULL');
  // Clients wait for a busy leader, so that is the answer while another replica is about to take over.
  Object.assign(disks.broker.replica, { handsOverForSpace: () => true });
  expect(await disks.pop()).toBe('BUSY');
  await disks.ask(Op.groupDelete, { group: 'forgotten', deadLetters: false });
  await disks.check();
  await disks.check();
  expect([disks.fill(1), await disks.pop(), disks.drops]).toMatchObject([true, { count: 2 }, []]);
});

test('pops go on to the end of the open segment, whose padding is then compressed away', async () => {
  const disks = new SmallDisks();
  disks.sendJobs(3);
  disks.place('forgotten', 0, 2);
  disks.fill(10);
  disks.foreign = [11.5, 11.5, 11.5];
  await disks.check();
  expect([disks.fill(1), await disks.pop()]).toMatchObject([false, { count: 3 }]);
});

test('delayed messages that fill the oldest segments are copied in steps', async () => {
  const disks = new SmallDisks();
  remind(disks, 8);
  disks.fill(12);
  await disks.check();
  expect(disks.fill(1)).toBe(false);
  for (let checks = 0; checks < 12; checks++) await disks.check();
  expect([disks.fill(1), disks.deletedSegments > 8, disks.state.timers.wheel.pending]).toEqual([true, true, 32]);
});

test('on the smallest volume, one delayed message does not refuse sends before retention deletes', async () => {
  const disks = new SmallDisks({ segments: 5 });
  disks.broker.sent(disks.session, 'jobs', 0, makeBatch({ deferral: { flag: BatchFlag.delayMs, delay: 30 * DAY } }));
  for (let sends = 0; sends < 30; sends++) {
    expect(disks.fill(1 / 4)).toBe(true);
    await disks.check();
  }
  expect([disks.deletedSegments > 3, disks.state.timers.wheel.pending]).toEqual([true, 1]);
});

test('a backlog that is larger than the free space is copied in steps, which the log explains', async () => {
  const disks = new SmallDisks();
  disks.place('g', 0);
  disks.fill(8, 'jobs');
  disks.fill(12);
  await disks.check();
  expect(disks.broker.lastEvents.get('log cut')).toMatchObject({
    reason: 'disk',
    cause: expect.stringMatching(/nearly full.*one step/),
  });
  expect(disks.fill(1)).toBe(false);
  for (let checks = 0; checks < 12; checks++) await disks.check();
  expect([
    disks.fill(1),
    disks.deletedSegments > 8,
    disks.state.topics.named('jobs')?.queues[0]?.retained?.messages,
    disks.drops,
  ]).toEqual([true, true, 32, []]);
});

/** @returns the deleted segments after a check, and after each of the following quarters of a second */
async function progress(disks: SmallDisks, quarters: number): Promise<number[]> {
  await disks.check();
  const deleted = [disks.deletedSegments];
  while (deleted.length <= quarters) {
    disks.broker.clock.advance(250);
    await disks.settle();
    deleted.push(disks.deletedSegments);
  }
  return deleted;
}

/** Disks whose oldest segments are filled with jobs that have to stay. */
function keeping(what: string, segments: number): SmallDisks {
  const disks = new SmallDisks();
  if (what === 'a backlog') disks.place('g', 0);
  if (what === 'an extended retention')
    disks.run({ type: 'retentionSet', name: 'jobs', retentionMs: 365 * DAY, maxBytes: 20 * SEGMENT });
  if (what === 'delayed messages') remind(disks, segments);
  else disks.fill(segments, 'jobs');
  return disks;
}

test.each(['a backlog', 'delayed messages', 'an extended retention'])(
  'while sends are refused, steps through %s follow each other quickly, and the trim after them waits for fresh reports',
  async (what) => {
    const disks = keeping(what, 5);
    disks.fill(15);
    const deleted = await progress(disks, 7);
    expect(deleted.slice(0, -1)).toEqual([1, 2, 3, 4, 4, 4, 4]);
    expect(deleted.at(-1)).toBeGreaterThan(5);
  },
);

test('an extended retention that is larger than the free space is copied in steps', async () => {
  const disks = keeping('an extended retention', 8);
  for (let checks = 0; checks < 60; checks++) {
    disks.fill(1);
    await disks.check();
  }
  expect([disks.deletedSegments > 30, (await disks.read()).length]).toEqual([true, 32]);
  expect(disks.broker.events).not.toContain('no room for extended retention');
});

test('steps do not copy a topic round the whole log only to push it out of its quota', async () => {
  const disks = new SmallDisks();
  disks.run({ type: 'retentionSet', name: 'jobs', retentionMs: 365 * DAY, maxBytes: 4 * SEGMENT });
  for (let segments = 0; segments < 20; segments++) {
    disks.fill(1, 'jobs');
    disks.broker.replica.passTime(60_000);
  }
  for (let checks = 0; checks < 10; checks++) await disks.check();
  expect([disks.deletedSegments, disks.fill(1)]).toEqual([4, true]);
});

test('an extended retention is not given up before the followers have had time to free the space of a step', async () => {
  const disks = keeping('an extended retention', 8);
  disks.fill(12);
  disks.delayReports();
  await progress(disks, 16);
  expect(disks.broker.events).not.toContain('no room for extended retention');
  await disks.check();
  expect(disks.broker.events).toContain('no room for extended retention');
});

test('delayed messages that fill the disks are named', async () => {
  const disks = new SmallDisks();
  remind(disks, 19);
  for (let checks = 0; checks < 2; checks++) await disks.check();
  const cause = expect.stringMatching(/too many delayed messages.* for jobs\b/);
  expect([disks.fill(1), (await disks.ask(Op.diagnose, {})).retentionWait]).toEqual([
    false,
    { reason: 'delayedMessages', cause },
  ]);
  expect([lastRefusal(disks), disks.broker.events.filter((name) => name === 'retention waits').length]).toEqual([
    cause,
    1,
  ]);
});

test('a backlog behind a few delayed messages is named as the cause', async () => {
  const disks = new SmallDisks();
  disks.place('forgotten', 0, 2);
  remind(disks, 1);
  disks.fill(18);
  for (let checks = 0; checks < 2; checks++) await disks.check();
  expect([disks.fill(1), disks.broker.broker.gauges.retentionWait]).toEqual([false, 'backlog']);
});

test('expired messages behind delayed ones do not keep the disks full', async () => {
  const disks = new SmallDisks();
  disks.place('stopped', 0, 2);
  remind(disks, 4);
  const properties = [[[Property.expiresAtMs, String(disks.broker.replica.logTimeMs())] as const]];
  for (let i = 0; i < 4 * 15; i++)
    disks.broker.sent(disks.session, 'clicks', 0, makeBatch({ bodyBytes: 14_000, properties }));
  for (let checks = 0; checks < 8; checks++) await disks.check();
  expect([disks.fill(1), disks.drops, disks.state.timers.wheel.pending]).toEqual([true, [], 16]);
});

/** A forgotten group pins the log, and other files take the disks into the second half of their reserve. */
async function exhaust(disks: SmallDisks): Promise<void> {
  disks.place('forgotten', 0, 2);
  disks.fill(10);
  disks.foreign = [11.8, 11.8, 11.8];
  await disks.check();
  expect(disks.fill(1)).toBe(false);
}

async function takeWayOut(disks: SmallDisks): Promise<void> {
  await disks.ask(Op.groupDelete, { group: 'forgotten', deadLetters: false });
  for (let checks = 0; checks < 3; checks++) {
    await disks.check();
    // A refused delivery is repeated between two checks.
    disks.broker.clock.advance(200);
    await disks.settle();
  }
}

test.each([
  { flag: BatchFlag.delayMs, delay: 3_600_000 },
  { flag: BatchFlag.delayLevel, delay: 17 },
])('a delayed message that became due on full disks does not block the way out: %o', async (deferral) => {
  const disks = new SmallDisks();
  disks.broker.sent(disks.session, 'jobs', 0, makeBatch({ idLow: 7, deferral }));
  await exhaust(disks);
  await disks.check(1);
  expect(await disks.read()).toEqual([]);
  await takeWayOut(disks);
  expect([disks.fill(1), await disks.read()]).toEqual([true, [7]]);
});

test.each([
  ['keeps an extended retention that fits', 'jobs', [0, 1, 2], false],
  ['gives up an extended retention that does not fit, with a warning', 'clicks', [], true],
])('the way out %s', async (_name, name, jobs, warns) => {
  const disks = new SmallDisks();
  disks.run({ type: 'retentionSet', name, retentionMs: 365 * DAY, maxBytes: 20 * SEGMENT });
  disks.sendJobs(3);
  await exhaust(disks);
  await takeWayOut(disks);
  expect([disks.fill(1), await disks.read(), disks.broker.events.includes('no room for extended retention')]).toEqual([
    true,
    jobs,
    warns,
  ]);
});

test('a refused pop of a group with a rate limit writes nothing into the reserve', async () => {
  const disks = new SmallDisks();
  disks.sendJobs(3);
  await disks.ask(Op.groupLimit, {
    group: 'g',
    limit: { topic: 'jobs', messages: 100, perMs: 1_000, concurrency: 0, part: 0, parts: 1 },
  });
  await disks.pop({ maxMessages: 1, invisibleMs: 3_600_000 });
  await exhaust(disks);
  const { endPosition } = disks.state;
  expect([await disks.pop(), disks.state.endPosition]).toEqual(['DISK_FULL', endPosition]);
  expect(lastRefusal(disks)).toMatch(/group forgotten .* Workers have no room either/);
});

test.each([
  ['the policy drop', null, 'drop'],
  ['retentionDiskPercent', 80, 'keep'],
] as const)(
  'with %s, a full minority deletes only consumed messages, and a full majority drops',
  async (_name, percent, policy) => {
    const disks = new SmallDisks({ percent });
    disks.run({ type: 'backlogPolicySet', topic: '*', policy });
    disks.fill(4);
    disks.place('g', 5, 2);
    disks.foreign = [0, 0, 18];
    await disks.check();
    await disks.check();
    expect([disks.deletedSegments, disks.drops, disks.fill(1)]).toEqual([1, [], true]);
    disks.foreign = [0, 18, 18];
    await disks.check();
    expect(disks.drops).toEqual(['g clicks 11 disk']);
  },
);

test('a trim for space counts the sizes of compressed files', async () => {
  const disks = new SmallDisks();
  disks.broker.replica.diskShare = 0.1;
  disks.fill(20);
  disks.foreign = [15.95, 15.95, 15.95];
  await disks.check();
  expect(disks.deletedSegments).toBe(11);
});

test('an extended retention that full disks give up is counted and reported as a drop, without its expired messages', async () => {
  const disks = new SmallDisks();
  disks.run({ type: 'retentionSet', name: 'jobs', retentionMs: 30 * DAY, maxBytes: 100 * SEGMENT });
  disks.sendJobs(2);
  disks.broker.replica.passTime(31 * DAY);
  disks.fill(20, 'jobs');
  for (let checks = 0; checks < 3; checks++) await disks.check();

  const messages = (disks.state.topics.queue(1, 0)?.minOffset ?? 0) - 2;
  const { drops } = await disks.ask(Op.dropList, {});
  expect(drops).toMatchObject([{ group: '%RETENTION%', topic: 'jobs', messages, cause: 'disk' }]);
  expect(drops.map(dropText)).toEqual([expect.stringContaining('of jobs before the end of their longer retention')]);
  disks.expectSameElsewhere();
  await disks.ask(Op.dropsClear, { group: '%RETENTION%' });
  expect(disks.drops).toEqual([]);
});

test('workers that have used up the reserve are not advised to consume', async () => {
  const disks = new SmallDisks();
  disks.fill(10, 'jobs');
  await disks.pop({ maxMessages: 1 });
  disks.foreign = [9.5, 9.5, 9.5];
  await disks.check();
  expect([disks.fill(1), lastRefusal(disks)]).toEqual([false, expect.stringContaining('Consume them')]);

  disks.foreign = [11.8, 11.8, 11.8];
  await disks.check();
  expect(await disks.pop()).toBe('DISK_FULL');
  expect(lastRefusal(disks)).toMatch(
    /40 messages of jobs, and its workers cannot go on: their results.*Enlarge the disks.*group skip g/,
  );
  expect((await disks.ask(Op.diagnose, {})).backlog?.old).toMatchObject([{ group: 'g', stopsWorkers: true }]);
});

test('sends go on during steps although the reports of the followers are older than these', async () => {
  const disks = keeping('a backlog', 8);
  disks.fill(9);
  disks.delayReports();
  for (let checks = 0; checks < 3; checks++) await disks.check();
  expect(disks.deletedSegments).toBeGreaterThanOrEqual(3);
  expect(disks.broker.events).not.toContain('disks nearly full, messages refused');
});
