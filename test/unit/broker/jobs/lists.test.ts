import { expect, test } from 'vitest';
import { Phase } from '../../../../src/broker/jobs/pop/state/checkpoints.ts';
import { formatMessageId, parseMessageId } from '../../../../src/protocol/message-id.ts';
import type { ListedState } from '../../../../src/protocol/operations/job-lists.ts';
import { REASON_NOT_RETAINED } from '../../../../src/protocol/operations/jobs.ts';
import { Op, type RequestBody, type ResponseBody } from '../../../../src/protocol/operations.ts';
import { type Delay, delayed } from '../../../tools/support/broker/timer-harness.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { DAY, SmallDisks } from '../storage/retention/backlog/small-disks.ts';

const idHigh = Uint8Array.of(9, 9, 9, 9, 9, 9, 9, 9);
const JOBS = { topic: 'jobs', group: 'g' };
const jobOf = (low: number) => ({ ...JOBS, id: formatMessageId({ high: idHigh, low }) });
const numbers = (length: number): number[] => Array.from({ length }, (_, i) => i);

class Lists extends SmallDisks {
  constructor() {
    super();
    this.place('g', 0);
  }

  delay(idLow: number, delay: Delay, count = 1, topic = 'jobs'): void {
    this.broker.sent(this.session, topic, 0, delayed(delay, { idHigh, idLow, count }));
  }

  /** Pops a job, and reports its failure. */
  async fail(reason: string): Promise<void> {
    const { checkpoint, baseOffset: offset } = await this.pop({ maxMessages: 1 });
    const failure = { invisibleMs: 3_600_000, state: 'failed', reason, member: 'w' } as const;
    await this.ask(Op.popChange, { ...JOBS, queueId: 0, checkpoint, offset, ...failure });
  }

  page(state: ListedState | 'finished', more: Partial<RequestBody<'jobList'>> = {}) {
    return this.ask(Op.jobList, { ...JOBS, state, limit: 200, after: [], ...more });
  }

  /** The numbers of the jobs in each page. */
  async pages(state: ListedState | 'finished', more: Partial<RequestBody<'jobList'>> = {}): Promise<number[][]> {
    const { jobs, next } = await this.page(state, more);
    const rest = next === undefined ? [] : await this.pages(state, { ...more, after: next });
    return [jobs.map(({ msgId }) => parseMessageId(msgId).low), ...rest];
  }

  /** Makes retention delete the log so far, and move what is still needed. */
  async trim(): Promise<void> {
    const { endPosition } = this.state;
    this.fill(4);
    await this.check(7);
    expect(this.state.startPosition()).toBeGreaterThan(endPosition);
  }

  get stored(): number | undefined {
    return this.state.topics.named('jobs')?.queues[0]?.nextOffset;
  }
}

test('delayed jobs of levels and of the wheel are merged by their due times', async () => {
  const lists = new Lists();
  const delays = [
    { delayMs: DAY },
    { level: 5 },
    { delayMs: 30_000 },
    { level: 3 },
    { level: 5 },
    { delayMs: 2 * DAY },
  ];
  for (const [i, delay] of delays.entries()) lists.delay(i, delay);
  lists.delay(9, { level: 4 }, 1, 'clicks');
  await lists.ask(Op.jobRemove, jobOf(0));
  expect(await lists.pages('delayed', { limit: 2 })).toEqual([[3, 2], [1, 4], [5]]);
});

test('more lists than may be read at a time wait for their turn', async () => {
  const lists = new Lists();
  lists.delay(0, { delayMs: DAY });
  const pages = await Promise.all(numbers(100).map(() => lists.pages('delayed')));
  expect(pages).toEqual(numbers(100).map(() => [[0]]));
});

test('more timers with one due time than a pass reads are each listed once', async () => {
  const lists = new Lists();
  const deliverAt = lists.state.logTimeMs + DAY;
  // The first pass ends among the timers of the second time, and the next among those of the third.
  const times = [...Array(1_500).fill(0), ...Array(600).fill(1), ...Array(2_100).fill(2)] as number[];
  for (const [i, ms] of times.entries())
    lists.delay(i, { deliverAt: deliverAt + ms }, 1, i % 10 === 0 ? 'jobs' : 'clicks');
  expect((await lists.pages('delayed', { limit: 70 })).flat()).toEqual(numbers(420).map((i) => 10 * i));
});

test('more retries than a pass reads are each listed once, by their due times', async () => {
  const lists = new Lists();
  const count = 2_500;
  lists.broker.sent(lists.session, 'jobs', 0, makeBatch({ idHigh, count, bodyBytes: 1 }));
  const dueOf = (offset: number): number => lists.state.logTimeMs + 1 + (offset % 7);
  lists.state.pop.unpack([
    ['g', 1, 0, count, numbers(count).map((i) => [count - i, i, 1, dueOf(i), 0, [0], Phase.failed, 1, 0])],
  ]);
  expect((await lists.pages('retrying')).flat()).toEqual(numbers(count).sort((a, b) => dueOf(a) - dueOf(b)));
  expect(await lists.pages('retrying', { tag: 'none' })).toEqual([[]]);
});

