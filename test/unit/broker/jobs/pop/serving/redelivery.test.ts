import { describe, expect, test } from 'vitest';
import { nextStep } from '../../../../../../src/broker/jobs/pop/serving/redelivery.ts';
import { Checkpoint, Phase } from '../../../../../../src/broker/jobs/pop/state/checkpoints.ts';
import type { PopConsumerKind, PopRequest, PopResponse } from '../../../../../../src/protocol/operations/pops.ts';
import { INVISIBLE_MS, offsetsOf, PopBroker } from '../../../../../tools/support/pop-broker.ts';

const DIED = 'its consumer died';
const consumerOf = (kind: PopConsumerKind, id: string): Pick<PopRequest, 'consumer'> => ({
  consumer: kind === 'push' || kind === 'simple' ? { kind, id } : { kind },
});

/**
 * Runs one worker after the other. Each pops all that it can get, and dies before it has finished anything if the
 * poison is among it.
 * @returns the messages that were acknowledged, and the number of deaths
 */
async function runWorkers(broker: PopBroker, kind: PopConsumerKind, wanted: Partial<PopRequest>, poison: string) {
  const done: string[] = [];
  let deaths = 0;
  for (let life = 0; life < 30; life++) {
    const session = broker.session();
    for (;;) {
      const held: PopResponse[] = [];
      const pop = () => broker.pop(session, { ...wanted, ...consumerOf(kind, `worker-${life}`) });
      for (let popped = await pop(); popped.count > 0; popped = await pop())
        held.push(
          popped.isolate
            ? broker.change(session, popped, offsetsOf(popped)[0] as number, { state: 'isolated' })
            : popped,
        );
      const names = held.flatMap((popped) => offsetsOf(popped).map((offset) => `${popped.queueId}/${offset}`));
      if (names.includes(poison)) deaths++;
      if (names.includes(poison) || names.length === 0) break;
      for (const popped of held) broker.ack(session, popped);
      done.push(...names);
    }
    broker.kill(session);
    broker.pass(2 * INVISIBLE_MS);
  }
  return { done, deaths };
}

describe.each(['handler', 'manual', 'push', 'simple'] as const)('a message that kills its %s consumer', (kind) => {
  test.each([
    { maxAttempts: 1, ordered: false, deaths: 3 },
    { maxAttempts: 5, ordered: false, deaths: 5 },
    { maxAttempts: 3, ordered: true, deaths: 3 },
  ])('is the only dead letter ($maxAttempts attempts, in order: $ordered)', async ({ deaths, ...wanted }) => {
    const broker = new PopBroker(2);
    broker.fill(6, 0);
    broker.fill(6, 1);
    const result = await runWorkers(broker, kind, wanted, '1/3');
    expect([new Set(result.done).size, result.deaths, await broker.reasons()]).toEqual([11, deaths, [DIED]]);
  });
});

/** Four messages with which two handler consumers have died. */
async function withSuspects(maxAttempts: number) {
  const broker = new PopBroker();
  broker.fill(4);
  const wanted = { maxAttempts, consumer: { kind: 'handler' } } as const;
  const sizes: number[] = [];
  for (let life = 0; life < 2; life++) {
    sizes.push((await broker.pop(broker.session(), wanted)).count);
    broker.pass(INVISIBLE_MS);
  }
  expect(sizes).toEqual([4, 4]);
  return { broker, wanted };
}

test('each consumer gets one suspect at a time, and other messages beside it', async () => {
  const { broker, wanted } = await withSuspects(100);
  const [a, b] = [broker.session(), broker.session()];
  const first = await broker.pop(a, wanted);
  broker.fill(2);
  expect([first, await broker.pop(a, wanted)].map(offsetsOf)).toEqual([[0], [4, 5]]);
  const parked = broker.beginPop(a, { ...wanted, waitMs: 5_000 });
  const renewed = broker.change(a, first, 0, { state: 'working' });
  expect(offsetsOf(await broker.pop(b, wanted))).toEqual([1]);
  broker.pass(2_000);
  expect(await broker.answer(a, parked)).toBeUndefined();
  broker.ack(a, renewed);
  expect(offsetsOf(await broker.answer(a, parked))).toEqual([2]);
});

