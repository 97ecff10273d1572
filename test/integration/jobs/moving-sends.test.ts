import { describe, expect, test } from 'vitest';
import { topicsOf } from '../../../src/client/admin/topics/topic-admin.ts';
import { type DescribedTopic, planDrain, planUpdate } from '../../../src/client/admin/topics/topic-plan.ts';
import { openCore } from '../../../src/client/open-core.ts';
import type { ProducerOptions } from '../../../src/client/options.ts';
import type { Producer } from '../../../src/client/producing/producer.ts';
import type { SendResult } from '../../../src/client/types.ts';
import type { LedgerError } from '../../../src/protocol/errors.ts';
import { messagesIn } from '../../../src/protocol/operations/topics.ts';
import { Op, type RequestBody } from '../../../src/protocol/operations.ts';
import { type Cluster, simulate } from './cluster.ts';

const GROUPS = ['a', 'b', 'c'];
const KEYS = Array.from({ length: 12 }, (_, i) => `key${i}`);
const topic = 'orders';

async function prepared(cluster: Cluster, options: ProducerOptions = {}) {
  const client = cluster.client();
  await client.admin().createTopic(topic, { queues: 2 });
  const producer = client.producer(options);
  const topics = topicsOf(openCore(cluster.options, 'test'));
  const stored = async () => messagesIn((await topics.describe([topic])).flatMap(({ queues }) => queues));
  return { producer, topics, stored };
}

const queueOf = ({ brokerName, queueId }: SendResult) => `${brokerName}/${queueId}`;

/** The calls of one key fill one queue in order, and then the next. @returns how many queues they have used */
function expectOrder(results: readonly SendResult[]): number {
  const byQueue = [...Map.groupBy(results, queueOf).values()];
  expect(results).toEqual(byQueue.flatMap((own) => own.toSorted((a, b) => Number(a.offset) - Number(b.offset))));
  return byQueue.length;
}

type Send = (producer: Producer, key: string, round: number) => Promise<SendResult | SendResult[]>;
const message = (orderingKey: string) => ({ topic, body: 'x', orderingKey });
const byKey: Send = (producer, key) => producer.send(message(key));
const inBurst: Send = (producer, key, round) =>
  Promise.all(Array.from({ length: round === 10 ? 300 : 1 }, () => producer.send(message(key))));

const WAYS: [string, Send, ProducerOptions][] = [
  ['ordering keys', byKey, {}],
  ['a full buffer', inBurst, { maxBufferedMessages: 120 }],
  ['lingering batches', byKey, { lingerMs: 70 }],
  ["the selector's argument", (producer, key) => producer.send({ topic, body: 'x' }, key), {}],
  ['deduplication', (producer, key, round) => producer.send({ ...message(key), dedupKey: `${key} ${round}` }), {}],
  ['whole batches', (producer, key) => producer.sendBatch([message(key), message(key)]), {}],
  [
    'bulks',
    (producer, key, round) => producer.sendMany(Array(round === 15 ? 600 : 1).fill(message(key))),
    { maxBufferedMessages: 900 },
  ],
  [
    'a selector that reads a text',
    (producer, key) => producer.send({ topic, body: key }),
    { messageQueueSelector: (queues, { body }) => queues[KEYS.indexOf(body as string) % queues.length] },
  ],
];

