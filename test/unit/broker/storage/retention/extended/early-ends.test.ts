import { expect, test } from 'vitest';
import type { QueueState } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import { withStateLimits } from '../../../../../sim/state-limits.ts';
import { DAY, SEGMENT, SmallDisks } from '../backlog/small-disks.ts';

class KeptJobs extends SmallDisks {
  readonly queue = this.state.topics.queue(1, 0) as QueueState;

  constructor() {
    super();
    this.keep('jobs', 30 * DAY);
  }

  keep(name: string, retentionMs: number): void {
    this.run({ type: 'retentionSet', name, retentionMs, maxBytes: 100 * SEGMENT });
  }
}

test.each([
  { trim: 'follows', deleted: 12 },
  { trim: 'is called off', deleted: 10 },
])('copies that full disks give up are counted once if the trim $trim', async ({ trim, deleted }) => {
  const jobs = new KeptJobs();
  jobs.sendJobs(10);
  jobs.fill(3);
  await jobs.check(4);
  jobs.keep('clicks', 30 * DAY);
  jobs.sendJobs(3);
  jobs.place('stream', 12);
  jobs.fill(20);
  jobs.foreign = [0.5, 0.5, 0.5];

  const { retained, retentions } = jobs.state;
  const handle = retained.handle.bind(retained);
  retained.handle = (command, ...rest) => {
    if (trim === 'is called off' && 'from' in command && command.topicId === 1 && command.from === 12)
      retentions.handle({ type: 'retentionRemove', name: 'clicks' });
    return handle(command, ...rest);
  };
  for (let checks = 0; checks < 5; checks++) await jobs.check();

  expect(jobs.drops).toContain(`%RETENTION% jobs ${deleted} disk`);
  expect([jobs.queue.logMinOffset, await jobs.read()]).toEqual([13, [10, 11, 12].filter((job) => job >= deleted)]);
});

test.each([0, 60_000])('messages for which the state has no units are counted (sent %i ms apart)', (apartMs) =>
  withStateLimits({ maxRetainedUnits: 4 }, async () => {
    const jobs = new KeptJobs();
    // No two of them fit into one run, and all are accepted before the leader knows that.
    jobs.run({ type: 'retentionSet', name: 'jobs', retentionMs: 30 * DAY, maxBytes: 4_000 });
    for (let sent = 0; sent < 7; sent++) {
      jobs.sendJobs(1);
      jobs.broker.replica.passTime(apartMs);
    }
    jobs.fill(3);
    await jobs.check(4);
    expect([jobs.queue.messageCount, jobs.drops]).toEqual([4, ['%RETENTION% jobs 3 age']]);
    jobs.expectSameElsewhere();
  }),
);

test('full disks give up a retention although one of its jobs waits, and count the finished ones', async () => {
  const jobs = new KeptJobs();
  jobs.sendJobs(1);
  jobs.fill(20, 'jobs');
  const take = { type: 'popTake', group: 'g', topicId: 1, queueId: 0, invisibleMs: DAY } as const;
  jobs.run({ ...take, from: 0, count: jobs.queue.nextOffset });
  const [checkpoint] = jobs.state.pop.queue('g', 1, 0)?.checkpoints.values() ?? [];
  jobs.run({
    type: 'popAck',
    receipts:
      checkpoint
        ?.offsetsLeft()
        .slice(1)
        .map((offset) => ['g', 1, 0, checkpoint.id, offset]) ?? [],
  });
  for (let checks = 0; checks < 5; checks++) await jobs.check();

  const { minOffset, nextOffset, messageCount } = jobs.queue;
  expect([minOffset, jobs.drops, jobs.fill(1)]).toEqual([
    0,
    [`%RETENTION% jobs ${nextOffset - messageCount} disk`],
    true,
  ]);
  jobs.expectSameElsewhere();
});

test('a retention is not given up before the followers have reported their disks after a peak', async () => {
  const jobs = new KeptJobs();
  jobs.fill(1, 'jobs');
  await jobs.check();
  jobs.foreign = [0, 16, 16];
  jobs.delayReports();
  jobs.foreign = [0, 0, 0];
  jobs.fill(6);
  await jobs.settle();
  jobs.broker.clock.advance(1_000);
  await jobs.settle();
  expect([jobs.fill(1), jobs.drops]).toEqual([false, []]);

  jobs.delayReports();
  await jobs.check();
  expect([jobs.fill(1), jobs.drops, jobs.queue.messageCount]).toEqual([true, [], 4]);
});
