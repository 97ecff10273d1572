import { describe, expect, test, vi } from 'vitest';
import type { QueueState } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import type { PopReceipt } from '../../../../../../src/broker/jobs/pop/state/commands.ts';
import { SkippedStarts } from '../../../../../../src/broker/streams/offsets/skipped-starts.ts';
import { Slicer } from '../../../../../../src/broker/streams/pull/slices.ts';
import { ReceivedBatch } from '../../../../../../src/client/messages/message.ts';
import { ERRORS } from '../../../../../../src/protocol/errors.ts';
import type { PullResponse } from '../../../../../../src/protocol/operations/pull.ts';
import { messagesIn } from '../../../../../../src/protocol/operations/topics.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { Property } from '../../../../../../src/protocol/properties.ts';
import { BatchFlag } from '../../../../../../src/protocol/record-batch.ts';
import { withStateLimits } from '../../../../../sim/state-limits.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { deletedTopic } from '../../../../../tools/support/topic-requests.ts';
import { DAY, SEGMENT, SmallDisks } from '../backlog/small-disks.ts';

const PLACE = { topicId: 1, queueId: 0 };
const THIN = { type: 'thin', ...PLACE, wantedFrom: 1_000, cause: 'age' } as const;
const ALL = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9];
const OLD = [1, 4, 5, 8];

class Jobs extends SmallDisks {
  readonly queue = this.state.topics.queue(1, 0) as QueueState;

  /** A group takes all new jobs, and finishes all but some. */
  finishExcept(unfinished: readonly number[], group = 'g'): void {
    const from = this.state.pop.cursor(group, 1, 0, 0);
    this.run({ type: 'popTake', group, ...PLACE, from, count: this.queue.nextOffset - from, invisibleMs: 1_000 });
    const receipts = [...(this.state.pop.queue(group, 1, 0)?.checkpoints.values() ?? [])].flatMap((checkpoint) =>
      checkpoint
        .offsetsLeft()
        .flatMap((at): PopReceipt[] => (unfinished.includes(at) ? [] : [[group, 1, 0, checkpoint.id, at]])),
    );
    this.run({ type: 'popAck', receipts });
  }

  async trim(days = 4): Promise<void> {
    const before = this.deletedSegments;
    this.fill(3);
    await this.check(days);
    expect(this.deletedSegments).toBeGreaterThan(before);
  }

  /** The offsets of all messages that a reader gets. */
  async pullAll(): Promise<number[]> {
    const offsets: number[] = [];
    for (let offset = 0; offset < this.queue.nextOffset;) {
      const id = this.broker.pull(this.session, {
        topic: 'jobs',
        queueId: 0,
        offset,
        maxMessages: 4_096,
        series: true,
      });
      await this.settle();
      const { batches, nextOffset } = this.session.answers.get(id) as PullResponse;
      let raw = this.session.raws.get(id) as Uint8Array;
      for (const { baseOffset, sizeBytes, reference } of batches) {
        const batch = new ReceivedBatch(
          raw.subarray(0, sizeBytes),
          { topic: 'jobs', brokerName: 'a', queueId: 0 },
          baseOffset,
          0,
          reference,
        );
        raw = raw.subarray(sizeBytes);
        for (let at = Math.max(offset, baseOffset); at < batch.endOffset; at++) offsets.push(at);
      }
      offset = nextOffset;
    }
    return offsets;
  }

  async lag(group: string): Promise<number | undefined> {
    return (await this.ask(Op.groupLag, { group, topic: 'jobs' })).queues[0]?.lag;
  }

  async list(state: 'waiting' | 'finished'): Promise<unknown[]> {
    return (await this.ask(Op.jobList, { topic: 'jobs', group: 'g', state, limit: 20, after: [] })).jobs.map(
      ({ offset }) => offset,
    );
  }
}

/** Of ten jobs, only OLD are unfinished when their segment is deleted. */
async function thinnedJobs(jobs = new Jobs()): Promise<Jobs> {
  jobs.sendJobs(ALL.length);
  jobs.finishExcept(OLD);
  await jobs.trim();
  return jobs;
}