describe('while a broker group is drained', () => {
  test.each(WAYS)('calls that are not awaited keep their order, with %s', (_, send, options) =>
    simulate(1, GROUPS, async (cluster) => {
      const { producer, topics, stored } = await prepared(cluster, options);
      cluster.setRoundTrip('b', 40);
      const calls = KEYS.map((): ReturnType<Send>[] => []);
      const drained = cluster.sleep(100).then(() => topics.drain('b'));

      for (let round = 0; round < 100; round++) {
        for (const [i, key] of KEYS.entries()) calls[i]?.push(send(producer, key, round));
        await cluster.sleep(7);
      }
      await drained;

      const results = await Promise.all(calls.map(async (ofKey) => (await Promise.all(ofKey)).flat()));
      expect(results.map(expectOrder)).toContain(2);
      expect(await stored()).toBe(results.flat().length);
    }),
  );

  test.each([
    ['stored', 'b', 'application'],
    ['not stored', 'application', 'b'],
  ])('batches in doubt that were %s end up stored once', (fate, from, to) =>
    simulate(2, GROUPS, async (cluster) => {
      const { producer, topics, stored } = await prepared(cluster, { sendLatencyFaultEnable: false });
      const round = () => KEYS.map((key) => producer.send(message(key)));
      const before = await Promise.all(round());
      const [record] = await topics.describe([topic]);

      cluster.links.set(from, to, { cut: true });
      const inDoubt = round();
      const unkeyed = KEYS.map(() => producer.sendBatch([{ topic, body: 'x' }]));
      await cluster.sleep(100);
      cluster.kill('b', 'power');
      cluster.start('b');
      // The producer must not reach the group before it is drained, so gossip takes the change there.
      cluster.links.set('application', 'b', { cut: true });
      void topics.put(planDrain(topic, [record as DescribedTopic], 'b') as RequestBody<'topicPut'>, []);
      await cluster.sleep(8_000);
      const later = round();
      cluster.links.heal();

      const results = [before, await Promise.all(inDoubt), await Promise.all(later)];
      const ofDoubt = [...(results[1] ?? []), ...(await Promise.all(unkeyed)).flat()];
      expect(ofDoubt.some(({ brokerName }) => brokerName === 'b')).toBe(fate === 'stored');
      for (const i of KEYS.keys()) expectOrder(results.map((ofRound) => ofRound[i] as SendResult));
      expect(await stored()).toBe(4 * KEYS.length);
    }),
  );

  test('a job that is refused follows its queue to a group that the old route did not have', () =>
    simulate(3, GROUPS, async (cluster) => {
      await cluster.client().admin().createTopic(topic, {}, ['b']);
      const topics = topicsOf(openCore(cluster.options, 'test'));
      await cluster.client().jobs(topic).add({});
      for (const brokerName of GROUPS) cluster.setRoundTrip(brokerName, 40);
      // The senders are out of step, so that the route changes during an add().
      const senders = KEYS.map(async (_, at) => {
        const jobs = cluster.client().jobs(topic);
        await cluster.sleep(3 * at);
        for (let i = 0; i < 60; i++) await jobs.add({});
        return (await jobs.add({})).brokerName;
      });

      await cluster.sleep(500);
      await topics.drain('b');

      expect(await Promise.all(senders)).not.toContain('b');
    }));

  test.each(['up', 'down'])(
    'consumers do not miss their topic in a joining group while the old one is %s, but report a deletion',
    (old) =>
      simulate(5, ['a', 'b'], async (cluster) => {
        const admin = cluster.client().admin();
        await admin.createTopic(topic, {}, ['a']);
        const codes: unknown[] = [];
        const onError = (error: unknown) => void codes.push((error as LedgerError).code);
        await cluster
          .client()
          .jobs(topic)
          .work(() => {}, { onError });
        await cluster
          .client()
          .consumer({ topic, group: 'billing', handler: () => {}, onError })
          .start();
        const core = openCore(cluster.options, 'test');
        const record = planUpdate(topic, await topicsOf(core).describe([topic]), { queues: 1 }, ['b']);

        cluster.links.set('a', 'b', { cut: true });
        await core.askLeader('a', Op.topicPut, record);
        await cluster.sleep(2_000);
        if (old === 'down') {
          cluster.kill('a');
          await cluster.sleep(3_000);
          cluster.start('a');
        }
        cluster.links.heal();
        await cluster.sleep(5_000);
        expect(codes).toEqual([]);

        await admin.deleteTopic(topic);
        await cluster.sleep(30_000);
        expect(codes).toContain('TOPIC_NOT_FOUND');
      }),
  );

  test('a send that insists on one of its queues is refused', () =>
    simulate(4, GROUPS, async (cluster) => {
      const queue = { topic, brokerName: 'b', queueId: 0 };
      const { producer, topics } = await prepared(cluster, { messageQueueSelector: () => queue });
      await producer.send({ topic, body: 'x' });
      await topics.drain('b');

      await expect(producer.send({ topic, body: 'x', queue })).rejects.toMatchObject({ code: 'QUEUES_CLOSED' });
      await expect(producer.send({ topic, body: 'x' }, 7)).rejects.toMatchObject({ code: 'QUEUES_CLOSED' });
    }));
});

test("a sealed topic does not delay its producer's other topics", () =>
  simulate(6, ['a'], async (cluster) => {
    const { producer, topics } = await prepared(cluster);
    await cluster.client().admin().createTopic('other');
    const [{ topicId, version }] = (await topics.describe([topic])) as [DescribedTopic];
    await openCore(cluster.options, 'test').askLeader('a', Op.topicSeal, { topic, topicId, version, purpose: 'order' });

    const sealed = producer.send(message('key')).then(() => 'sealed');
    const others = async () => {
      for (let i = 0; i < 200; i++) await producer.send({ topic: 'other', body: 'x' });
      return 'others';
    };

    expect(await Promise.race([sealed, others()])).toBe('others');
    await sealed;
  }));
