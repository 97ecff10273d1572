import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { LedgerClient, MessageQueue } from '../../../src/index.ts';
import { checkStored, Load } from './failover-load.ts';
import { dense, drain, TestCluster, texts, until } from './test-cluster.ts';

const QUEUES = 4;

let cluster: TestCluster;
let client: LedgerClient;
beforeAll(async () => {
  cluster = await TestCluster.start();
  client = cluster.client();
});
afterAll(() => cluster.stop());

describe('failover', () => {
  test('order across kill -9 of the leader: pipelined sends without a swap, a gap or a loss', async () => {
    const queues = await cluster.createTopic('order', QUEUES);
    const load = new Load(client, queues, 32);
    await load.progress(200);
    const first = await cluster.local.waitLeader();
    await cluster.local.kill(first);
    await load.progress(200);
    await load.stop();
    expect(await cluster.local.waitLeader()).not.toBe(first);
    await checkStored(client, load, queues);
    await cluster.local.restart(first);
    expect(await cluster.json('verify')).toMatchObject({ identical: true });
  });

  test('a replica that was away catches up; without a majority nothing is acknowledged, and it goes on when it is back', async () => {
    const [queue] = (await cluster.createTopic('majority')) as [MessageQueue];
    const producer = client.producer();
    const leader = await cluster.local.waitLeader();
    const [one, two] = [1, 2, 3].filter((replicaId) => replicaId !== leader) as [number, number];
    await cluster.local.kill(one);
    await Promise.all(dense(2_000).map((number) => producer.send({ topic: 'majority', body: `m${number}` })));
    await cluster.local.kill(two);
    let acknowledged = false;
    const pending = producer.send({ topic: 'majority', body: 'late' }).then((result) => {
      acknowledged = true;
      return result;
    });
    // Check-quorum: a leader that hears from no follower steps down.
    await until('the lonely leader steps down', async () => (await cluster.local.leader()) === null);
    expect(acknowledged).toBe(false);
    await Promise.all([one, two].map((replicaId) => cluster.local.restart(replicaId)));
    expect((await pending).offset).toBe(2_000);
    await cluster.settled();
    await cluster.lead(one);
    expect(texts(await drain(client, queue))).toEqual([...dense(2_000).map((number) => `m${number}`), 'late']);
    expect(await cluster.json('verify')).toMatchObject({ identical: true });
  });

  test('no leader change moves a committed offset back, and what was acknowledged does not come again', async () => {
    const [queue] = (await cluster.createTopic('offsets')) as [MessageQueue];
    const handled: number[] = [];
    const consumer = client.consumer({
      group: 'offsets',
      topics: ['offsets'],
      consumeFromWhere: 'first',
      ordered: true,
      handler: (message) => void handled.push(message.offset),
    });
    await consumer.start();
    const load = new Load(client, [queue]);
    const puller = cluster.client().pullConsumer();
    const committed: number[] = [];
    let watching = true;
    const watch = (async () => {
      while (watching) {
        const offset = await puller.committed('offsets', queue).catch(() => null);
        if (offset === null) continue;
        // An offset must never be committed before its message is handled.
        expect(offset).toBeLessThanOrEqual((handled.at(-1) ?? -1) + 1);
        committed.push(offset);
      }
    })();
    for (let round = 0; round < 2; round++) {
      await load.progress(200);
      const leader = await cluster.local.waitLeader();
      const before = committed.at(-1) ?? 0;
      await cluster.local.kill(leader);
      await until('offsets are committed at the new leader', () => (committed.at(-1) ?? 0) > before + 100, 30_000);
      await cluster.local.restart(leader);
    }
    await load.stop();
    const count = (load.acknowledged.get(0) as number[]).length;
    await until('all is committed', () => committed.at(-1) === count, 30_000);
    watching = false;
    await watch;
    await consumer.close();
    expect(committed).toEqual(committed.toSorted((left, right) => left - right));
    expect(handled).toEqual(dense(count));
  });
});
