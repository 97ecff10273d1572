import { expect, test } from 'vitest';
import { LevelOf } from '../../../../../../src/broker/admin/settings/state/feature-level.ts';
import type { QueueState } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import { BATCHES_PER_RUN } from '../../../../../../src/broker/storage/retention/extended/state/runs.ts';
import { ERRORS } from '../../../../../../src/protocol/errors.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { withStateLimits } from '../../../../../sim/state-limits.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { newTopic } from '../../../../../tools/support/topic-requests.ts';
import { DAY, SmallDisks } from '../backlog/small-disks.ts';

class KeptJobs extends SmallDisks {
  readonly queue = this.state.topics.queue(1, 0) as QueueState;

  constructor(days: number, maxBytes: number, holdsLevel = false) {
    super({ segments: 200, holdsLevel });
    this.run({ type: 'retentionSet', name: 'jobs', retentionMs: days * DAY, maxBytes });
  }

  async liveDays(days: number, jobsEachDay: number): Promise<void> {
    for (let day = 0; day < days; day++) {
      this.sendJobs(jobsEachDay);
      this.fill(3);
      await this.check(1);
    }
  }

  send(topic: string): number {
    return this.broker.sent(this.session, topic, 0, makeBatch({}))[0] as number;
  }
}

test('a retention keeps far more batches than the state has units, over many trims', () =>
  withStateLimits({ maxRetainedUnits: 20 }, async () => {
    const jobs = new KeptJobs(365, 2 ** 30);
    await jobs.liveDays(40, 6);
    expect([await jobs.read(), jobs.drops]).toEqual([Array.from({ length: 240 }, (_, n) => n), []]);
    expect(jobs.queue.logMinOffset).toBeGreaterThan(200);
    jobs.expectSameElsewhere();
  }));

test('a table that was filled at feature level 13 is joined after the upgrade, without a loss or a refusal', () =>
  withStateLimits({ maxRetainedUnits: 20 }, async () => {
    const jobs = new KeptJobs(365, 2 ** 30, true);
    await jobs.liveDays(1, 20);
    await jobs.liveDays(4, 0);
    expect(jobs.state.retained.size).toBe(20);

    jobs.run({ type: 'featureLevelRaise', level: LevelOf.extendedRuns });
    jobs.broker.markRead('clicks');
    await jobs.check();
    await jobs.liveDays(1, 20);
    await jobs.liveDays(6, 0);
    expect([jobs.queue.logMinOffset, (await jobs.read()).length, jobs.drops]).toEqual([40, 40, []]);
    expect(jobs.state.retained.size).toBeLessThan(5);
    jobs.expectSameElsewhere();
  }));

test('old messages leave a run that is joined with newer ones again and again', async () => {
  const jobs = new KeptJobs(10, 2 ** 30);
  await jobs.liveDays(10, 1);
  for (let day = 0; day < 20; day++) {
    await jobs.liveDays(1, 1);
    expect(jobs.queue.messageCount).toBeGreaterThanOrEqual(9);
    expect(jobs.queue.messageCount).toBeLessThanOrEqual(10 + 5);
  }
  expect(jobs.drops).toEqual([]);
});

test('a quota is used up to a 32nd', async () => {
  const maxBytes = 30_000;
  const jobs = new KeptJobs(365, maxBytes);
  await jobs.liveDays(16, 40);
  expect([jobs.queue.minOffset > 0, jobs.drops]).toEqual([true, []]);
  expect(jobs.state.retained.bytes).toBeLessThanOrEqual(maxBytes);
  expect(jobs.state.retained.bytes).toBeGreaterThan((31 / 32) * maxBytes);
});

test('a full table drops unread topics, then refuses sends to topics with a retention until it is removed', () =>
  withStateLimits({ maxRetainedUnits: 8 }, async () => {
    const jobs = new KeptJobs(365, 2 ** 30);
    const topics = { unread: 4, invoices: 7 };
    for (const [topic, queues] of Object.entries(topics))
      jobs.broker.ask(jobs.session, Op.topicPut, newTopic(jobs.broker, topic, { queues }));
    jobs.run({ type: 'retentionSet', name: 'invoices', retentionMs: 365 * DAY, maxBytes: 2 ** 30 });
    const sendToAll = async (topic: keyof typeof topics): Promise<void> => {
      for (let queueId = 0; queueId < topics[topic]; queueId++)
        jobs.broker.sent(jobs.session, topic, queueId, makeBatch({}));
      await jobs.liveDays(5, 0);
    };

    jobs.sendJobs(1);
    await sendToAll('unread');
    expect([jobs.state.retained.size, jobs.drops, jobs.send('clicks')]).toEqual([5, [], 0]);

    await sendToAll('invoices');
    await jobs.check();
    expect([await jobs.read(), jobs.drops]).toEqual([[0], ['%UNREAD% unread 4 disk']]);
    expect(['jobs', 'invoices', 'unread', 'clicks'].map((topic) => jobs.send(topic))).toEqual([
      ERRORS.TOO_MANY.number,
      ERRORS.TOO_MANY.number,
      0,
      0,
    ]);
    expect([...jobs.session.details.values()].at(-1)).toContain('ledgermq retention remove NAME');

    await jobs.ask(Op.retentionRemove, { name: 'invoices' });
    expect([jobs.send('jobs'), jobs.send('invoices')]).toEqual([0, 0]);
    jobs.expectSameElsewhere();
  }));

test('sends are refused before the first trim, if the log has more batches than the table can take', () =>
  withStateLimits({ maxRetainedUnits: 2 }, async () => {
    const jobs = new KeptJobs(365, 2 ** 30);
    jobs.sendJobs(BATCHES_PER_RUN + 1);
    await jobs.check();
    expect([jobs.queue.retained, jobs.send('jobs')]).toEqual([null, ERRORS.TOO_MANY.number]);
  }));

test.each([
  ['come in large batches', 2 ** 30, 4],
  ['exceed their quota', 1_000, 40],
])('many messages that %s need few runs, and stop no sends', (_, maxBytes, maxRetainedUnits) =>
  withStateLimits({ maxRetainedUnits }, async () => {
    const jobs = new KeptJobs(365, maxBytes);
    const sendBatches = (batches: number): void => {
      for (let n = 0; n < batches; n++) jobs.broker.sent(jobs.session, 'jobs', 0, makeBatch({ count: 100 }));
    };
    sendBatches(1);
    await jobs.liveDays(5, 0);

    sendBatches(100);
    await jobs.check();
    expect(jobs.send('jobs')).toBe(0);
  }),
);
