import { describe, expect, test } from 'vitest';
import type { ProducerOptions } from '../../../../src/client/options.ts';
import { producerIdOfLane } from '../../../../src/client/producing/producer-id.ts';
import type { Transaction } from '../../../../src/client/transactions/transaction-producer.ts';
import type { Message } from '../../../../src/client/types.ts';
import { ERRORS, type ErrorCode, type LedgerError } from '../../../../src/protocol/errors.ts';
import { MAX_OUTCOMES } from '../../../../src/protocol/operations/transactions.ts';
import { Op, type RequestBody } from '../../../../src/protocol/operations.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

/** Added to a transaction's number to give the offset in the answer to a list, and to a single outcome. */
const [LISTED, SINGLE] = [1_000, 2_000];

interface Setup extends ProducerOptions {
  readonly queues?: number;
}

/** The scripted group numbers the transactions of a queue from 0. */
async function connected({ queues = 1, ...options }: Setup = {}) {
  const group = new ScriptedGroup();
  group.queues = queues;
  const script = {
    list: ({ outcomes }: RequestBody<'transactionOutcomes'>): object | ErrorCode => ({
      results: outcomes.flatMap(({ transaction }) => [0, LISTED + transaction]),
    }),
  };
  group.transactions = (request) => {
    if (request.op === Op.transactionOutcomes) return script.list(request.body);
    if (request.op === Op.transactionEnd) return { offset: SINGLE + request.body.transaction };
    return {};
  };
  const client = group.client();
  const producer = client.transactionProducer({
    group: 'tills',
    checkLocalTransaction: async () => 'unknown',
    ...options,
  });
  const known = client.pullConsumer().queues('t');
  await group.clock.run(100);
  await known;
  /** Runs the clock. @returns for each promise its value, the code of its error, or 'pending' */
  const settled = async <T>(promises: readonly Promise<T>[], forMs = 100): Promise<(T | string)[]> => {
    const ends: (T | string)[] = promises.map(() => 'pending');
    promises.forEach((promise, i) => {
      promise.then(
        (value) => (ends[i] = value),
        ({ code }: LedgerError) => (ends[i] = code),
      );
    });
    await group.clock.run(forMs);
    return ends;
  };
  const beginning = (count: number, fields: Partial<Message> = {}): Promise<Transaction>[] =>
    Array.from({ length: count }, (_, i) => producer.begin({ topic: 't', body: `m${i}`, ...fields }));
  const begun = async (count: number): Promise<Transaction[]> =>
    (await settled(beginning(count), 1_000)) as Transaction[];
  const bodiesOf = (op: number): unknown[] =>
    group.requests.filter((request) => request.op === op).map(({ body }) => body);
  return { group, client, producer, script, settled, beginning, begun, bodiesOf };
}

const commits = (transactions: readonly Transaction[]): Promise<number>[] => transactions.map((each) => each.commit());