describe('a trim', () => {
  test('deletes finished jobs among unfinished ones, and later ones among their copies', async () => {
    const jobs = await thinnedJobs();
    expect([await jobs.read(), await jobs.lag('g')]).toEqual([OLD, 4]);
    jobs.finishExcept([1, 8]);
    await jobs.trim();
    expect([await jobs.read(), jobs.state.retained.size, jobs.drops]).toEqual([[1, 8], 1, []]);
    jobs.expectSameElsewhere();
  });

  test('keeps all that a stream has not committed', async () => {
    const jobs = new Jobs();
    jobs.sendJobs(10);
    jobs.place('stream', 7);
    jobs.finishExcept([1]);
    await jobs.trim();
    expect(await jobs.read()).toEqual([1, 7, 8, 9]);
  });

  test('copies finished jobs if the state has no room for their gaps', () =>
    withStateLimits({ maxGaps: 2 }, async () => {
      const jobs = await thinnedJobs();
      jobs.run({ ...THIN, to: 10 });
      expect([await jobs.read(), jobs.state.gaps.size]).toEqual([ALL.slice(1), 0]);
    }));

  test('is refused for one job, although as many removed jobs lie in gaps', async () => {
    const jobs = new Jobs();
    jobs.sendJobs(3);
    jobs.run({ type: 'popRemove', group: 'g', ...PLACE, offset: 1 });
    jobs.finishExcept([0]);
    jobs.run({ ...THIN, to: 3 });
    jobs.place('g', 0);
    jobs.fill(2);
    jobs.run({
      type: 'trim',
      position: SEGMENT,
      expired: SEGMENT,
      asOf: jobs.state.appliedIndex,
      cause: 'age',
      isForced: false,
    });
    expect([jobs.state.gaps.size, jobs.deletedSegments, await jobs.lag('g')]).toEqual([1, 0, 1]);
    expect(await jobs.ask(Op.jobCount, { topic: 'jobs', group: 'g' })).toMatchObject({ waiting: 1 });
  });

  test('by a limit counts only the unfinished jobs as dropped', async () => {
    const jobs = await thinnedJobs();
    jobs.place('g', 1);
    jobs.fill(2);
    const position = jobs.state.segments.starts.at(-1)?.position as number;
    jobs.run({
      type: 'trim',
      position,
      expired: position,
      asOf: jobs.state.appliedIndex,
      cause: 'size',
      isForced: true,
    });
    expect([jobs.drops, jobs.state.gaps.size]).toEqual([['g jobs 4 size'], 0]);
  });
});

describe('a removed job', () => {
  const remove = (jobs: Jobs, group: string, ...offsets: number[]): void => {
    for (const offset of offsets) jobs.run({ type: 'popRemove', group, ...PLACE, offset });
  };
  const waitingJobs = (...groups: string[]): Jobs => {
    const jobs = new Jobs();
    jobs.sendJobs(ALL.length);
    for (const group of groups) jobs.place(group, 0);
    return jobs;
  };

  test('becomes a gap once each group has removed or finished it', async () => {
    const jobs = waitingJobs('g', 'h');
    remove(jobs, 'g', 2, 4, 5, 7);
    remove(jobs, 'h', 2, 3);
    jobs.finishExcept([0, 4], 'h');
    await jobs.trim();
    expect([[...jobs.queue.gaps.bounds], await jobs.lag('g'), await jobs.lag('h')]).toEqual([[2, 3, 5, 6, 7, 8], 6, 2]);
    jobs.expectSameElsewhere();
  });

  test('stays for an extended retention', async () => {
    const jobs = waitingJobs('g');
    jobs.run({ type: 'retentionSet', name: 'jobs', retentionMs: 30 * DAY, maxBytes: SEGMENT });
    remove(jobs, 'g', 2);
    await jobs.trim();
    expect([jobs.queue.messageCount, jobs.drops]).toEqual([ALL.length, []]);
  });
});

