import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { TroubleTable } from '../../../../src/broker/jobs/health/state.ts';
import { HEALTH_STEP_MS } from '../../../../src/protocol/operations/job-health.ts';
import { Op, type ResponseBody } from '../../../../src/protocol/operations.ts';
import type { FakeSession } from '../../../tools/support/fake-session.ts';
import { PopBroker } from '../../../tools/support/pop-broker.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const QUEUE = { group: 'g', topic: 'T' };

type End = 'finish' | 'fail' | 'die';

class Queue extends PopBroker {
  worker = this.session();

  constructor() {
    super();
    this.ask(this.session(), Op.jobQueueRegister, { ...QUEUE, begin: 'first', isTrial: false });
  }

  /** A worker asks for one job after the other, and ends those that it gets in these ways. */
  async work(ends: readonly End[], worker: FakeSession = this.worker): Promise<void> {
    for (const end of ends) {
      const job = await this.pop(worker, { maxMessages: 1 });
      if (!(job.count > 0)) return;
      const receipt = { ...QUEUE, queueId: 0, checkpoint: job.checkpoint, offset: job.baseOffset };
      if (end === 'finish') this.ack(worker, job);
      else if (end === 'fail')
        this.change(worker, job, job.baseOffset, { invisibleMs: HOUR, state: 'failed', reason: '503' });
      else await this.answer(worker, this.request(worker, Op.popDeadLetter, receipt));
    }
  }

  /** @param step runs just before each reading @returns the troubles that were reported */
  async during(ms: number, step: (at: number) => unknown = () => undefined): Promise<string[]> {
    const kinds = new Set<string>();
    for (let at = 0; at < ms / HEALTH_STEP_MS; at++) {
      this.pass(HEALTH_STEP_MS - 1);
      await step(at);
      const [before] = this.broker.watchedQueues();
      this.pass(1);
      do {
        await setImmediate();
        this.clock.endTurn();
      } while ([...this.broker.watchedQueues()][0] === before);
      this.replica.settle();
      if (this.trouble !== undefined) kinds.add(this.trouble.kind);
    }
    return [...kinds];
  }

  get trouble() {
    return [...this.broker.watchedQueues()][0]?.trouble;
  }

  async report() {
    const session = this.session();
    const id = this.request(session, Op.jobQueueHealth, { from: '', countsDelayed: false });
    return (await this.answer<ResponseBody<'jobQueueHealth'>>(session, id)).queues[0];
  }

  /** The leader forgets all that is not replicated. */
  elect(): void {
    this.replica.follow(this.replica.role().term + 1);
    this.replica.leadReady();
    this.replica.settle();
    this.worker = this.session();
  }

  limitRate(perMinute: number): void {
    const limit = { topic: 'T', messages: perMinute, perMs: MINUTE, concurrency: 0, part: 0, parts: 1 };
    this.ask(this.session(), Op.groupLimit, { group: 'g', limit });
  }

  /** Jobs arrive, and the worker finishes as many as it gets. */
  traffic(jobs: number): () => Promise<void> {
    return () => {
      if (jobs > 0) this.fill(jobs);
      return this.work(Array(jobs + 2).fill('finish'));
    };
  }
}

test('a healthy queue causes no writes', async () => {
  const queue = new Queue();
  expect(await queue.during(MINUTE, queue.traffic(3))).toEqual([]);
  const applied = queue.replica.appliedIndex();
  await queue.during(2 * MINUTE);
  expect(queue.replica.appliedIndex()).toBe(applied);
});

test('a back-off does not hide that the workers are gone, but a pause excuses it', async () => {
  const queue = new Queue();
  await queue.during(MINUTE, queue.traffic(3));
  queue.fill(3);
  queue.ask(queue.worker, Op.groupBackOff, { group: 'g', forMs: HOUR });
  queue.kill(queue.worker);
  expect(await queue.during(20_000)).toEqual(['noWorker']);
  queue.ask(queue.session(), Op.groupPause, { group: 'g', forMs: 0 });
  expect(await queue.during(MINUTE)).toEqual([]);
});

test('a worker that fails every job keeps its time while a good one fails some', async () => {
  const queue = new Queue();
  const broken = queue.session();
  const kinds = await queue.during(3 * MINUTE, async () => {
    queue.fill(26);
    await queue.work(Array(5).fill('fail'), broken);
    await queue.work([...Array(20).fill('finish'), 'fail']);
  });
  expect(kinds).toEqual(['failingWorker']);
  expect(queue.trouble).toEqual({ kind: 'failingWorker', forMs: 170_000, worker: broken.clientId });
});

test('a queue fails when most of its jobs die, and not when a few do', async () => {
  const queue = new Queue();
  const round = (ends: End[]) => () => {
    queue.fill(ends.length);
    return queue.work(ends);
  };
  expect(await queue.during(2 * MINUTE, round(['finish', 'finish', 'die', 'finish']))).toEqual([]);
  await queue.during(2 * MINUTE, round(['die', 'die', 'finish']));
  expect(queue.trouble?.kind).toBe('failing');
});