test('a job that is renewed while the list pauses is listed once', async () => {
  const lists = new Lists();
  lists.sendJobs(2);
  const { checkpoint } = await lists.pop({ maxMessages: 1 });
  await lists.pop({ maxMessages: 1 });
  const { scheduler } = lists.broker;
  const shouldYield = scheduler.shouldYield.bind(scheduler);
  // The pass asks after each checkpoint, with the number of its jobs.
  scheduler.shouldYield = (cost) => {
    if (cost !== 1) return shouldYield(cost);
    scheduler.shouldYield = shouldYield;
    lists.run({ type: 'popRenew', group: 'g', topicId: 1, queueId: 0, checkpoint, invisibleMs: 20_000 });
    return true;
  };
  expect(await lists.pages('inProgress')).toEqual([[0, 1]]);
  expect(scheduler.shouldYield).toBe(shouldYield);
});

test('the cursor of delayed jobs survives their move within the log', async () => {
  const lists = new Lists();
  for (const i of numbers(6)) lists.delay(i, { delayMs: 30 * DAY });
  const { next = [] } = await lists.page('delayed', { limit: 3 });
  await lists.trim();
  expect(await lists.pages('delayed', { after: next })).toEqual([[3, 4, 5]]);
});

test('a search that runs out of time has a cursor, even without rows', async () => {
  const lists = new Lists();
  lists.broker.sent(
    lists.session,
    'jobs',
    0,
    makeBatch({ idHigh, tags: numbers(40).map((i) => (i === 37 ? 'rare' : 'usual')) }),
  );
  let nowMs = lists.broker.clock.monotonicMs();
  lists.broker.clock.monotonicMs = () => (nowMs += 600);
  const pages = await lists.pages('waiting', { tag: 'rare' });
  expect([pages[0], pages.flat()]).toEqual([[], [37]]);
});

test('an error is read from the files, is in a snapshot, and says when retention has deleted it', async () => {
  const lists = new Lists();
  lists.sendJobs(1);
  await lists.fail('503');
  lists.expectSameElsewhere();
  lists.state.restore(lists.state.snapshot());
  lists.broker.replica.hotFrom = lists.state.endPosition;
  expect((await lists.page('retrying')).jobs).toMatchObject([{ reason: '503', consumer: 'w' }]);
  await lists.trim();
  expect((await lists.page('retrying')).jobs).toMatchObject([{ reason: REASON_NOT_RETAINED, attempts: 1 }]);
});

test('a filter by error counts the retries that it passes over because their error is deleted', async () => {
  const lists = new Lists();
  lists.sendJobs(1);
  await lists.fail('503');
  expect(await lists.page('retrying', { error: '404' })).toEqual({ jobs: [] });
  await lists.trim();

  expect(await lists.page('retrying', { error: '503' })).toEqual({ jobs: [], lostErrors: 1 });
  expect(await lists.page('retrying', { error: '503', tag: 'other' })).toEqual({ jobs: [] });
  expect(await lists.page('retrying', { error: REASON_NOT_RETAINED })).toEqual({ jobs: [expect.anything()] });
  const removal = { ...JOBS, state: 'retrying', error: '503', isTrial: false, after: [] } as const;
  expect(await lists.ask(Op.jobRemoveAll, removal)).toEqual({ removed: 0, running: 0, lostErrors: 1 });
});

test('a repeated request to run the retries leaves those that have failed again', async () => {
  const lists = new Lists();
  lists.sendJobs(1);
  await lists.fail('first');
  const { upTo } = await lists.ask(Op.jobRetriesRun, JOBS);
  expect(await lists.ask(Op.jobRetriesRun, { ...JOBS, upTo })).toEqual({ upTo, started: 1, hasMore: false });
  await lists.fail('second');
  expect(await lists.ask(Op.jobRetriesRun, { ...JOBS, upTo })).toEqual({ upTo, started: 0, hasMore: false });
});

test('a job that ran early stays out of its batch when that is moved, and never counts as removed', async () => {
  const lists = new Lists();
  lists.delay(0, { delayMs: 30 * DAY }, 3);
  await lists.ask(Op.jobRemove, jobOf(2));
  expect([await lists.ask(Op.jobRun, jobOf(1)), await lists.ask(Op.jobRun, jobOf(2))]).toEqual([
    { isStarted: true },
    { isStarted: false },
  ]);
  lists.expectSameElsewhere();
  lists.state.restore(lists.state.snapshot());
  lists.place('g', 1);
  await lists.trim();
  const states = await Promise.all(numbers(3).map((i) => lists.ask(Op.jobState, jobOf(i))));
  // The trim has not copied the cancelled job either.
  expect(states.map(({ groups }) => groups?.[0]?.state)).toEqual(['delayed', undefined, undefined]);
  expect(await lists.ask(Op.jobRun, jobOf(0))).toEqual({ isStarted: true });
  await lists.check(30);
  expect(lists.stored).toBe(2);
});

