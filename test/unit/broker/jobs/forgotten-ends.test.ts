import { expect, onTestFinished, test } from 'vitest';
import type { QueueState } from '../../../../src/broker/admin/topics/state/topics.ts';
import { hiddenIn } from '../../../../src/broker/jobs/removal/hidden-messages.ts';
import { StateLimits } from '../../../../src/broker/limits.ts';
import { formatMessageId } from '../../../../src/protocol/message-id.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { SmallDisks } from '../storage/retention/backlog/small-disks.ts';

const COUNT = 40;
const OFFSETS = Array.from({ length: COUNT }, (_, offset) => offset);
const JOBS = { group: 'g', topic: 'jobs' };
const idHigh = Uint8Array.of(9, 9, 9, 9, 9, 9, 9, 9);
const idOf = (low: number): string => formatMessageId({ high: idHigh, low });

/** Jobs whose ids are their offsets. */
function jobsWith(limits: Partial<Record<keyof typeof StateLimits, number>>): SmallDisks {
  const before = { ...StateLimits };
  Object.assign(StateLimits, limits);
  onTestFinished(() => void Object.assign(StateLimits, before));

  const jobs = new SmallDisks();
  jobs.broker.sent(jobs.session, 'jobs', 0, makeBatch({ idHigh, count: COUNT }));
  return jobs;
}

const statesOf = (jobs: SmallDisks, group = 'g'): Promise<unknown[]> =>
  Promise.all(
    OFFSETS.map(async (low) => (await jobs.ask(Op.jobState, { ...JOBS, group, id: idOf(low) })).groups?.[0]?.state),
  );

async function acknowledge(jobs: SmallDisks, isSkipped: (offset: number) => boolean): Promise<void> {
  const { checkpoint } = await jobs.pop({ maxMessages: COUNT });
  const ranges = OFFSETS.map((offset) => ({ queueId: 0, checkpoint, offset, count: 1, isSkipped: isSkipped(offset) }));
  await jobs.ask(Op.popAckRanges, { ...JOBS, ranges, mayWait: false });
}

test('after a full table of skipped jobs, the journal tells the finished ones, and no skipped one is finished', async () => {
  const jobs = jobsWith({ maxSkippedRuns: 8 });
  await acknowledge(jobs, (offset) => offset % 2 === 1);
  jobs.expectSameElsewhere();
  jobs.state.restore(jobs.state.snapshot());

  const states = await statesOf(jobs);
  const finished = OFFSETS.filter((offset) => states[offset] === 'finished');
  expect(new Set(states)).toEqual(new Set(['unknown', 'finished']));
  expect(finished).toEqual(OFFSETS.filter((offset) => offset % 2 === 0));
  expect(jobs.state.pop.skipped.forgotten.size).toBe(24);
  expect(jobs.state.pop.skipped.jobs.runCount).toBeLessThanOrEqual(8);

  jobs.place('g', 0);
  await acknowledge(jobs, () => false);
  expect(new Set(await statesOf(jobs))).toEqual(new Set(['finished']));
});

test('a removed job whose removal is forgotten is neither finished nor readable', async () => {
  const jobs = jobsWith({ maxRemovedRuns: 10 });
  const { checkpoint } = await jobs.pop({ maxMessages: COUNT });
  const removed = OFFSETS.filter((offset) => offset % 2 === 1);
  for (const low of removed) await jobs.ask(Op.jobRemove, { ...JOBS, id: idOf(low), force: true });
  // The first job still runs.
  const receipts = OFFSETS.slice(1).map((offset) => ({ queueId: 0, checkpoint, offset }));
  await jobs.ask(Op.popAck, { ...JOBS, receipts });
  jobs.expectSameElsewhere();

  const states = await statesOf(jobs);
  expect(new Set(removed.map((offset) => states[offset]))).toEqual(new Set(['unknown', 'removed']));
  const readable: number[] = [];
  for (const offset of OFFSETS) {
    const found: unknown = await jobs.ask(Op.messageGet, { id: idOf(offset), topic: '', queueId: 0, offset: 0 });
    if (found !== 'MESSAGE_NOT_FOUND') readable.push(offset);
  }
  expect(readable).toEqual([0, ...OFFSETS.filter((offset) => states[offset] === 'finished')]);
  expect(readable).toContain(COUNT - 2);
});

test('a group that begins behind jobs has not finished them, even if the table of beginnings is full', async () => {
  const jobs = jobsWith({ maxGroupBeginnings: 0 });
  jobs.place('late', COUNT);
  expect(new Set(await statesOf(jobs, 'late'))).toEqual(new Set(['unknown']));

  const { groups } = await jobs.ask(Op.jobState, { ...JOBS, group: 'late', id: idOf(0) });
  expect(groups).toEqual([{ group: 'late', state: 'unknown', reason: 'the brokers have forgotten how it ended' }]);
});