test('a trouble that release 0.5.0 does not know is reported with a kind that it accepts', async () => {
  const queue = new Queue();
  await queue.during(2 * MINUTE, () => {
    queue.fill(3);
    return queue.work(['fail', 'finish', 'finish']);
  });
  expect((await queue.report())?.trouble).toMatchObject({ kind: 'failing', exactKind: 'partlyFailing' });
});

test('a lasting trouble keeps its time over a lull, but not over a recovery', async () => {
  const queue = new Queue();
  const visit = async (): Promise<void> => {
    const worker = queue.session();
    await queue.work(['finish'], worker);
    queue.kill(worker);
  };
  queue.fill(1);
  await queue.during(2 * MINUTE);
  expect(await queue.during(10_000, visit)).toEqual([]);
  await queue.during(10_000, () => queue.fill(1));
  expect(queue.trouble).toEqual({ kind: 'noWorker', forMs: 130_000 });
  await visit();
  await queue.during(MINUTE);
  expect(queue.machine.troubles.rows.size).toBe(0);
  await queue.during(20_000, () => queue.fill(1));
  expect(queue.trouble).toEqual({ kind: 'noWorker', forMs: 10_000 });
});

test.each<[string, End[], number]>([
  ['failing', ['fail'], 1],
  ['behind', ['finish', 'finish'], 5],
])('new leaders continue the time of a queue that is %s', async (kind, ends, arrivals) => {
  const queue = new Queue();
  const step = (): Promise<void> => {
    queue.fill(arrivals);
    return queue.work(ends);
  };
  await queue.during(3 * MINUTE, step);
  const { forMs = 0 } = queue.trouble ?? {};
  for (let election = 1; election <= 3; election++) {
    queue.elect();
    expect(await queue.report()).toMatchObject({
      isJudged: false,
      trouble: { kind, forMs: forMs + (election - 1) * 30_000 },
    });
    await queue.during(30_000, step);
    expect(queue.trouble).toEqual({ kind, forMs: forMs + election * 30_000 });
  }
});

test('a new leader does not report a trouble that has ended, and deletes its row', async () => {
  const queue = new Queue();
  queue.fill(6);
  await queue.work(Array(6).fill('fail'));
  await queue.during(2 * MINUTE);
  expect(queue.machine.troubles.pack()).toEqual([[1, 'g', 'failing', expect.any(Number), 0]]);
  const restored = new TroubleTable();
  restored.unpack(queue.machine.troubles.pack());
  expect(restored.rows).toEqual(queue.machine.troubles.rows);
  queue.elect();
  expect(await queue.during(2 * MINUTE, queue.traffic(1))).toEqual([]);
  expect(queue.machine.troubles.pack()).toEqual([]);
});

test('jobs in a pause without an end are in trouble after half an hour, whoever leads', async () => {
  const queue = new Queue();
  queue.ask(queue.session(), Op.groupPause, { group: 'g', forMs: 0 });
  queue.fill(1);
  expect(await queue.during(20 * MINUTE)).toEqual([]);
  queue.elect();
  expect(await queue.during(10 * MINUTE)).toEqual([]);
  await queue.during(10_000);
  expect(queue.trouble).toEqual({ kind: 'paused', forMs: 30 * MINUTE });
  queue.ask(queue.session(), Op.groupPause, { group: 'g', forMs: 8 * HOUR });
  expect(await queue.during(MINUTE, () => queue.fill(1))).toEqual([]);
});

test('before its first reading, a new leader reports only a restriction that the queue can still have', async () => {
  const queue = new Queue();
  const reported = async () => (await queue.report())?.trouble?.kind;
  queue.ask(queue.session(), Op.groupPause, { group: 'g', forMs: 0 });
  queue.fill(1);
  expect(await queue.during(31 * MINUTE)).toEqual(['paused']);
  queue.elect();
  expect(await reported()).toBe('paused');

  queue.ask(queue.session(), Op.groupPause, { group: 'g', forMs: HOUR });
  expect(await reported()).toBeUndefined();
  queue.ask(queue.session(), Op.groupResume, { group: 'g' });
  expect(await reported()).toBeUndefined();
  queue.ask(queue.worker, Op.groupBackOff, { group: 'g', forMs: HOUR });
  expect(await reported()).toBe('limited');

  queue.ask(queue.session(), Op.groupResume, { group: 'g' });
  queue.limitRate(60);
  expect(await reported()).toBe('limited');
  await queue.work(['finish']);
  expect(await reported()).toBeUndefined();
});

test('a limited queue is in trouble when it has grown for half an hour', async () => {
  const queue = new Queue();
  queue.limitRate(6);
  expect(await queue.during(30 * MINUTE, queue.traffic(2))).toEqual([]);
  await queue.during(MINUTE, queue.traffic(2));
  expect(queue.trouble?.kind).toBe('limited');
});

test('a limited queue is healthy while it works off bulks', async () => {
  const queue = new Queue();
  queue.limitRate(6);
  const kinds = await queue.during(50 * MINUTE, (at) => {
    if (at === 3 || at === 100) queue.fill(500);
    return queue.work(['finish', 'finish', 'finish']);
  });
  expect(kinds).toEqual([]);
});
