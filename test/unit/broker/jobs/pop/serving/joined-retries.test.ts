import * as fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import { formatMessageId } from '../../../../../../src/protocol/message-id.ts';
import type { PopRequest, PopResponse, ReleasedJob } from '../../../../../../src/protocol/operations/pops.ts';
import { Op, type ResponseBody } from '../../../../../../src/protocol/operations.ts';
import { batchIdHigh } from '../../../../../../src/protocol/record-batch.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { INVISIBLE_MS, offsetsOf, PopBroker, placesOf } from '../../../../../tools/support/pop-broker.ts';

const PLACE = { group: 'g', topic: 'T' };
const ALL = { maxMessages: 1_024, maxQueues: 64 };
const HOUR_MS = 3_600_000;

type Job = Pick<ReleasedJob, 'queueId' | 'checkpoint' | 'offset'> & { attempts: number };

const jobsOf = (answer: PopResponse): Job[] =>
  [answer, ...(answer.more ?? [])].flatMap((delivery) => {
    const { queueId, checkpoint, attempts } = delivery;
    return offsetsOf(delivery).map((offset) => ({ queueId, checkpoint, offset, attempts }));
  });
const nameOf = ({ queueId, offset }: Job): string => `${queueId}@${offset}`;

class Worker extends PopBroker {
  readonly worker = this.session();

  async take(wanted: Partial<PopRequest> = {}): Promise<Job[]> {
    return jobsOf(await this.pop(this.worker, { ...ALL, ...wanted }));
  }

  /** @param endOf without a reason, the job is returned @returns the errors */
  release(jobs: readonly Job[], endOf: (job: Job) => { invisibleMs: number; reason?: string }): number[] {
    const errors: number[] = [];
    for (let at = 0; at < jobs.length; at += 32) {
      const reasons: string[] = [];
      const released = jobs.slice(at, at + 32).map((job): ReleasedJob => {
        const { invisibleMs, reason } = endOf(job);
        const { queueId, checkpoint, offset } = job;
        const as = reason === undefined ? 'returned' : 'failed';
        return { queueId, checkpoint, offset, invisibleMs, as, reason: reasons.push(reason ?? '') - 1 };
      });
      errors.push(...this.ask(this.worker, Op.popRelease, { ...PLACE, member: 'w', reasons, jobs: released }).errors);
    }
    return errors;
  }

  failAll(jobs: readonly Job[], invisibleMs = 0): void {
    expect(this.release(jobs, () => ({ invisibleMs, reason: 'down' }))).toEqual(jobs.map(() => 0));
  }

  /** @param low of the job's id */
  async errorsOf(low: number): Promise<string[]> {
    const id = formatMessageId({ high: batchIdHigh(makeBatch({}), 0), low });
    const requestId = this.request(this.worker, Op.jobHistory, { ...PLACE, id });
    await vi.waitUntil(() => this.worker.answers.has(requestId), { interval: 1 });
    const { events } = await this.answer<ResponseBody<'jobHistory'>>(this.worker, requestId);
    return events.flatMap(({ reason }) => reason ?? []);
  }

  /** @param upTo missing: the request only tells it */
  runRetries(upTo?: number): Promise<ResponseBody<'jobRetriesRun'>> {
    const request = { ...PLACE, ...(upTo !== undefined && { upTo }) };
    return this.answer(this.worker, this.request(this.worker, Op.jobRetriesRun, request));
  }
}

function filled(queues: number, each: number): Worker {
  const broker = new Worker(queues);
  for (let queueId = 0; queueId < queues; queueId++) broker.fill(each, queueId);
  return broker;
}