describe('an extended retention', () => {
  test('keeps finished jobs until its time has ended', async () => {
    const jobs = new Jobs();
    jobs.run({ type: 'retentionSet', name: 'jobs', retentionMs: 7 * DAY, maxBytes: SEGMENT });
    expect(await (await thinnedJobs(jobs)).read()).toEqual(ALL);
    jobs.sendJobs(2);
    jobs.finishExcept(OLD);
    await jobs.trim();
    expect([await jobs.read(), jobs.state.retained.uses()[0]?.keptMessages, jobs.drops]).toEqual([
      [...OLD, 10, 11],
      6,
      [],
    ]);
  });

  test('does not end earlier because a job waits', async () => {
    const jobs = new Jobs();
    jobs.run({ type: 'retentionSet', name: 'jobs', retentionMs: 30 * DAY, maxBytes: SEGMENT });
    jobs.sendJobs(10);
    jobs.fill(10);
    jobs.broker.replica.passTime(DAY / 24);
    // These exceed the quota, but need no copies yet.
    jobs.fill(2, 'jobs');
    jobs.finishExcept([0]);
    jobs.fill(5);
    await jobs.check();
    expect([jobs.queue.logMinOffset, jobs.queue.messageCount]).toEqual([10, 18]);
  });

  test('counts the finished jobs that become gaps before its end', () => {
    const jobs = new Jobs();
    jobs.run({ type: 'retentionSet', name: 'jobs', retentionMs: 30 * DAY, maxBytes: SEGMENT });
    jobs.sendJobs(10);
    jobs.finishExcept([0]);
    jobs.run({ ...THIN, to: 8, wantedFrom: 3 });
    expect(jobs.drops).toEqual(['%RETENTION% jobs 5 age']);
  });

  test('keeps no more of them than its quota, so an old job does not fill the disks', async () => {
    const jobs = new Jobs();
    jobs.run({ type: 'retentionSet', name: 'jobs', retentionMs: 365 * DAY, maxBytes: SEGMENT });
    jobs.sendJobs(1);
    for (let segments = 0; segments < 40; segments++) {
      expect(jobs.fill(1, 'jobs')).toBe(true);
      jobs.finishExcept([0]);
      await jobs.check(1 / 24);
      for (let steps = 0; steps < 20 && jobs.state.endPosition > (jobs.deletedSegments + 16) * SEGMENT; steps++)
        await jobs.check();
    }
    expect([jobs.queue.minOffset, await jobs.lag('g'), jobs.drops]).toEqual([0, 1, []]);
  });
});

describe('gaps are no messages', () => {
  test('for the size of a topic, and for a search by offset', async () => {
    const jobs = await thinnedJobs();
    expect(messagesIn((await jobs.ask(Op.topicList, { topics: ['jobs'] })).topics[0]?.queues ?? [])).toBe(4);
    expect(await jobs.ask(Op.messageGet, { id: '', topic: 'jobs', queueId: 0, offset: 4 })).toMatchObject({
      baseOffset: 4,
    });
    // One gap lies between the copies, and one behind the last.
    for (const offset of [3, 9]) {
      expect(await jobs.ask(Op.messageGet, { id: '', topic: 'jobs', queueId: 0, offset })).toBe('MESSAGE_NOT_FOUND');
      expect([...jobs.session.details.values()].at(-1)).toMatch(/every consumer group had finished/);
    }
  });

  test('for the warning of a new group', async () => {
    const { queue, session } = await thinnedJobs();
    const starts = new SkippedStarts();
    starts.note('new', queue, queue.nextOffset);
    const event = vi.fn();
    starts.report('new', session, { event } as never);
    expect(event).toHaveBeenCalledWith('new group skips messages', { group: 'new', topic: 'jobs', messages: 4 });
  });

  test('for the lists of jobs', async () => {
    const jobs = await thinnedJobs();
    jobs.place('g', 2);
    expect([await jobs.list('waiting'), await jobs.lag('g')]).toEqual([[4, 5, 8], 3]);
    jobs.finishExcept([]);
    // The reset has skipped job 1, so no handler has finished it.
    expect([await jobs.list('finished'), await jobs.lag('g')]).toEqual([[8, 5, 4], 0]);
  });

  test('for the list of finished jobs', async () => {
    const jobs = await thinnedJobs();
    jobs.finishExcept([]);
    expect([await jobs.list('finished'), await jobs.lag('g')]).toEqual([OLD.toReversed(), 0]);
  });

  test('for the waiting room', async () => {
    const jobs = await thinnedJobs();
    jobs.run({ type: 'popLook', group: 'keyed', ...PLACE, from: 1, count: 9 });
    expect([...(jobs.state.pop.queue('keyed', 1, 0)?.waiting.all ?? [])]).toEqual(OLD);
  });

  test('for the expiry of a stopped backlog', async () => {
    const jobs = new Jobs();
    const properties = [[[Property.expiresAtMs, `${jobs.broker.replica.logTimeMs() + 6 * DAY}`] as const]];
    for (const idLow of ALL) jobs.broker.sent(jobs.session, 'jobs', 0, makeBatch({ idLow, properties }));
    jobs.finishExcept(OLD);
    await jobs.trim();
    expect(await jobs.read()).toEqual(OLD);
    await jobs.trim();
    expect([jobs.queue.minOffset, jobs.drops]).toEqual([10, []]);
  });
});

