import { expect, test } from 'vitest';
import { COMMON_QUEUE } from '../../../src/client/producing/queue-rotation.ts';
import type { SendResult } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const QUEUES = 8;
const CLIENTS = 6;

type Send = () => Promise<SendResult>;

const placesOf = (results: readonly SendResult[]): number =>
  new Set(results.map(({ brokerName, queueId }) => `${brokerName} ${queueId}`)).size;

async function inTurn(count: number, send: Send): Promise<SendResult[]> {
  const results: SendResult[] = [];
  for (let i = 0; i < count; i++) results.push(await send());
  return results;
}

/** After their first batches, all senders send at the same moments, once in each period of the common queue. */
async function rounds({ sleep }: Cluster, senders: readonly Send[], count: number): Promise<SendResult[][]> {
  await Promise.all(senders.map((send) => inTurn(COMMON_QUEUE.afterBatches, send)));

  const all: SendResult[][] = [];
  for (let round = 0; round < count; round++) {
    const [results] = await Promise.all([Promise.all(senders.map((send) => send())), sleep(COMMON_QUEUE.everyMs)]);
    all.push(results);
  }
  return all;
}

function adders({ client }: Cluster): Send[] {
  return Array.from({ length: CLIENTS }, () => {
    const jobs = client().jobs('T');
    return () => jobs.add('x');
  });
}

test('the jobs that several clients add together share a queue, and all queues get their turn', () =>
  simulate(1, ['a'], async (cluster) => {
    await cluster.client().jobs('T').create();
    const all = await rounds(cluster, adders(cluster), 2 * QUEUES);
    expect(all.map(placesOf)).toEqual(all.map(() => 1));
    expect(placesOf(all.flat())).toBe(QUEUES);
  }));

test('each broker group of a spread queue has its own common queue', () =>
  simulate(1, ['a', 'b'], async (cluster) => {
    await cluster.client().admin().createTopic('T', { queues: QUEUES });
    const all = await rounds(cluster, adders(cluster), 4 * QUEUES);
    expect(Math.max(...all.map(placesOf))).toBe(2);
    expect(all.flat().filter(({ brokerName }) => brokerName === 'a')).toHaveLength(2 * QUEUES * CLIENTS);
  }));

test('the first jobs of a client, its bulks, and the messages of a producer rotate', () =>
  simulate(1, ['a'], async ({ client }) => {
    const app = client();
    const jobs = app.jobs('T', { producer: { maxBatchMessages: 10 } });
    await jobs.create();
    expect(placesOf(await inTurn(QUEUES, () => jobs.add('x')))).toBe(QUEUES);

    await inTurn(COMMON_QUEUE.afterBatches, () => jobs.add('x'));
    expect(placesOf(await jobs.addMany(Array.from({ length: 20 * QUEUES }, () => ({ body: 'x' }))))).toBe(QUEUES);

    const producer = app.producer();
    const sent = await inTurn(COMMON_QUEUE.afterBatches + QUEUES, () => producer.send({ topic: 'T', body: 'x' }));
    expect(placesOf(sent.slice(-QUEUES))).toBe(QUEUES);
  }));