test('each job keeps its attempts and its time, whatever it shares a request or a delivery with', async () => {
  const step = fc.record({
    maxMessages: fc.integer({ min: 1, max: 40 }),
    passMs: fc.constantFrom(0, 100, 250),
    ends: fc.array(fc.record({ isFailure: fc.boolean(), invisibleMs: fc.constantFrom(0, 100, 300) }), { minLength: 1 }),
    isRestored: fc.boolean(),
  });

  await fc.assert(
    fc.asyncProperty(fc.integer({ min: 1, max: 3 }), fc.array(step, { maxLength: 12 }), async (queues, steps) => {
      const broker = filled(queues, 12);
      const expected = new Map<string, { attempts: number; dueMs: number }>();
      const take = async (maxMessages: number): Promise<Job[]> => {
        const jobs = await broker.take({ maxMessages });
        expect(jobs.length).toBeLessThanOrEqual(maxMessages);
        for (const job of jobs) {
          const { attempts = 0, dueMs = 0 } = expected.get(nameOf(job)) ?? {};
          expect([job.attempts, dueMs <= broker.replica.logTimeMs()]).toEqual([attempts, true]);
        }
        return jobs;
      };

      for (const { maxMessages, passMs, ends, isRestored } of steps) {
        const errors = broker.release(await take(maxMessages), (job) => {
          const { isFailure, invisibleMs } = ends[job.offset % ends.length] as (typeof ends)[number];
          const dueMs = broker.replica.logTimeMs() + invisibleMs;
          expected.set(nameOf(job), { attempts: job.attempts + Number(isFailure), dueMs });
          return { invisibleMs, ...(isFailure && { reason: 'down' }) };
        });
        expect(errors.filter((error) => error !== 0)).toEqual([]);
        broker.pass(passMs);
        if (isRestored) broker.machine.restore(broker.machine.snapshot());
      }

      broker.pass(300);
      const rest: Job[] = [];
      for (let jobs = await take(40); jobs.length > 0; jobs = await take(40)) rest.push(...jobs);
      expect([rest.length, new Set(rest.map(nameOf)).size]).toEqual([12 * queues, 12 * queues]);
    }),
    { numRuns: 40 },
  );
});

describe('due retries', () => {
  test('of all queues share one entry, and new jobs fill its answer', async () => {
    const broker = filled(3, 100);
    broker.failAll((await broker.take()).filter(({ queueId }) => queueId < 2));
    broker.fill(5, 2);

    const before = broker.replica.appliedIndex();
    const jobs = await broker.take();
    expect(jobs.map(({ attempts }) => attempts)).toEqual([...Array(200).fill(1), ...Array(5).fill(0)]);
    expect(broker.replica.appliedIndex() - before).toBe(1);
  });

  test('that lie far apart, and are due in any order, still fill their pops', async () => {
    const broker = new Worker();
    for (let batch = 0; batch < 10; batch++) broker.fill(1_000);
    for (let jobs = await broker.take(); jobs.length > 0; jobs = await broker.take())
      broker.release(jobs, ({ offset }) => ({ invisibleMs: HOUR_MS + ((offset * 7_919) % 1_000), reason: 'down' }));
    broker.pass(2 * HOUR_MS);

    const sizes: number[] = [];
    for (let jobs = await broker.take(); jobs.length > 0; jobs = await broker.take()) sizes.push(jobs.length);
    expect(sizes.reduce((sum, size) => sum + size)).toBe(10_000);
    expect(sizes.length).toBeLessThanOrEqual(14);
  });

  test('leave a job without attempts to the dead letters', async () => {
    const broker = filled(1, 3);
    broker.release(await broker.take(), ({ offset }) => ({ invisibleMs: 0, ...(offset === 1 && { reason: 'down' }) }));
    expect((await broker.take({ maxAttempts: 1 })).map(nameOf)).toEqual(['0@0', '0@2']);
    expect([await broker.take({ maxAttempts: 1 }), await broker.reasons()]).toEqual([[], ['its last attempt failed']]);
  });

  test('leave out a job with which a worker has died', async () => {
    const broker = filled(1, 3);
    await broker.pop(broker.session(), { maxMessages: 1, consumer: { kind: 'handler' } });
    broker.pass(INVISIBLE_MS);
    const jobs = [...(await broker.take({ maxMessages: 1 })), ...(await broker.take())];
    broker.release(jobs, () => ({ invisibleMs: 0 }));
    broker.release(await broker.take(), () => ({ invisibleMs: 1 }));

    const checkpoints = [...(broker.machine.pop.queue('g', 1, 0)?.checkpoints.values() ?? [])];
    const deaths = checkpoints.flatMap((one) => one.offsetsLeft().map((offset) => `${offset}: ${one.delivery.deaths}`));
    expect(deaths.sort()).toEqual(['0: 1', '1: 0', '2: 0']);
  });

  test('in order by key are only the first jobs of their keys', async () => {
    const broker = new Worker();
    broker.fillKeys('abab');
    broker.failAll(await broker.take());
    const answer = await broker.pop(broker.worker, { ordered: true, maxMessages: 1, byKey: { maxMessages: 8 } });
    expect(placesOf(answer)).toEqual(['0@0', '0@1']);
  });

  test('that trickle in do not take all pops from new jobs', async () => {
    const broker = filled(1, 100);
    const jobs = await broker.take({ maxMessages: 20 });
    broker.release(jobs, ({ offset }) => ({ invisibleMs: 10 * (offset + 1), reason: 'down' }));

    const kinds: string[] = [];
    while (kinds.length < 4) {
      broker.pass(10);
      kinds.push((await broker.take({ maxMessages: 20 }))[0]?.attempts === 0 ? 'new' : 'retry');
    }
    expect(kinds).toEqual(['retry', 'new', 'retry', 'new']);
  });
});

