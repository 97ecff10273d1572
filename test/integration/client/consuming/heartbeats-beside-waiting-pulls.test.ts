/**
 * A client with more queues at one broker than `maxConnectionRequests` lost its membership without an error. Its
 * waiting pulls used up the limit, so its heartbeats, joins and commits were refused too. Pulls are counted separately,
 * and those beyond the limit do not wait.
 */
import { expect, test } from 'vitest';
import { LedgerClient } from '../../../../src/client/ledger-client.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';
import { until } from '../../e2e/test-cluster.ts';

const LIMIT = 8;
const QUEUES = 3 * LIMIT;

test('a client consumes and commits more queues than it may have requests', async () => {
  await using broker = await OneBroker.start(() => ({ maxConnectionRequests: LIMIT }));
  await using other = new LedgerClient({ endpoints: broker.endpoint });
  await other.admin().createTopic('t', { queues: QUEUES });
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  const consumed: number[] = [];
  const errors: unknown[] = [];
  const consumer = client.consumer({
    group: 'g',
    topics: ['t'],
    consumeFromWhere: 'first',
    handler: ({ queueId }) => void consumed.push(queueId),
    onError: (error) => void errors.push(error),
  });
  await consumer.start();
  await until('it owns all queues', () => consumer.assignment.length === QUEUES);
  // The last queues are the ones whose pulls found no room.
  const queues = consumer.assignment.toSorted((a, b) => b.queueId - a.queueId);
  const producer = other.producer();
  for (const queue of queues) {
    await producer.send({ topic: 't', body: 'm', queue });
    if (queue === queues[0]) await until('the last queue is consumed', () => consumed.length === 1, 5_000);
  }
  await until('all queues are committed', async () => {
    const [description] = await other.admin().describeGroup('g');
    return description?.queues.filter(({ committedOffset }) => committedOffset === 1).length === QUEUES;
  });
  expect(consumed.toSorted((a, b) => b - a)).toEqual(queues.map(({ queueId }) => queueId));
  expect(errors).toEqual([]);
});
