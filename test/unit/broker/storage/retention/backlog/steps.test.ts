import { expect, test } from 'vitest';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { DAY, SEGMENT, SmallDisks } from './small-disks.ts';

/**
 * Fills the first eight segments with a backlog of single sends. They are so small that their copies take a sixth more
 * space.
 */
async function withImport(): Promise<SmallDisks> {
  const disks = new SmallDisks();
  disks.place('g', 0);
  while (disks.state.endPosition < 8 * SEGMENT)
    disks.broker.sent(disks.session, 'jobs', 0, makeBatch({ bodyBytes: 300 }));
  // The leader's first check.
  await nextSecond(disks);
  return disks;
}

/** Sends until the brokers refuse, while no time passes. @returns the segments that they took */
async function burst(disks: SmallDisks): Promise<number> {
  let segments = 0;
  for (; disks.fill(1 / 4); segments += 1 / 4) await disks.settle();
  return segments;
}

async function nextSecond(disks: SmallDisks): Promise<void> {
  disks.broker.clock.advance(1_000);
  await disks.settle();
}

/** The first step is made before sends are refused. */
async function stepping(): Promise<SmallDisks> {
  const disks = await withImport();
  disks.fill(9.25);
  await disks.check();
  expect(disks.deletedSegments).toBe(1);
  return disks;
}

async function expectWayOut(disks: SmallDisks): Promise<void> {
  for (let seconds = 0; seconds < 15; seconds++) await nextSecond(disks);
  expect([disks.deletedSegments > 8, disks.fill(1), disks.drops]).toEqual([true, true, []]);
}

test('a burst between two checks leaves the space that the steps lose', async () => {
  const disks = await withImport();
  await burst(disks);
  await expectWayOut(disks);
});

test('a burst between two steps leaves the space that the later ones lose', async () => {
  const disks = await stepping();
  expect(await burst(disks)).toBeGreaterThan(0);
  await expectWayOut(disks);
});

test('a send that is refused between two steps is told to wait for the copies', async () => {
  const disks = await stepping();
  await burst(disks);
  expect([...disks.session.details.values()].at(-1)).toMatch(/retention is copying the messages that must be kept/);
});

function refusalOfSend({ broker, session }: SmallDisks): unknown {
  broker.sent(session, 'clicks', 0, makeBatch({}));
  return [...session.answers.values()].at(-1);
}

test('while retention frees space, sends are refused with BUSY for five seconds, and then with DISK_FULL', async () => {
  const disks = await stepping();
  await burst(disks);
  expect(refusalOfSend(disks)).toBe('BUSY');

  // No measurement ends meanwhile, so the refusal and its way out stay.
  disks.broker.clock.advance(4_999);
  expect(refusalOfSend(disks)).toBe('BUSY');
  disks.broker.clock.advance(1);
  expect(refusalOfSend(disks)).toBe('DISK_FULL');
});

test('a new leader refuses sends with BUSY while the files of the last trim are deleted', async () => {
  const disks = await stepping();
  const { replica } = disks.broker;
  replica.follow(replica.role().term + 1);
  disks.filesBegin = 0;
  disks.foreign = [4, 4, 4];
  replica.leadReady();
  await nextSecond(disks);
  expect(refusalOfSend(disks)).toBe('BUSY');
});

test('without a way to free space, sends are refused with DISK_FULL at once', async () => {
  const disks = new SmallDisks();
  disks.place('g', 0);
  disks.fill(10, 'jobs');
  await disks.check();
  expect(disks.fill(1 / 4, 'jobs')).toBe(true);

  disks.foreign = [9.5, 9.5, 9.5];
  await disks.check();
  expect(refusalOfSend(disks)).toBe('DISK_FULL');
});

test('workers go on beside the steps, but leave them their space', async () => {
  const disks = await stepping();
  expect(await disks.pop({ maxMessages: 1 })).toMatchObject({ count: 1 });
  disks.foreign = [1.9, 1.9, 1.9];
  await nextSecond(disks);
  expect(await disks.pop({ maxMessages: 1 })).toBe('DISK_FULL');
  await expectWayOut(disks);
  expect(await disks.pop({ maxMessages: 1 })).toMatchObject({ count: 1 });
});

test('followers get a moment to free the space of a step, before the backlog is blamed', async () => {
  const disks = await stepping();
  disks.foreign = [0, 3.4, 3.4];
  await nextSecond(disks);
  expect([disks.deletedSegments, disks.broker.broker.gauges.retentionWait]).toEqual([1, 'freeing']);
  for (let seconds = 0; seconds < 6; seconds++) await nextSecond(disks);
  expect([disks.broker.broker.gauges.retentionWait, await disks.pop({ maxMessages: 1 })]).toMatchObject([
    'backlog',
    { count: 1 },
  ]);
});

test('a step that a change of settings interrupts is repeated in the next second', async () => {
  const disks = await stepping();
  let changes = 0;
  disks.broker.clock.advance(1_000);
  await disks.settle(() =>
    disks.run({ type: 'retentionSet', name: 'other', retentionMs: 9 * DAY + changes++, maxBytes: SEGMENT }),
  );
  expect([disks.deletedSegments, disks.broker.broker.gauges.retentionWait]).toEqual([1, 'outdated']);
  await nextSecond(disks);
  expect(disks.deletedSegments).toBe(2);
});

test('disks that pass a threshold do not wait for the next regular check', async () => {
  const disks = await withImport();
  disks.fill(9.25);
  await disks.settle();
  await nextSecond(disks);
  expect(disks.deletedSegments).toBe(1);
});

test('the copies of several queues share their writes, since each write is padded', async () => {
  const disks = new SmallDisks();
  disks.place('g', 0);
  for (const queueId of [0, 1]) disks.sendJobs(3, queueId);
  disks.fill(2);
  const { positions } = disks.broker.replica;
  const writes: number[] = [];
  disks.beginCheck(4);
  disks.broker.replica.settle();
  await disks.settle(() => writes.push(positions.length - disks.state.appliedIndex));
  // The copies, their references, and the trim.
  expect(writes.filter((entries) => entries > 0)).toEqual([6, 2, 1]);
  expect([await disks.read('jobs', 0), await disks.read('jobs', 1)].flat()).toEqual([0, 1, 2, 3, 4, 5]);
});
