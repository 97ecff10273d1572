import { expect, onTestFinished, test } from 'vitest';
import { type QueueState, queueKey } from '../../../../../src/broker/admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../../../src/broker/context.ts';
import { isRemovedAt } from '../../../../../src/broker/jobs/events/parts.ts';
import { QueueEnds } from '../../../../../src/broker/jobs/state/queue-ends.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import { formatMessageId } from '../../../../../src/protocol/message-id.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { SmallDisks } from '../../storage/retention/backlog/small-disks.ts';

const JOBS = { group: 'g', topic: 'jobs' };
const idHigh = Uint8Array.of(9, 9, 9, 9, 9, 9, 9, 9);
const idOf = (low: number): string => formatMessageId({ high: idHigh, low });

/** Jobs whose ids are their offsets. */
function queueOf(count: number) {
  const jobs = new SmallDisks();
  jobs.broker.sent(jobs.session, 'jobs', 0, makeBatch({ idHigh, count }));
  const queue = jobs.state.topics.queue(1, 0) as QueueState;
  const offsets = Array.from({ length: count }, (_, offset) => offset);
  return { jobs, queue, offsets, ends: new QueueEnds(jobs.state, 'g', queue) };
}

test('the example of the overview, where each count agrees with the single answers', async () => {
  const { jobs, offsets, ends } = queueOf(10);
  jobs.place('g', 1);
  const { checkpoint } = await jobs.pop({ maxMessages: 5 });
  const ranges = [1, 2, 4, 5].map((offset) => ({ queueId: 0, checkpoint, offset, count: 1, isSkipped: offset === 4 }));
  await jobs.ask(Op.popAckRanges, { ...JOBS, ranges, mayWait: false });
  await jobs.ask(Op.jobRemove, { ...JOBS, id: idOf(8) });

  const all = offsets.map((offset) => ends.endOf(offset));
  expect(all.slice(0, 6)).toEqual(['beforeBeginning', 'finished', 'finished', null, 'skipped', 'finished']);
  expect(all.slice(6)).toEqual([null, null, 'removed', null]);
  expect([ends.reached, ends.firstLeft, ends.countLeft(0, 10), ends.lagFrom(0)]).toEqual([6, 3, 4, 4]);

  for (const from of offsets) {
    const expected = offsets.map((to) => all.slice(from, to).filter((end) => end === null).length);
    expect(offsets.map((to) => ends.countLeft(from, to))).toEqual(expected);
  }
});

test('a message that a stream has sent back waits again once workers are taking the jobs before it', async () => {
  const { jobs, queue, ends } = queueOf(4);
  jobs.place('g', 0);
  jobs.state.retries.unpack([[['g', [queueKey(1, 0), 2]]], []]);
  expect([ends.endOf(2), ends.countLeft(0, 4), ends.lagFrom(0)]).toEqual(['sentBack', 3, 4]);

  await jobs.pop({ maxMessages: 1 });
  const { groups } = await jobs.ask(Op.jobState, { ...JOBS, id: idOf(2) });
  const [backlog] = jobs.state.backlogs.in(queue, { logTimeMs: 0, upTo: 0 });
  expect([groups?.[0]?.state, backlog && jobs.state.backlogs.countBefore(backlog, 4)]).toEqual(['waiting', 4]);

  await jobs.pop({ maxMessages: 3 });
  expect(ends.popped?.checkpointWith(2)).toBeDefined();
});

test('the events of a running job stay readable when the removals around it are forgotten', async () => {
  const { maxRemovedRuns } = StateLimits;
  Object.assign(StateLimits, { maxRemovedRuns: 4 });
  onTestFinished(() => void Object.assign(StateLimits, { maxRemovedRuns }));

  const { jobs, queue, offsets, ends } = queueOf(16);
  await jobs.pop();
  for (const low of offsets.filter((offset) => offset % 2 === 1))
    await jobs.ask(Op.jobRemove, { ...JOBS, id: idOf(low), force: true });
  expect([ends.endOf(0), ends.endOf(1)]).toEqual([null, 'forgotten']);

  const parts = { context: { state: jobs.state } as BrokerContext };
  expect([0, 1].map((offset) => isRemovedAt(parts, 'g', queue, offset))).toEqual([false, true]);
});

/** Workers have finished the first two of five jobs, and are idle. Then somebody else commits for their group. */
async function committedForIdleWorkers(offset: number) {
  const { jobs, ends } = queueOf(5);
  const { checkpoint } = await jobs.pop({ maxMessages: 2 });
  const ranges = [{ queueId: 0, checkpoint, offset: 0, count: 2 }];
  await jobs.ask(Op.popAckRanges, { ...JOBS, ranges, mayWait: false });

  const offsets = [{ topic: 'jobs', queueId: 0, offset }];
  const answer = jobs.ask(Op.offsetCommit, { group: 'g', member: '', epoch: 0, offsets, rewinds: true });
  // The leader gathers commits for a moment.
  jobs.broker.clock.advance(100);
  const { errors } = await answer;

  const { reached } = ends;
  await jobs.pop({ maxMessages: 1 });
  return { errors, reached, nextJob: ends.popped?.doneOffset() };
}

test('idle workers go on at a later offset that was committed for them', async () => {
  expect(await committedForIdleWorkers(4)).toEqual({ errors: [0], reached: 4, nextJob: 4 });
});

test('a commit cannot move idle workers back, so their finished jobs do not seem to wait', async () => {
  const errors = [ERRORS.GROUP_MODE_CONFLICT.number];
  expect(await committedForIdleWorkers(0)).toEqual({ errors, reached: 2, nextJob: 2 });
});
