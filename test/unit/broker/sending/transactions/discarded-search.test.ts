import { expect, test } from 'vitest';
import { DISCARDED_HALF_MESSAGES_TOPIC } from '../../../../../src/protocol/names.ts';
import { Op, type Requests, type Responses } from '../../../../../src/protocol/operations.ts';
import { TransactionBroker } from '../../../../tools/support/transaction-broker.ts';

test('a transaction that was rolled back after the last check is found by its id and its keys, and in no other topic', async () => {
  const broker = new TransactionBroker({}, { transactionCheckMax: 1 });
  const sent = [['a'], ['b', 'a'], ['c']].map((keys) => broker.sendHalf({ keys: [keys] }).messageId);
  broker.pass(6_000);
  broker.pass(59_000);
  broker.answerUnknown();
  broker.pass(1_000);
  // All are due at the same time, so the order in which they are discarded is undefined.
  const offsetOf = new Map(broker.visible(DISCARDED_HALF_MESSAGES_TOPIC).map(([offset, body]) => [body, offset]));
  expect(offsetOf.size).toBe(3);
  const withA = [1, 2].map((body) => offsetOf.get(body) as number).sort((a, b) => b - a);
  const { harness, session } = broker;
  const answered = async <T>(requestId: number): Promise<T> => {
    await new Promise((resolve) => setImmediate(resolve));
    return session.answers.get(requestId) as T;
  };
  const query = async (
    topic: string,
    key: string,
    more: Partial<Requests[typeof Op.messageQuery]> = {},
  ): Promise<Responses[typeof Op.messageQuery]> => {
    const request = { topic, key, fromTimeMs: 0, toTimeMs: Number.MAX_SAFE_INTEGER, max: 10, ...more };
    return answered(harness.request(session, Op.messageQuery, request));
  };
  const offsets = ({ found }: Responses[typeof Op.messageQuery]): number[] => found.map(({ baseOffset }) => baseOffset);
  expect(offsets(await query(DISCARDED_HALF_MESSAGES_TOPIC, 'a'))).toEqual(withA);
  const page = await query(DISCARDED_HALF_MESSAGES_TOPIC, 'a', { max: 1 });
  const rest = await query(DISCARDED_HALF_MESSAGES_TOPIC, 'a', { before: page.next as never });
  expect([...offsets(page), ...offsets(rest)]).toEqual(withA);
  expect(offsets(await query('T', 'a'))).toEqual([]);
  const got = await answered<Responses[typeof Op.messageGet]>(
    harness.request(session, Op.messageGet, { id: sent[2] as string, topic: '', queueId: 0, offset: 0 }),
  );
  expect([got.topic, got.baseOffset, got.reference?.originTopic]).toEqual([
    DISCARDED_HALF_MESSAGES_TOPIC,
    offsetOf.get(3),
    'T',
  ]);
});