test('a death before the consumer has reported the isolation does not count, also at another leader', async () => {
  const { broker, wanted } = await withSuspects(3);
  broker.replica.follow(5);
  broker.replica.leadReady(6);
  const session = broker.session();
  for (let life = 0; life < 3; life++) {
    const popped = await broker.pop(session, wanted);
    expect(popped).toMatchObject({ count: 1, attempts: 2, isolate: true });
    broker.pass(INVISIBLE_MS);
  }
  expect(await broker.reasons()).toEqual([]);
});

test.each(['manual', 'simple'] as const)(
  'a %s consumer that lives and does not acknowledge uses up the attempts',
  async (kind) => {
    const broker = new PopBroker();
    broker.fill(4);
    const session = broker.session();
    const counts: number[] = [];
    for (let attempt = 0; attempt < 5; attempt++) {
      counts.push((await broker.pop(session, { maxAttempts: 4, ...consumerOf(kind, 'c') })).count);
      broker.pass(INVISIBLE_MS);
    }
    expect([counts, await broker.reasons()]).toEqual([
      [4, 4, 4, 4, 0],
      Array(4).fill('it was not acknowledged within its invisible time'),
    ]);
  },
);

describe('retries and new messages', () => {
  /** Pops this many times, and fails each message at once. */
  async function failAll(broker: PopBroker, pops: number, maxMessages: number): Promise<PopResponse[]> {
    const session = broker.session();
    const all: PopResponse[] = [];
    for (let i = 0; i < pops; i++) {
      const popped = await broker.pop(session, { maxMessages });
      for (const offset of offsetsOf(popped))
        broker.change(session, popped, offset, { state: 'failed', invisibleMs: 0 });
      all.push(popped);
    }
    return all;
  }

  test.each([
    [1, '+ r + r + r + r'],
    [3, '+++ rrr +++ rrr +++ rrr +++ rrr'],
  ])('get equal shares with pops of %i', async (maxMessages, expected) => {
    const broker = new PopBroker();
    broker.fill(20);
    const all = await failAll(broker, 8, maxMessages);
    expect(all.map(({ attempts, count }) => (attempts === 0 ? '+' : 'r').repeat(count)).join(' ')).toBe(expected);
  });

  test('each go round all queues', async () => {
    const broker = new PopBroker(4);
    for (const queueId of [0, 1, 2, 3]) broker.fill(5, queueId);
    const all = await failAll(broker, 8, 1);
    expect(all.map(({ queueId }) => queueId)).toEqual([0, 0, 1, 1, 2, 2, 3, 3]);
  });

  test('retries go first while their queue has three quarters of the checkpoints that it may have', async () => {
    const broker = new PopBroker();
    broker.fill(3_000);
    broker.machine.groups.setOffset('g', 1, 0, 0);
    broker.machine.pop.unpack([
      ['g', 1, 0, 3_080, Array.from({ length: 3_080 }, (_, i) => [10_000 + i, i, 1, 0, 0, []])],
    ]);
    expect((await failAll(broker, 3, 1)).map(({ attempts }) => attempts)).toEqual([1, 1, 1]);
  });
});

test('endless attempts in an order stay within the 16 bits of an answer', () => {
  const failed = new Checkpoint(1, 0, 1, 0, 0xfffe, { phase: Phase.failed, sinceMs: 1, deaths: 0 });
  const limit = { ordered: true, maxAttempts: 0xffff, maxDeaths: 16 };
  expect(nextStep(failed, limit, false)).toEqual({ isSpent: false, attempts: 0xfffe, deaths: 0, isIsolated: false });
});