test('jobs that ran early in any order are read as themselves, also after retention has moved them and their batch', async () => {
  const lists = new Lists();
  lists.delay(0, { delayMs: 30 * DAY }, 4);
  for (const i of [2, 1]) await lists.ask(Op.jobRun, jobOf(i));
  await lists.trim();
  expect([await lists.pages('waiting'), await lists.pages('delayed')]).toEqual([[[2, 1]], [[0, 3]]]);
  await lists.ask(Op.jobRun, jobOf(3));
  await lists.trim();
  await lists.check(30);
  expect(await lists.pages('waiting')).toEqual([[2, 1, 3, 0]]);
  lists.expectSameElsewhere();
});

/** @returns the number of removed jobs, or the error */
async function removeAll(lists: Lists, more: Partial<RequestBody<'jobRemoveAll'>> = {}): Promise<unknown> {
  let removed = 0;
  for (let after: readonly number[] | undefined = []; after !== undefined;) {
    const answer: ResponseBody<'jobRemoveAll'> = await lists.ask(Op.jobRemoveAll, {
      ...JOBS,
      isTrial: false,
      ...more,
      after,
    });
    if (typeof answer === 'string') return answer;
    removed += answer.removed;
    after = answer.next;
  }
  return removed;
}

function withWorkers(): Lists {
  const lists = new Lists();
  lists.run({ type: 'workersSeen', group: 'g' });
  return lists;
}

test('a removal cancels timers of levels and of the wheel, also after their move, and none of another topic', async () => {
  const lists = withWorkers();
  lists.delay(0, { delayMs: 30 * DAY }, 3);
  await lists.trim();
  lists.delay(3, { level: 5 }, 2);
  lists.delay(5, { delayMs: DAY });
  lists.delay(9, { level: 5 }, 1, 'clicks');
  expect([await removeAll(lists, { state: 'delayed' }), await removeAll(lists, { state: 'delayed' })]).toEqual([6, 0]);
  lists.expectSameElsewhere();
  const { stored } = lists;
  await lists.check(31);
  expect([lists.stored, lists.state.timers.deliveredMessages]).toEqual([stored, 1]);
});

test('a removal stores runs, which survive a snapshot, and leaves the jobs that came after its start', async () => {
  const lists = withWorkers();
  for (const _ of numbers(17)) lists.broker.sent(lists.session, 'jobs', 0, makeBatch({ count: 1_000, bodyBytes: 1 }));
  const request = { ...JOBS, state: 'waiting', isTrial: false } as const;
  const { removed, next = [] } = await lists.ask(Op.jobRemoveAll, { ...request, after: [] });
  lists.broker.replica.passTime(10);
  lists.sendJobs(1);
  expect(await lists.ask(Op.jobRemoveAll, { ...request, after: next })).toEqual({
    removed: 17_000 - removed,
    running: 0,
  });
  lists.expectSameElsewhere();
  expect([...(lists.state.pop.removed.of({ group: 'g', topicId: 1, queueId: 0 })?.runs() ?? [])]).toEqual([
    [0, 17_000],
  ]);
  expect((await lists.ask(Op.jobCount, JOBS)).waiting).toBe(1);
});

test('a removal is refused for a stream', async () => {
  expect(await removeAll(new Lists())).toBe('GROUP_MODE_CONFLICT');
});

test('finished jobs are listed newest first, without those that retry or wait, and a job has only its own failures', async () => {
  const lists = new Lists();
  lists.broker.sent(lists.session, 'jobs', 0, makeBatch({ idHigh, idLow: 0, count: 6 }));
  for (const reason of ['first', 'second']) await lists.fail(reason);
  const { checkpoint } = await lists.pop({ maxMessages: 3 });
  await lists.ask(Op.popAck, { ...JOBS, receipts: [2, 3, 4].map((offset) => ({ queueId: 0, checkpoint, offset })) });
  expect(await lists.pages('finished', { limit: 2 })).toEqual([[4, 3], [2]]);
  const failures = async (): Promise<unknown> => {
    const { events } = await lists.ask(Op.jobHistory, { ...JOBS, id: formatMessageId({ high: idHigh, low: 1 }) });
    return events.filter(({ type }) => type === 'failed');
  };
  expect(await failures()).toMatchObject([{ reason: 'second', consumer: 'w' }]);
  await lists.trim();
  expect(await failures()).toEqual([]);
});
