import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { readU32 } from '../../../../../src/base/bytes.ts';
import { SortedList } from '../../../../../src/base/sorted-list.ts';
import { Key } from '../../../../../src/broker/jobs/pop/by-key/key.ts';
import { FAIR_CACHE_MESSAGES } from '../../../../../src/broker/jobs/pop/consumers/push-caches.ts';
import { PopSearch } from '../../../../../src/broker/jobs/pop/serving/search.ts';
import { OffsetRuns } from '../../../../../src/broker/jobs/pop/state/offset-runs.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { Reader } from '../../../../../src/broker/streams/pull/reader.ts';
import type { KeyLimit } from '../../../../../src/protocol/operations/group-controls.ts';
import type { PopReceiptFields, PopRequest, PopResponse } from '../../../../../src/protocol/operations/pops.ts';
import { Op, type ResponseBody } from '../../../../../src/protocol/operations.ts';
import { Property } from '../../../../../src/protocol/properties.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { consumerLags } from '../../../../../src/server/monitoring/consumer-lag.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { BY_KEY, INVISIBLE_MS, offsetsOf, PopBroker } from '../../../../tools/support/pop-broker.ts';

const PLACE = { group: 'g', topic: 'T' } as const;
const UNLIMITED = { topic: 'T', messages: 0, perMs: 1_000, concurrency: 0, part: 0, parts: 1 } as const;

interface Job extends PopReceiptFields {
  readonly key: string;
  readonly attempts: number;
}

const keysOf = (jobs: readonly Job[]): string =>
  jobs
    .map(({ key }) => key)
    .sort()
    .join('');
const receiptOf = ({ queueId, checkpoint, offset }: Job): PopReceiptFields => ({ queueId, checkpoint, offset });

class FairBroker extends PopBroker {
  readonly worker = this.session();
  /** By queue id and offset. */
  readonly #keys: string[][] = [];
  #term = 10;

  /** @param keys a letter for each message; `-`: it has no key */
  store(keys: Iterable<string>, queueId = 0, more: readonly (readonly [string, string])[] = []): this {
    this.propose(keys, queueId, more).replica.settle();
    return this;
  }

  /** The same without a commit. */
  propose(keys: Iterable<string>, queueId = 0, more: readonly (readonly [string, string])[] = []): this {
    const properties = [...keys].map((key) => (key === '-' ? more : [[Property.shardingKey, key] as const, ...more]));
    this.send(this.session(), 'T', queueId, makeBatch({ properties }));
    this.#keys[queueId] = [...(this.#keys[queueId] ?? []), ...keys];
    return this;
  }

  fair(perKey: Partial<KeyLimit> = {}, concurrency = 0): this {
    const limit = { ...UNLIMITED, concurrency, perKey: { concurrency: 0, messages: 0, perMs: 1_000, ...perKey } };
    this.ask(this.worker, Op.groupFairLimit, { group: 'g', limit });
    return this;
  }

  /**
   * Lets the leader read all keys, without a delivery. Call it while some are unread: the pop then ends before it gets
   * a job.
   */
  async readKeys(): Promise<this> {
    const session = this.session();
    this.beginPop(session);
    this.kill(session);
    for (let round = 0; round < 10; round++) await this.answer(session, -1);
    return this;
  }

  async jobs(id: number, rounds = 1): Promise<Job[]> {
    for (let round = 0; round < rounds && !this.worker.answers.has(id); round++) await this.answer(this.worker, id);
    const answer = this.worker.answers.get(id) as PopResponse | undefined;
    return (answer === undefined ? [] : [answer, ...(answer.more ?? [])]).flatMap((delivery) => {
      const { queueId, checkpoint, attempts } = delivery;
      return offsetsOf(delivery).map((offset) => ({
        queueId,
        checkpoint,
        offset,
        attempts,
        key: this.#keys[queueId]?.[offset] ?? '',
      }));
    });
  }

  take(maxMessages = 100, wanted: Partial<PopRequest> = {}): Promise<Job[]> {
    return this.jobs(this.beginPop(this.worker, { maxMessages, maxQueues: 8, ...wanted }), 50);
  }

  /** Pops until nothing comes. */
  async takeAll(wanted?: Partial<PopRequest>): Promise<Job[]> {
    const all: Job[] = [];
    for (let jobs = await this.take(100, wanted); jobs.length > 0; jobs = await this.take(100, wanted))
      all.push(...jobs);
    return all;
  }

  finish(jobs: readonly Job[]): void {
    this.ask(this.worker, Op.popAck, { ...PLACE, receipts: jobs.map(receiptOf) });
  }

  fail(jobs: readonly Job[], invisibleMs = 1_000): void {
    for (const job of jobs)
      this.ask(this.worker, Op.popChange, { ...PLACE, ...receiptOf(job), invisibleMs, state: 'failed' });
  }

  backOff(job: Job | undefined, forMs: number): boolean {
    return this.ask(this.worker, Op.popBackOff, { ...PLACE, ...receiptOf(job as Job), forMs }).isFair;
  }