test('the list of finished jobs passes over skipped ones', async () => {
  const jobs = jobsWith({});
  await acknowledge(jobs, (offset) => offset > 1 && offset !== 20);
  const page = await jobs.ask(Op.jobList, { ...JOBS, state: 'finished', limit: 10, after: [] });
  expect(page.jobs.map(({ offset }) => offset)).toEqual([20, 1, 0]);
});

test('a trim frees the rows of the skipped jobs that it deletes', async () => {
  const jobs = jobsWith({ maxSkippedRuns: 8 });
  await acknowledge(jobs, (offset) => offset % 2 === 1);
  const { skipped } = jobs.state.pop;
  expect([skipped.jobs.size, skipped.forgotten.size]).toEqual([8, 24]);

  jobs.fill(3);
  await jobs.check(10);
  expect([skipped.jobs.size, skipped.forgotten.size]).toEqual([0, 0]);
  jobs.expectSameElsewhere();
});

test('removals outlast a trim for the archive, and the oldest then make room without putting a job in doubt', async () => {
  const jobs = jobsWith({ maxRemovedRuns: 24 });
  const { checkpoint } = await jobs.pop({ maxMessages: COUNT });
  for (const low of OFFSETS.filter((offset) => offset % 2 === 1))
    await jobs.ask(Op.jobRemove, { ...JOBS, id: idOf(low), force: true });
  await jobs.ask(Op.popAck, { ...JOBS, receipts: OFFSETS.map((offset) => ({ queueId: 0, checkpoint, offset })) });
  jobs.fill(3);
  await jobs.check(10);
  expect(jobs.state.topics.queue(1, 0)?.minOffset).toBe(COUNT);

  jobs.broker.sent(jobs.session, 'jobs', 0, makeBatch({ idHigh, idLow: COUNT, count: 10 }));
  for (const low of [41, 43, 45, 47, 49]) await jobs.ask(Op.jobRemove, { ...JOBS, id: idOf(low) });

  const { removed, skipped } = jobs.state.pop;
  const isKnown = (offset: number): boolean => removed.has({ group: 'g', topicId: 1, queueId: 0 }, offset);
  expect([1, 21, 39, 49].map(isKnown)).toEqual([false, true, true, true]);
  expect(skipped.forgotten.size).toBe(0);
  jobs.expectSameElsewhere();
});

test('the removals of a deleted group make room for new ones, and stay hidden', async () => {
  const jobs = jobsWith({ maxRemovedRuns: 10 });
  const odd = OFFSETS.filter((offset) => offset % 2 === 1);
  const removeIn = (queueId: number, offset: number): void =>
    jobs.run({ type: 'popRemove', group: 'g', topicId: 1, queueId, offset });
  jobs.place('g', 0);
  for (const offset of odd.slice(0, 8)) removeIn(0, offset);
  jobs.run({ type: 'groupDelete', group: 'g', deadLetters: false });

  jobs.sendJobs(COUNT, 1);
  for (const offset of odd.slice(0, 6)) removeIn(1, offset);
  expect(jobs.state.pop.removed.of({ group: 'g', topicId: 1, queueId: 1 })?.size).toBe(6);
  for (const low of odd.slice(0, 8))
    expect(await jobs.ask(Op.messageGet, { id: idOf(low), topic: '', queueId: 0, offset: 0 })).toBe(
      'MESSAGE_NOT_FOUND',
    );
  jobs.expectSameElsewhere();
});

test('a read behind the last removed job, or in another queue, needs no filter', async () => {
  const jobs = jobsWith({});
  await jobs.pop({ maxMessages: 1 });
  await jobs.ask(Op.jobRemove, { ...JOBS, id: idOf(5) });

  const isFiltered = (queueId: number, from: number): boolean =>
    hiddenIn(jobs.state, jobs.state.topics.queue(1, queueId) as QueueState, from) !== undefined;
  expect([isFiltered(0, 5), isFiltered(0, 6), isFiltered(1, 0)]).toEqual([true, false, false]);
});

test.each([true, false])(
  'expired jobs do not lower the count of finished ones; reported first: %s',
  async (isFirst) => {
    const jobs = jobsWith({});
    const { checkpoint } = await jobs.pop({ maxMessages: COUNT });
    const report = () => jobs.ask(Op.groupExpired, { ...JOBS, messages: 10, isSkipped: true });
    const settle = (offset: number, count: number, isSkipped: boolean) =>
      jobs.ask(Op.popAckRanges, {
        ...JOBS,
        ranges: [{ queueId: 0, checkpoint, offset, count, isSkipped }],
        mayWait: false,
      });

    if (isFirst) await report();
    await settle(0, 15, false);
    await settle(15, 10, true);
    if (!isFirst) await report();
    await settle(25, 15, false);
    expect(jobs.broker.broker.finishedJobs('g', 'jobs')).toBe(30);
  },
);