describe('outcomes', () => {
  test('those of one turn are sent in lists, in the order of the calls', async () => {
    const { settled, begun, bodiesOf } = await connected();
    const all = (await begun(MAX_OUTCOMES + 2)).reverse();
    const ends = await settled<unknown>(all.map((each, i) => (i === 1 ? each.rollback() : each.commit())));
    expect(ends).toEqual(all.map((_, i) => (i === 1 ? undefined : LISTED + all.length - 1 - i)));
    const outcomes = all.map(({ msgId }, i) => ({
      transaction: all.length - 1 - i,
      messageId: msgId,
      commit: i !== 1,
    }));
    expect(bodiesOf(Op.transactionOutcomes)).toEqual([
      { producerGroup: 'tills', outcomes: outcomes.slice(0, MAX_OUTCOMES) },
      { producerGroup: 'tills', outcomes: outcomes.slice(MAX_OUTCOMES) },
    ]);
    expect(bodiesOf(Op.transactionEnd)).toEqual([]);
  });

  test('a final error rejects only its transaction; after another error the outcome is sent on its own', async () => {
    const { script, settled, begun } = await connected();
    const codes = [
      'TRANSACTION_CONFLICT',
      'TRANSACTION_NOT_FOUND',
      'TOPIC_NOT_FOUND',
      'NOT_READY',
      'NO_PERMISSION',
    ] as const;
    // The answer lacks the result of the last outcome.
    script.list = () => ({ results: [...codes.flatMap((code) => [ERRORS[code].number, -1]), 0, 7] });
    expect(await settled(commits(await begun(7)))).toEqual([
      ...codes.slice(0, 3),
      SINGLE + 3,
      SINGLE + 4,
      7,
      SINGLE + 6,
    ]);
  });

  test.each(['BAD_REQUEST', 'NO_PERMISSION'] as const)('a list that gets %s is repeated singly', async (code) => {
    const { script, settled, begun, bodiesOf } = await connected();
    script.list = () => code;
    const [first, second] = (await begun(2)) as [Transaction, Transaction];
    expect(await settled<unknown>([first.commit(), second.rollback()])).toEqual([SINGLE, undefined]);
    expect(bodiesOf(Op.transactionEnd)).toMatchObject([{ outcome: 'commit' }, { outcome: 'rollback' }]);
  });

  test('a list moves from a frozen leader to the next one', async () => {
    const { group, settled, begun } = await connected();
    const all = await begun(2);
    group.frozen = 1;
    const ending = commits(all);
    await group.clock.run(500);
    group.elect(2);
    group.announce();
    expect(await settled(ending)).toEqual([LISTED, LISTED + 1]);
  });

  test('without an answer within deliveryTimeoutMs, each outcome is unknown', async () => {
    const { group, settled, begun, bodiesOf } = await connected({ deliveryTimeoutMs: 5_000 });
    const all = await begun(2);
    group.frozen = 1;
    const ending = commits(all);
    expect(await settled(ending, 4_900)).toEqual(['pending', 'pending']);
    expect(await settled(ending, 1_000)).toEqual(['OUTCOME_UNKNOWN', 'OUTCOME_UNKNOWN']);
    await expect(ending[1]).rejects.toThrow(all[1]?.transactionId);
    expect(bodiesOf(Op.transactionEnd)).toEqual([]);
  });

  test('they are sent although the client is closed in the same turn', async () => {
    const { client, settled, begun, bodiesOf } = await connected();
    await settled<unknown>([...commits(await begun(2)), client.close()]);
    expect(bodiesOf(Op.transactionOutcomes)).toHaveLength(1);
  });

  test('after its producer was closed, an outcome is sent at once', async () => {
    const { client, producer, settled, begun, bodiesOf } = await connected();
    const all = await begun(1);
    await settled([producer.close()]);
    await settled<unknown>([...commits(all), client.close()]);
    expect(bodiesOf(Op.transactionEnd)).toHaveLength(1);
  });
});

describe('half messages in flight', () => {
  test.each<[string, Setup, Partial<Message>, number]>([
    ['64 for each queue if they need no order', { queues: 2 }, {}, 128],
    ['8 with an ordering key', { queues: 2 }, { orderingKey: 'k' }, 8],
    ['8 for a chosen queue', { queues: 2 }, { queue: { topic: 't', brokerName: 'g', queueId: 1 } }, 8],
    ['8 for a topic with one queue', {}, {}, 8],
    ['as many as a lower maxInFlightBatchesPerQueue allows', { queues: 2, maxInFlightBatchesPerQueue: 7 }, {}, 14],
  ])('%s; all end at their deadline', async (_, setup, fields, inFlight) => {
    const { group, settled, beginning } = await connected({ ...setup, deliveryTimeoutMs: 5_000 });
    group.script = () => 'swallow';
    const all = beginning(200, fields);
    await settled(all);
    expect(group.sent).toHaveLength(inFlight);
    expect(await settled(all, 5_000)).not.toContain('pending');
  });

  test('a burst leaves in frames of at most 128, without waiting for answers', async () => {
    const { group, settled, beginning, bodiesOf } = await connected({ queues: 8 });
    group.script = () => 'swallow';
    await settled(beginning(300));
    expect((bodiesOf(Op.send) as RequestBody<'send'>[]).map(({ parts }) => parts.length)).toEqual([128, 128, 44]);
  });

  test('a further producer id is used only when the others are full', async () => {
    const { group, begun } = await connected({ queues: 2 });
    const ids = (): number => new Set(group.sent.map(({ producerId }) => producerId)).size;
    await begun(16);
    await begun(16);
    expect(ids()).toBe(1);
    await begun(17);
    expect(ids()).toBe(2);
  });

  test('each is stored once and gets its own number, although the first answers are lost', async () => {
    const { group, settled, beginning } = await connected({ queues: 2 });
    group.script = () => (group.sent.length <= 100 ? 'storeAndSwallow' : null);
    group.clock.setTimer(1_000, () => group.resetConnections());
    const all = (await settled(beginning(100), 10_000)) as Transaction[];
    expect(group.sent).toHaveLength(200);
    const stored = all.map(({ queueId, transactionId }) => group.bodies(queueId)[Number(transactionId.split('-')[1])]);
    expect(stored).toEqual(all.map((_, i) => `m${i}`));
    expect(group.bodies(0).length + group.bodies(1).length).toBe(100);
  });

  test('the producer ids of lanes stay in 1…2^53 − 1', () => {
    expect([0, 1, 2, 3].map((lane) => producerIdOfLane(2, lane))).toEqual([2, 1, 2 ** 53 - 1, 2 ** 53 - 2]);
  });
});