describe.each(['memory', 'files'])('a pull from %s leaves out the gaps within a batch', (source) => {
  const pulled = (jobs: Jobs): Promise<number[]> => {
    jobs.broker.replica.hotFrom = source === 'files' ? jobs.state.endPosition : 0;
    return jobs.pullAll();
  };

  test.each([null, { flag: BatchFlag.delayLevel, delay: 1 }])(
    'before and after it is copied (deferral: %j)',
    async (deferral) => {
      const jobs = new Jobs();
      jobs.broker.sent(jobs.session, 'jobs', 0, makeBatch({ count: 10, deferral }));
      await jobs.check(1);
      const unfinished = [0, 1, 2, 4, 5, 6, 7, 8];
      jobs.finishExcept(unfinished);
      jobs.run({ ...THIN, to: 10 });
      expect(await pulled(jobs)).toEqual(unfinished);
      await jobs.trim();
      expect(await pulled(jobs)).toEqual(unfinished);
    },
  );

  test('whose only gap is where the pull begins', async () => {
    const jobs = new Jobs();
    jobs.broker.sent(jobs.session, 'jobs', 0, makeBatch({ count: 10 }));
    jobs.finishExcept(ALL.slice(2));
    jobs.run({ ...THIN, to: 10 });
    expect(await pulled(jobs)).toEqual(ALL.slice(2));
  });

  test('that has more parts than one answer takes', async () => {
    const jobs = new Jobs();
    for (const count of [600, 2]) jobs.broker.sent(jobs.session, 'jobs', 0, makeBatch({ count, bodyBytes: 1 }));
    const unfinished = Array.from({ length: 301 }, (_, at) => 2 * at);
    jobs.finishExcept(unfinished);
    jobs.run({ ...THIN, to: 602 });
    expect(await pulled(jobs)).toEqual(unfinished);
  });
});

test.each([
  ['can send back a job in a gap if its batch was copied whole, as at feature level 12', true, 0, 1],
  ['cannot send back a job that was sliced off its batch', false, ERRORS.MESSAGE_NOT_FOUND.number, 0],
])('a stream %s', async (_name, isWhole, error, pending) => {
  const jobs = new Jobs();
  jobs.broker.sent(jobs.session, 'jobs', 0, makeBatch({ count: 3 }));
  jobs.finishExcept([0]);
  const slicing = vi.spyOn(Slicer.prototype, 'only');
  if (isWhole) slicing.mockReturnValue(null);
  await jobs.trim().finally(() => slicing.mockRestore());
  jobs.place('stream', 0);
  const { queues } = jobs.broker.join(jobs.session, 'stream', 'm', ['jobs']);
  const owner = { group: 'stream', member: 'm', epoch: queues[0]?.epoch ?? 0 };
  const messages = [{ offset: 2, attempts: 1, delayLevel: 0, delayMs: DAY / 2 }];
  const answer = await jobs.ask(Op.sendBack, { ...owner, topic: 'jobs', queueId: 0, maxReconsumeTimes: 9, messages });
  expect([answer.errors, jobs.queue.gaps.has(2), jobs.state.timers.wheel.pending]).toEqual([[error], true, pending]);
  expect(await jobs.ask(Op.jobCount, { topic: 'jobs', group: 'stream' })).toMatchObject({ waiting: 1 });
});

test('a backlog may end between the plan and its gaps', () => {
  const jobs = new Jobs();
  jobs.sendJobs(10);
  jobs.finishExcept([]);
  jobs.run({ ...THIN, to: 6 });
  expect([[...jobs.queue.gaps.bounds], jobs.queue.messageCount]).toEqual([[0, 6], 4]);
});

test('gaps are prepared in steps, which change nothing', () => {
  const jobs = new Jobs();
  jobs.broker.sent(jobs.session, 'jobs', 0, makeBatch({ count: 200 }));
  jobs.finishExcept(Array.from({ length: 100 }, (_, at) => 2 * at));
  const thin = { ...THIN, to: 200 } as const;
  const steps = [...jobs.state.gaps.prepare(thin, jobs.state.appliedIndex + 1, { shouldYield: () => true })];
  expect([steps.length > 100, jobs.state.gaps.size]).toEqual([true, 0]);
  jobs.run(thin);
  expect(jobs.state.gaps.size).toBe(100);
});

test('a survey does not search the groups for each queue', async () => {
  const jobs = await thinnedJobs();
  const search = vi.spyOn(jobs.state.groups, 'consumersOf');
  await jobs.trim();
  expect(search).not.toHaveBeenCalled();
});

test('gaps end with their topic', async () => {
  const jobs = await thinnedJobs();
  await jobs.ask(Op.topicPut, deletedTopic(jobs.broker, 'jobs'));
  expect(jobs.state.gaps.size).toBe(0);
  jobs.expectSameElsewhere();
});