  /** The next leader begins from a snapshot. */
  elect(): void {
    this.replica.follow(this.#term++);
    this.machine.restore(this.machine.snapshot());
    this.replica.leadReady(this.#term++);
    this.replica.settle();
  }

  busiest(): Promise<ResponseBody<'groupKeys'>> {
    return this.answer(this.worker, this.request(this.worker, Op.groupKeys, PLACE));
  }
}

/** Runs a test with one of the state's limits lowered. */
async function withLimit(
  name: 'maxKeyRetries' | 'maxPopKeys' | 'maxPopWaiting' | 'maxPopRetries',
  value: number,
  run: () => Promise<void>,
) {
  const before = { ...StateLimits };
  Object.assign(StateLimits, { [name]: value, popCheckpointFloor: 0 });
  await run().finally(() => Object.assign(StateLimits, before));
}

const manyKeys = (count: number): string[] => Array.from({ length: count }, (_, at) => `key ${at}`);

describe('tickets', () => {
  test('with one handler, the keys of all queues alternate', async () => {
    const broker = await new FairBroker(2).store('aaaabb').store('cc', 1).fair().readKeys();
    let order = '';
    for (let jobs = await broker.take(1); jobs.length > 0; jobs = await broker.take(1)) {
      order += keysOf(jobs);
      broker.finish(jobs);
    }
    expect([[...order.slice(0, 3)].sort().join(''), order.slice(3)]).toEqual(['abc', `${order.slice(0, 3)}aa`]);
    expect(broker.machine.pop.isPopping('g')).toBe(false);
  });

  test('a lone key gets all places, in stored order', async () => {
    const jobs = await new FairBroker().store('aaaaaa').fair().take(4);
    expect(jobs.map(({ offset }) => offset)).toEqual([0, 1, 2, 3]);
  });

  test('a key with slow jobs gets no more than its share', async () => {
    const broker = new FairBroker().store('s'.repeat(20)).store('q'.repeat(20)).fair();
    let jobs = await broker.take(6);
    expect(keysOf(jobs)).toBe('qqqsss');
    for (let round = 0; round < 3; round++) {
      broker.finish(jobs.filter(({ key }) => key === 'q'));
      jobs = await broker.take(3);
      expect(keysOf(jobs)).toBe('qqq');
    }
  });

  test('a job whose failure is only proposed does not cost its key its ticket', async () => {
    const broker = new FairBroker().store('sfsf').fair();
    const [, failed] = (await broker.take(2)) as [Job, Job];
    broker.request(broker.worker, Op.popChange, {
      ...PLACE,
      ...receiptOf(failed),
      invisibleMs: 1_000,
      state: 'failed',
    });
    expect(keysOf(await broker.take(1))).toBe('f');
  });

  test('switched on during a flood, it serves the jobs behind the flood first', async () => {
    const broker = new FairBroker();
    for (let i = 0; i < 4; i++) broker.store('a'.repeat(10_000));
    broker.store('bc');
    expect(keysOf(await broker.take(2))).toBe('aa');
    await broker.fair().readKeys();
    expect(keysOf(await broker.take(2))).toBe('bc');
  });

  test('keys are read as messages arrive, while all handlers are busy', async () => {
    const broker = new FairBroker().store('aaaa').fair();
    await broker.take(2);
    broker.store('b');
    await broker.answer(broker.worker, -1);
    expect(keysOf(await broker.take(1))).toBe('b');
  });

  test('keys are read in all queues, although each pop names one', async () => {
    const broker = new FairBroker(2).store('a'.repeat(10_000)).store('b').fair();
    broker.beginPop(broker.worker, { queueId: 1, waitMs: 5_000 });
    await broker.take(1, { queueId: 0 });
    for (let round = 0; round < 10; round++) await broker.answer(broker.worker, -1);
    expect(keysOf(await broker.take(1, { queueId: 0 }))).toBe('b');
  });

  test('new messages do not bring back a topic that the group has forgotten', async () => {
    const broker = new FairBroker().store('a').fair();
    broker.finish(await broker.take());
    broker.pass(60_000);
    expect(broker.ask(broker.worker, Op.groupForget, PLACE)).not.toHaveProperty('error');
    expect(broker.machine.pop.all()).toEqual([]);
    await broker.store('b').answer(broker.worker, -1);
    expect([broker.machine.pop.all().length, broker.machine.groups.named('g')?.offsets.size ?? 0]).toEqual([0, 0]);
  });

  test('a flood does not get the places of keys that do not fit into the answer', async () => {
    const broker = await new FairBroker(2).store('a'.repeat(20)).store('b'.repeat(20), 1).fair().readKeys();
    const taken = [await broker.take(8, { maxQueues: 1 }), await broker.take(4, { maxQueues: 1 })];
    expect(new Set(taken.map(keysOf))).toEqual(new Set(['aaaa', 'bbbb']));
  });

  test('keys with as few jobs in progress get those places, and the others come next', async () => {
    const broker = await new FairBroker(2).store('ab').store('wx', 1).fair().readKeys();
    await broker.store('cd').store('yz', 1).answer(broker.worker, -1);
    const taken = [await broker.take(4, { maxQueues: 1 }), await broker.take(4, { maxQueues: 1 })];
    expect(new Set(taken.map(keysOf))).toEqual(new Set(['abcd', 'wxyz']));
  });

  test('the key that is next gets its job, even if older jobs of others would fill the read', async () => {
    const broker = new FairBroker().store('aaa').fair();
    await broker.take(1);
    for (let i = 0; i < 600; i++) broker.store('a');
    await broker.store('b').answer(broker.worker, -1);
    expect(keysOf(await broker.take(3))).toBe('b');
  });

  test('messages without a key share one ticket, and have no limits', async () => {
    const broker = new FairBroker().store('------aa').fair({ concurrency: 1, messages: 1 });
    expect([keysOf(await broker.take(2)), keysOf(await broker.take())]).toEqual(['-a', '-----']);
  });

  test('the concurrency of the group applies, too', async () => {
    expect(keysOf(await new FairBroker().store('aaaabbbb').fair({}, 4).takeAll())).toBe('aabb');
  });

  test('switched off, the waiting jobs come in stored order, and the keys are forgotten', async () => {
    const broker = new FairBroker().store('aaab').fair({ concurrency: 1 });
    await broker.take();
    broker.ask(broker.worker, Op.groupLimit, { group: 'g', limit: UNLIMITED });
    broker.store('c');
    expect([await broker.take(1), (await broker.busiest()).keys]).toMatchObject([[{ offset: 1 }], []]);
    expect((await broker.takeAll()).map(({ offset }) => offset)).toEqual([2, 4]);
  });

  test('with order by key, a key has one job at a time, and its retry comes first', async () => {
    const broker = new FairBroker().store('aabb').fair({ concurrency: 5 });
    const [a, b] = (await broker.takeAll(BY_KEY)) as [Job, Job];
    broker.fail([a]);
    broker.finish([b]);
    expect(await broker.takeAll(BY_KEY)).toMatchObject([{ offset: 3 }]);
    broker.pass(1_000);
    expect(await broker.takeAll(BY_KEY)).toMatchObject([{ offset: 0, attempts: 1 }]);
  });
});

describe('concurrency of a key', () => {
  test('holds among pops that are served at the same time', async () => {
    const broker = await new FairBroker().store('aaaaaab').fair({ concurrency: 2 }).readKeys();
    const ids = [1, 2, 3, 4, 5].map(() => broker.beginPop(broker.worker, { maxMessages: 1 }));
    expect(keysOf((await Promise.all(ids.map((id) => broker.jobs(id)))).flat())).toBe('aab');
  });

  test('holds across a change of leader', async () => {
    const broker = new FairBroker().store('aaaaa').store('bbb').fair({ concurrency: 2 });
    const [first] = await broker.takeAll();
    broker.elect();
    expect(await broker.takeAll()).toEqual([]);
    broker.finish([first as Job]);
    expect(await broker.takeAll()).toMatchObject([{ offset: 2 }]);
  });

  test('is not freed by the receipt of an earlier delivery', async () => {
    const broker = new FairBroker().store('aba').fair({ concurrency: 1 });
    const [old] = (await broker.take()) as [Job];
    broker.pass(INVISIBLE_MS);
    expect(keysOf(await broker.take(1))).toBe('a');
    broker.request(broker.worker, Op.popAck, { ...PLACE, receipts: [receiptOf(old)] });
    expect(keysOf(await broker.takeAll())).toBe('b');
  });

  test('counts the jobs that were delivered before the group became fair', async () => {
    const broker = new FairBroker().store('aaaab');
    await broker.take(3);
    expect(keysOf(await broker.fair({ concurrency: 2 }).takeAll())).toBe('b');
  });

  test.each([
    ['an acknowledgement', (broker: FairBroker, jobs: Job[]) => broker.finish(jobs), 1],
    ['a failure', (broker: FairBroker, jobs: Job[]) => broker.fail(jobs, 60_000), 1],
    ['the end of the invisible time', (broker: FairBroker) => broker.pass(1_000), 0],
    ['a higher limit', (broker: FairBroker) => broker.fair({ concurrency: 2 }), 1],
  ])('%s frees a place for a parked pop', async (_event, free, offset) => {
    const broker = new FairBroker().store('aaa').fair({ concurrency: 1 });
    const jobs = await broker.take(100, { invisibleMs: 1_000 });
    const id = broker.beginPop(broker.worker, { waitMs: 5_000 });
    expect(await broker.jobs(id)).toEqual([]);
    free(broker, jobs);
    expect(await broker.jobs(id)).toMatchObject([{ offset }]);
  });

  test('a retry waits for a place, and then goes before the new jobs of its key', async () => {
    const broker = new FairBroker().store('aaa').fair({ concurrency: 1 });
    broker.fail(await broker.take());
    const second = await broker.take();
    broker.pass(1_000);
    expect(await broker.take()).toEqual([]);
    broker.finish(second);
    expect(await broker.take()).toMatchObject([{ offset: 0, attempts: 1 }]);
  });
});

describe('rate of a key', () => {
  test('spaces its deliveries, and wakes a parked pop', async () => {
    const broker = new FairBroker().store('aaab').fair({ messages: 2 });
    expect(keysOf(await broker.takeAll())).toBe('ab');
    const id = broker.beginPop(broker.worker, { waitMs: 5_000 });
    broker.pass(499);
    expect(await broker.jobs(id)).toEqual([]);
    broker.pass(1);
    expect(keysOf(await broker.jobs(id))).toBe('a');
  });

  test('allows the burst of a tenth of a second', async () => {
    expect(await new FairBroker().store('a'.repeat(20)).fair({ messages: 50 }).takeAll()).toHaveLength(5);
  });

  test.each([
    ['a change of leader', (broker: FairBroker) => broker.elect()],
    ['setting it again', (broker: FairBroker) => broker.fair({ messages: 1 })],
    ['a moment without jobs', () => undefined],
  ])('grants no second burst after %s', async (_event, happen) => {
    const broker = new FairBroker().store('a').fair({ messages: 1 });
    broker.finish(await broker.take());
    happen(broker);
    expect(await broker.store('aa').takeAll()).toEqual([]);
    broker.pass(1_000);
    expect(await broker.takeAll()).toMatchObject([{ offset: 1 }]);
  });

  test('applies to retries', async () => {
    const broker = new FairBroker().store('a').fair({ messages: 1 });
    broker.fail(await broker.take(), 0);
    expect(await broker.take()).toEqual([]);
    broker.pass(1_000);
    expect(await broker.take()).toMatchObject([{ attempts: 1 }]);
  });

  test.each([
    ['a job that no handler has seen', { unstarted: [0] }, 'a'],
    ['no other returned job', {}, ''],
    ['no job that the worker keeps', { unstarted: [1] }, ''],
  ])('is refunded for %s', async (_, fields, next) => {
    const broker = new FairBroker().store('abab').fair({ messages: 1 });
    const [a] = await broker.takeAll();
    broker.ask(broker.worker, Op.popChange, {
      ...PLACE,
      ...receiptOf(a as Job),
      invisibleMs: 0,
      begun: false,
      ...fields,
    });
    expect(keysOf(await broker.takeAll())).toBe(next);
  });

  test('is not refunded once the next job has used the renewed allowance', async () => {
    const broker = new FairBroker().store('aaa').fair({ messages: 10 });
    const [first] = await broker.takeAll();
    broker.pass(100);
    expect(await broker.takeAll()).toHaveLength(1);
    broker.ask(broker.worker, Op.popChange, {
      ...PLACE,
      ...receiptOf(first as Job),
      invisibleMs: 0,
      begun: false,
      unstarted: [0],
    });
    expect(await broker.takeAll()).toEqual([]);
  });

  test('is not refunded for a delivery under another rate', async () => {
    const broker = new FairBroker().store('aaa').fair();
    const [first] = await broker.take(1);
    broker.pass(100);
    expect(await broker.fair({ messages: 1, perMs: 2_000 }).takeAll()).toHaveLength(1);
    broker.ask(broker.worker, Op.popChange, {
      ...PLACE,
      ...receiptOf(first as Job),
      invisibleMs: 0,
      begun: false,
      unstarted: [0],
    });
    broker.pass(200);
    expect(await broker.takeAll()).toEqual([]);
  });

  test('is refunded once for an offset that is named twice', async () => {
    const broker = new FairBroker().store('aaaa').fair({ messages: 20 });
    const [first] = await broker.takeAll();
    broker.ask(broker.worker, Op.popChange, {
      ...PLACE,
      ...receiptOf(first as Job),
      invisibleMs: 0,
      begun: false,
      unstarted: [0, 0],
    });
    expect(await broker.takeAll()).toHaveLength(1);
  });

  test('is refunded once for a request that is repeated', async () => {
    const broker = new FairBroker().store('aaaa').fair({ messages: 20 });
    const [first] = await broker.takeAll();
    const request = { ...PLACE, ...receiptOf(first as Job), invisibleMs: 0, begun: false, unstarted: [0] };
    const key = { client: 77, number: 1, open: 1 };
    for (const session of [broker.worker, broker.session()])
      broker.request(session, Op.popChange, request, undefined, key);
    broker.replica.settle();
    expect(await broker.takeAll()).toHaveLength(1);
  });

  test('grants no second burst if a late renewal overtakes the next delivery of its job', async () => {
    const broker = new FairBroker().store('aaaaa').fair({ messages: 20 });
    const [{ queueId, checkpoint }] = (await broker.take(1)) as [Job];
    broker.pass(INVISIBLE_MS - 1);
    expect(await broker.take(1)).toHaveLength(1);
    broker.pass(1);
    const renewal = {
      queueId,
      checkpoint,
      offsets: [0],
      invisibleMs: INVISIBLE_MS,
      consumer: 1,
      isHeard: true,
      ageMs: 0,
    };
    broker.request(broker.worker, Op.popRenew, { ...PLACE, ...renewal });
    expect(await broker.takeAll()).toMatchObject([{ offset: 2 }]);
  });

  test.each([
    ['its key', { perKey: { concurrency: 0, messages: 20, perMs: 1_000 } }, 0],
    ['its group', { messages: 20, perKey: { concurrency: 0, messages: 0, perMs: 1_000 } }, 50],
  ])('a repeated pop names a job that was too near its expiry to count for %s', async (_, limit, costMs) => {
    const broker = new FairBroker();
    broker.store('a', 0, [[Property.expiresAtMs, String(broker.replica.logTimeMs() + 1_000)]]).store('a');
    broker.ask(broker.worker, Op.groupFairLimit, { group: 'g', limit: { ...UNLIMITED, ...limit } });
    await broker.readKeys();
    broker.pass(950);
    for (const session of [broker.worker, broker.session()]) {
      const id = broker.beginPop(session, { skipsExpired: true }, { client: 77, number: 1, open: 1 });
      expect(await broker.answer(session, id)).toMatchObject({ count: 2, rate: { costMs, expired: [0] } });
    }
  });

  test('is not used by expired jobs', async () => {
    const broker = new FairBroker().store('aa', 0, [[Property.expiresAtMs, '1']]);
    broker.store('aa').fair({ messages: 1 });
    expect((await broker.takeAll({ skipsExpired: true })).map(({ offset }) => offset)).toEqual([0, 1, 2]);
  });
});

describe('back-off', () => {
  test('holds its key, also at a new leader, and counts no attempt', async () => {
    const broker = new FairBroker().store('aabb').fair();
    const [a] = await broker.take(2);
    expect(broker.backOff(a, 5_000)).toBe(true);
    expect(keysOf(await broker.takeAll())).toBe('b');
    broker.elect();
    broker.pass(4_999);
    expect(await broker.takeAll()).toEqual([]);
    broker.pass(1);
    expect(await broker.takeAll()).toMatchObject([
      { offset: 0, attempts: 0 },
      { offset: 1, attempts: 0 },
    ]);
  });

  test('holds its key from its proposal on', async () => {
    const broker = new FairBroker().store('aa').fair();
    const [job] = (await broker.take(1)) as [Job];
    broker.request(broker.worker, Op.popBackOff, { ...PLACE, ...receiptOf(job), forMs: 1_000 });
    expect(await broker.take()).toEqual([]);
  });

  test("does not hold the other keys of a dead worker's delivery", async () => {
    const broker = new FairBroker().store('aabc').fair();
    const [a] = await broker.take();
    broker.backOff(a, 60_000);
    broker.pass(INVISIBLE_MS);
    const again = await broker.takeAll();
    expect([keysOf(again), again.map(({ attempts }) => attempts)]).toEqual(['bc', [1, 1]]);
  });

  test('postpones only its job in a group that is not fair, and says so', async () => {
    const broker = new FairBroker().store('aa');
    expect([broker.backOff((await broker.take(1))[0], 5_000), keysOf(await broker.takeAll())]).toEqual([false, 'a']);
  });
});

describe('failures', () => {
  test('a key with too many retries starts no new job, until one is done', () =>
    withLimit('maxKeyRetries', 3, async () => {
      const broker = new FairBroker().store('aaaaa').fair();
      broker.fail(await broker.take(3));
      broker.store('b');
      expect(keysOf(await broker.takeAll())).toBe('b');
      broker.pass(1_000);
      const retry = await broker.take(1);
      broker.finish(retry);
      expect([retry[0]?.offset, (await broker.takeAll()).map(({ offset }) => offset)]).toEqual([0, [1, 2, 3, 4]]);
    }));

  test("at the group's limit of retries, those that are due go before the jobs of other keys", () =>
    withLimit('maxPopRetries', 2, async () => {
      const broker = new FairBroker().store('aa').fair();
      const jobs = await broker.take();
      broker.fail(jobs.slice(0, 1));
      broker.store('b');
      await broker.answer(broker.worker, -1);
      broker.fail(jobs.slice(1));
      broker.pass(1_000);
      expect([keysOf(await broker.take(1)), keysOf(await broker.take(1))]).toEqual(['a', 'b']);
    }));

  test('a job becomes a dead letter after its last attempt, and its key goes on', async () => {
    const broker = new FairBroker().store('aa').fair({ concurrency: 1 });
    broker.fail(await broker.take(1, { maxAttempts: 1 }), 0);
    expect([await broker.take(1, { maxAttempts: 1 }), (await broker.reasons()).length]).toMatchObject([
      [{ offset: 1 }],
      1,
    ]);
  });

  test('a checkpoint without jobs, from before the group was fair, does not hold the committed offset', async () => {
    const broker = new FairBroker().store('ab');
    const [late] = (await broker.take()) as [Job];
    broker.pass(INVISIBLE_MS);
    broker.request(broker.worker, Op.popAck, { ...PLACE, receipts: [receiptOf(late)] });
    broker.finish(await broker.take(1));
    expect([...(broker.machine.pop.all()[0]?.checkpoints.values() ?? [])]).toMatchObject([{ left: 0 }]);
    broker.fair().pass(INVISIBLE_MS);
    expect([await broker.take(), broker.machine.pop.isPopping('g')]).toEqual([[], false]);
  });

  test('jobs that retention has deleted end, whether they wait or retry', async () => {
    const segmentBytes = 64 * 1024;
    const broker = new FairBroker(2, segmentBytes).store('aaa').fair({ concurrency: 1 });
    const first = { queueId: 0 };
    broker.fail(await broker.take(1, first));
    for (let i = 0; i < 8; i++) broker.sent(broker.worker, 'T', 1, makeBatch({ bodyBytes: 14_000 }));
    broker.store('a');
    const body = encodeCommand({ type: 'cut', position: segmentBytes });
    broker.replica.propose(EntryType.command, 0, 0, readU32(body, 0), body);
    broker.pass(1_000);
    broker.replica.settle();
    const jobs = await broker.takeAll(first);
    broker.finish(jobs);
    expect([jobs.map(({ offset }) => offset), broker.machine.pop.all()[0]?.isPopping()]).toEqual([[3], false]);
  });
});

describe('room', () => {
  test.each([
    ['maxPopWaiting', 'aaaaaaaab'],
    ['maxPopKeys', 'aabbccdde'],
  ] as const)('beyond half of %s, later jobs of the queue wait, and the diagnosis says so', (limit, keys) =>
    withLimit(limit, 8, async () => {
      const broker = new FairBroker(2).store(keys).fair({ concurrency: 1 });
      const first = await broker.takeAll();
      expect(keysOf(first)).not.toContain(keys.at(-1));
      expect(keysOf(await broker.store('z', 1).takeAll())).toBe('z');
      expect(broker.ask(broker.worker, Op.diagnose, {}).outOfRoom).toEqual([{ ...PLACE, queues: 1 }]);
      let done = '';
      for (let jobs = first; jobs.length > 0; jobs = await broker.takeAll()) {
        done += keysOf(jobs);
        broker.finish(jobs);
      }
      expect([...done].sort().join('')).toBe(keys);
    }),
  );

  test('a flood takes a few bytes in a snapshot', async () => {
    const broker = new FairBroker().store('a'.repeat(10_000)).fair();
    const before = broker.machine.snapshot().length;
    await broker.readKeys();
    expect([broker.machine.pop.waitingCount, broker.machine.snapshot().length - before < 500]).toEqual([10_000, true]);
  });
});

describe('work', () => {
  const counted = <Spy extends { mockRestore(): void }>(spy: Spy): Spy => {
    onTestFinished(() => spy.mockRestore());
    return spy;
  };

  test('a change of the limit moves only the keys that it holds or frees', async () => {
    const broker = await new FairBroker().store(manyKeys(1_000)).fair().readKeys();
    const sorted = counted(vi.spyOn(SortedList.prototype, 'add'));
    expect(await broker.fair({ concurrency: 3, messages: 10 }).take(1)).toHaveLength(1);
    expect(sorted.mock.calls.length).toBeLessThan(100);
  });

  test('near the limit of retries, a pop does not pass the keys that have none', () =>
    withLimit('maxPopRetries', 1, async () => {
      const broker = await new FairBroker().store(manyKeys(1_000)).fair().readKeys();
      broker.fail(await broker.take(1), 0);
      const visited = counted(vi.spyOn(Key.prototype, 'hasTooManyRetries', 'get'));
      expect(await broker.take()).toMatchObject([{ attempts: 1 }]);
      expect(visited.mock.calls.length).toBeLessThan(100);
    }));

  test('jobs that have become due during a pause are noted in pieces, and a parked pop gets the last of them', async () => {
    const broker = new FairBroker().store('a'.repeat(2_001)).fair();
    const [resting] = await broker.take(1);
    for (let i = 0; i < 20; i++) {
      broker.pass(1);
      await broker.take(100, { invisibleMs: 1_000 });
    }
    broker.fail(await broker.store('b').take(), 2_000);
    broker.backOff(resting, 60_000);
    broker.pass(5_000);
    const noted = counted(vi.spyOn(Key.prototype, 'add'));
    const id = broker.beginPop(broker.worker, { waitMs: 5_000 });
    expect(noted.mock.calls.length).toBeLessThan(1_000);
    for (let ms = 0; ms < 10; ms++) broker.pass(1);
    expect(keysOf(await broker.jobs(id))).toBe('b');
  });

  test('a snapshot holds up apply only to copy the pages of the waiting jobs', async () => {
    const broker = new FairBroker().store('aaabaabaa').fair({ concurrency: 2 });
    await broker.takeAll();
    const walked = counted(vi.spyOn(OffsetRuns.prototype, 'runs'));
    broker.elect();
    expect([walked.mock.calls.length, [...(broker.machine.pop.all()[0]?.waiting.all ?? [])]]).toEqual([
      0,
      [2, 4, 5, 7, 8],
    ]);
  });

  test('the parked pops of a plain group do not search again because a flood has filled the room', () =>
    withLimit('maxPopWaiting', 8, async () => {
      const broker = await new FairBroker(2).store('aaaaaaaa').fair().readKeys();
      await broker.jobs(broker.beginPop(broker.worker, { group: 'plain', queueId: 1, waitMs: 5_000 }));
      const searched = counted(vi.spyOn(PopSearch.prototype, 'find'));
      broker.pass(2_000);
      expect(searched).not.toHaveBeenCalled();
    }));
});

describe('requests', () => {
  test('jobs that a limit of their key holds back are postponed in the metrics, since more workers would not help', async () => {
    const broker = new FairBroker().store('aaaaabbb').fair({ concurrency: 2 });
    const postponed = async (): Promise<number | undefined> =>
      (await consumerLags(broker.machine, broker.scheduler, broker.replica.logTimeMs()))[0]?.invisible?.postponed;
    expect([keysOf(await broker.take(3)), await postponed()]).toEqual(['aab', 3]);
    broker.pass(INVISIBLE_MS);
    expect(await postponed()).toBe(0);
  });

  test('postponed jobs have a bound of their own, which is named', async () => {
    const before = { ...StateLimits };
    Object.assign(StateLimits, { maxKeyRetries: 1, maxKeyPostponed: 3 });
    onTestFinished(() => void Object.assign(StateLimits, before));
    const broker = new FairBroker().fair().store('aaaa');
    for (let i = 0; i < 3; i++) {
      const [job] = await broker.take(1);
      broker.ask(broker.worker, Op.popChange, {
        ...PLACE,
        ...receiptOf(job as Job),
        invisibleMs: 60_000,
        begun: false,
      });
    }
    expect([await broker.take(1), (await broker.busiest()).keys]).toMatchObject([
      [],
      [{ heldBy: 'retries', arePostponed: true, postponed: 3 }],
    ]);
  });

  test('a limit that ends fairness is logged as a warning', () => {
    const broker = new FairBroker().fair();
    broker.limitConcurrency(5);
    broker.limitConcurrency(6);
    expect(broker.events.filter((name) => name === 'fairness switched off')).toHaveLength(1);
    expect(broker.lastEvents.get('fairness switched off')).toMatchObject(PLACE);
  });

  test('fairness that is set by itself keeps the limit, and outlasts snapshots and limits that do not name it', () => {
    const broker = new FairBroker().fair({ messages: 7 }, 9);
    const limits = () => broker.ask(broker.worker, Op.groupControls, { group: 'g', after: '' }).groups[0]?.limits;
    const fair = (isFair: boolean, perKey = {}) =>
      broker.ask(broker.worker, Op.groupFair, { ...PLACE, parts: 1, isFair, perKey });
    const kept = { perKey: { concurrency: 5, messages: 7, perMs: 1_000 }, keepsFairness: true, inProgress: 0 };
    fair(true, { concurrency: 5 });
    expect(limits()).toEqual([{ ...UNLIMITED, concurrency: 9, ...kept }]);
    broker.elect();
    broker.limitConcurrency(0);
    expect(limits()).toEqual([{ ...UNLIMITED, ...kept }]);
    broker.limitConcurrency(6);
    fair(false);
    expect(limits()).toEqual([{ ...UNLIMITED, concurrency: 6, inProgress: 0 }]);
    expect(broker.events.filter((name) => name.startsWith('fairness'))).toEqual([]);
    fair(true);
    broker.fair().limitConcurrency(0);
    expect(limits()).toBeUndefined();
    expect(broker.events.filter((name) => name.startsWith('fairness'))).toEqual([
      'fairness replaced',
      'fairness switched off',
    ]);
  });

  test("RocketMQ's clients in a FIFO topic get no job of a paused key, and one job of each other key", async () => {
    const broker = new FairBroker().fair().store('aabbcc');
    broker.ask(broker.worker, Op.groupKeyLimit, { ...PLACE, orderingKey: 'a', isPaused: true });
    const jobs = await broker.takeAll({ ordered: true, consumer: { kind: 'push', id: 'client' } });
    expect(keysOf(jobs)).toBe('bc');
  });

  test('a job is not delivered if its key is paused while the job is read', async () => {
    const broker = await new FairBroker().fair().store('aa').readKeys();
    const disk = Promise.withResolvers<void>();
    const reads = vi.spyOn(Reader.prototype, 'read').mockImplementationOnce(async function (this: Reader, ...wanted) {
      await disk.promise;
      return this.read(...wanted);
    });
    onTestFinished(() => reads.mockRestore());

    const id = broker.beginPop(broker.worker);
    expect([await broker.jobs(id, 3), reads.mock.calls.length]).toEqual([[], 1]);
    broker.ask(broker.worker, Op.groupKeyLimit, { ...PLACE, orderingKey: 'a', isPaused: true });
    disk.resolve();
    expect(await broker.jobs(id, 10)).toEqual([]);
  });

  test('the busiest keys are listed with their counts, their age, and what holds them', async () => {
    const broker = new FairBroker(2).store('aaaaa-').store('bbb', 1);
    broker.fail(await broker.take(1, { queueId: 0 }));
    expect(await broker.busiest()).toEqual({ keys: [], keyCount: 0, unread: 9 });
    await broker.fair({ concurrency: 2 }).readKeys();
    broker.backOff(
      (await broker.takeAll()).find(({ key }) => key === 'b'),
      5_000,
    );
    broker.pass(300);
    const { keys, ...totals } = await broker.busiest();
    expect([totals, keys[0]?.oldestAgeMs ?? 0]).toEqual([
      { keyCount: 3, unread: 0 },
      expect.toSatisfy((ms) => ms >= 300),
    ]);
    expect(keys).toMatchObject([
      { key: 'a', queueId: 0, offset: 0, waiting: 2, inProgress: 2, retrying: 1, heldBy: 'concurrency' },
      { key: 'b', queueId: 1, offset: 0, waiting: 2, inProgress: 1, retrying: 0, heldBy: 'backOff' },
      { isKeyless: true, offset: 5, inProgress: 1 },
    ]);
  });

  test('the limit is listed, and survives a snapshot', () => {
    const broker = new FairBroker().fair({ concurrency: 5, messages: 7 });
    broker.elect();
    const { groups } = broker.ask(broker.worker, Op.groupControls, { group: 'g', after: '' });
    expect(groups[0]?.limits[0]?.perKey).toEqual({ concurrency: 5, messages: 7, perMs: 1_000 });
  });

  test('a rate below one a minute is refused', () => {
    const answerOf = (broker: FairBroker, perMs: number): unknown =>
      broker.ask(broker.worker, Op.groupFairLimit, {
        group: 'g',
        limit: { ...UNLIMITED, perKey: { concurrency: 0, messages: 1, perMs } },
      });
    expect(JSON.stringify(answerOf(new FairBroker(), 60_001))).toContain('BAD_REQUEST');
  });
});

describe("RocketMQ's push consumers", () => {
  const push = (id: string, waitMs = 0): Partial<PopRequest> => ({
    consumer: { kind: 'push', id },
    maxMessages: 32,
    waitMs,
  });
  const flooded = (): FairBroker => new FairBroker().store('a'.repeat(300)).fair();

  test('get few unfinished jobs, so that a key which appears later does not wait behind a full cache', async () => {
    const broker = flooded();
    const cached = await broker.takeAll(push('one'));
    expect(cached).toHaveLength(FAIR_CACHE_MESSAGES);
    const waiting = broker.store('b').beginPop(broker.worker, push('one', 5_000));
    expect(await broker.jobs(waiting, 10)).toEqual([]);
    broker.finish(cached.slice(0, 1));
    expect(keysOf(await broker.jobs(waiting, 50))).toContain('b');
  });

  test('get more when jobs have failed or are visible again, and when fairness ends', async () => {
    const broker = flooded();
    broker.fail((await broker.takeAll(push('one'))).slice(0, 1));
    expect(await broker.takeAll(push('one'))).toHaveLength(32);
    broker.pass(INVISIBLE_MS + 1);
    expect((await broker.takeAll(push('one'))).length).toBeGreaterThanOrEqual(FAIR_CACHE_MESSAGES);
    const waiting = broker.beginPop(broker.worker, push('one', 5_000));
    expect(await broker.jobs(waiting, 10)).toEqual([]);
    broker.ask(broker.worker, Op.groupLimit, { group: 'g', limit: UNLIMITED });
    expect(await broker.jobs(waiting, 50)).not.toEqual([]);
  });

  test('do not hold up the consumers that wait behind them', async () => {
    const broker = new FairBroker().store('a'.repeat(FAIR_CACHE_MESSAGES)).fair();
    await broker.takeAll(push('one'));
    const [full, free] = ['one', 'two'].map((id) => broker.beginPop(broker.worker, push(id, 5_000))) as [
      number,
      number,
    ];
    broker.store('b');
    expect([keysOf(await broker.jobs(free, 50)), keysOf(await broker.jobs(full))]).toEqual(['b', '']);
  });
});

describe('jobs that arrive while a pop waits', () => {
  /** One job of the key `a` is in progress. */
  async function working(perKey: Partial<KeyLimit> = {}, wanted: Partial<PopRequest> = {}) {
    const broker = new FairBroker(2).fair(perKey).store('a');
    const running = await broker.take(1, wanted);
    const park = (maxMessages: number): number =>
      broker.beginPop(broker.worker, { maxMessages, maxQueues: 8, waitMs: 20_000 });
    const afterOneCommit = (id: number): Promise<Job[]> => {
      broker.replica.commit();
      return broker.jobs(id, 0);
    };
    return { broker, running, park, afterOneCommit };
  }

  test('need one commit and one read, also beside a retry, and count for their keys', async () => {
    const { broker, running, park, afterOneCommit } = await working();
    broker.fail(running, 5_000);
    const reads = vi.spyOn(Reader.prototype, 'read');
    onTestFinished(() => reads.mockRestore());
    for (const keys of ['bb', 'bc']) {
      const id = park(2);
      broker.propose(keys);
      expect(keysOf(await afterOneCommit(id))).toBe(keys);
    }
    expect(reads).toHaveBeenCalledTimes(2);
    await broker.store('bbbccc').readKeys();
    expect(keysOf(await broker.take(2))).toBe('cc');
  });

  test.each(['a', '-'])('use up the ticket of the key %s', async (key) => {
    const { broker, running, park, afterOneCommit } = await working();
    broker.finish(running);
    const jobs: Job[] = [];
    for (const each of [key, 'b', key]) {
      const id = park(1);
      broker.propose(each);
      jobs.push(...(await afterOneCommit(id)));
    }
    broker.finish(jobs.slice(0, 1));
    await broker.store(`${key}b`).readKeys();
    expect([jobs.length, keysOf(await broker.take(1))]).toEqual([3, 'b']);
  });

  test.each([0, 1])('rotate if the pop cannot have them all (queue %i)', async (queueId) => {
    const { broker, park, afterOneCommit } = await working();
    const id = park(1);
    broker.propose('a').propose('b', queueId);
    expect(await afterOneCommit(id)).toEqual([]);
    expect(keysOf(await broker.jobs(id, 5))).toBe('b');
  });

  test('rotate with those that were proposed before the pop', async () => {
    const { broker, park } = await working();
    broker.propose('aa');
    const id = park(1);
    expect(keysOf(await broker.propose('b').jobs(id, 5))).toBe('b');
  });

  test('do not pass a retry that has just become due', async () => {
    const { broker, running, park } = await working();
    broker.fail(running, 1_000);
    const id = park(1);
    broker.replica.passTime(1_000);
    expect(keysOf(await broker.propose('b', 1).jobs(id, 5))).toBe('a');
  });

  test.each([
    ['concurrency', { concurrency: 1 }, {}],
    ['rate', { messages: 1, perMs: 60_000 }, {}],
    ['order', {}, BY_KEY],
  ])('obey the %s of their key', async (_, perKey, wanted) => {
    const { broker, park } = await working(perKey, wanted);
    const id = park(2);
    expect(keysOf(await broker.propose('ab').jobs(id, 5))).toBe('b');
  });

  test('obey a back-off that is only proposed', async () => {
    const { broker, running, park } = await working();
    const id = park(2);
    broker.request(broker.worker, Op.popBackOff, { ...PLACE, ...receiptOf(running[0] as Job), forMs: 5_000 });
    expect(keysOf(await broker.propose('ab').jobs(id, 5))).toBe('b');
  });

  test('wait if their key has too many retries', () =>
    withLimit('maxKeyRetries', 1, async () => {
      const { broker, running, park } = await working();
      broker.fail(running, 5_000);
      const id = park(2);
      expect(keysOf(await broker.propose('ab').jobs(id, 5))).toBe('b');
    }));
});