describe('failures that share an entry', () => {
  test('keep their own errors, and a refused one leaves none', async () => {
    const broker = filled(2, 2);
    const jobs = await broker.take();
    const [stale, ...others] = jobs as [Job, ...Job[]];
    const endOf = (job: Job) => ({ invisibleMs: 0, reason: `${nameOf(job)} in attempt ${job.attempts}` });
    broker.release([stale], endOf);

    const errors = broker.release(jobs, (job) => (job === stale ? { invisibleMs: 0, reason: 'late' } : endOf(job)));
    expect(errors.map((error) => error !== 0)).toEqual([true, ...others.map(() => false)]);
    broker.release(await broker.take(), endOf);
    for (const job of jobs) {
      const expected = [0, 1].map((attempt) => `${nameOf(job)} in attempt ${attempt}`);
      expect(await broker.errorsOf(2 * job.queueId + job.offset)).toEqual(expected);
    }
  });

  test('cannot be acknowledged with their old receipts', async () => {
    const broker = filled(1, 2);
    const jobs = await broker.take();
    broker.failAll(jobs, HOUR_MS);
    const receipts = jobs.map(({ queueId, checkpoint, offset }) => ({ queueId, checkpoint, offset }));
    expect(broker.ask(broker.worker, Op.popAck, { ...PLACE, receipts }).errors).not.toContain(0);
  });

  test('are not run early by a call that began before them, also after a snapshot', async () => {
    const broker = filled(1, 3);
    broker.failAll(await broker.take(), HOUR_MS);
    const { upTo } = await broker.runRetries();
    const first = await broker.runRetries(upTo);
    broker.failAll(await broker.take(), HOUR_MS);
    broker.machine.restore(broker.machine.snapshot());
    const later = [await broker.runRetries(upTo), await broker.runRetries((await broker.runRetries()).upTo)];
    expect([first, ...later].map(({ started }) => started)).toEqual([3, 0, 3]);
  });

  const job: ReleasedJob = { queueId: 0, checkpoint: 1, offset: 0, as: 'failed', invisibleMs: 0, reason: 0 };
  test.each([
    ['no job', []],
    ['one job twice', [job, { ...job, checkpoint: 2 }]],
    ['a missing error', [{ ...job, reason: 1 }]],
  ])('are refused with %s', async (_, jobs) => {
    const broker = filled(1, 1);
    const id = broker.request(broker.worker, Op.popRelease, { ...PLACE, member: 'w', reasons: ['down'], jobs });
    expect(await broker.answer(broker.worker, id)).toBe('BAD_REQUEST');
  });
});
