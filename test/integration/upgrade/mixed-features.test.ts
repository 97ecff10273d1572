import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { LedgerClient, type PoppedMessage } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';
import { clientOf, NINTH_RELEASE, TODAYS_PROGRAM, unpackBuild } from './builds.ts';
import { checkLevel11, finishLevel11, keepLevel11 } from './data-level-11.ts';
import { UpgradeGroup } from './upgrade-group.ts';

const FAST = { reconsumeBackoff: 'exponential', reconsumeBackoffBaseMs: 100 } as const;

/**
 * Uses delays, transactions, retries and pops on a separate topic. Every message must be handled, whatever release each
 * side has.
 */
async function useFeatures(client: LedgerClient, topic: string): Promise<void> {
  await client.admin().createTopic(topic, { queues: 1 });
  const tills = client.transactionProducer({ group: `${topic}-tills`, checkLocalTransaction: async () => 'rollback' });
  await tills.sendInTransaction({ topic, body: 'rolled back' }, async () => 'rollback');
  // Outcomes of one turn are sent as a list.
  const [kept, dropped] = await Promise.all([
    tills.begin({ topic, body: 'committed' }),
    tills.begin({ topic, body: 'rolled back' }),
  ]);
  await Promise.all([kept.commit(), dropped.rollback()]);
  const producer = client.producer();
  await producer.send({ topic, body: 'delayed', delayMs: 200 });
  await producer.send({ topic, body: 'sent' });

  const handled = new Set<string>();
  const consumer = client.consumer({
    ...FAST,
    group: `${topic}-members`,
    topics: [topic],
    consumeFromWhere: 'first',
    handler: (message) => {
      handled.add(`${message.text()} ${message.reconsumeTimes}`);
      if (message.text() === 'sent' && message.reconsumeTimes === 0) throw new Error('not yet');
    },
  });
  await consumer.start();
  await until(`all of ${topic} is handled`, () => handled.size === 4);
  expect(handled).toEqual(new Set(['committed 0', 'delayed 0', 'sent 0', 'sent 1']));
  await consumer.close();

  const options = { group: `${topic}-pops`, topic, consumeFromWhere: 'first' } as const;
  const first = client.popConsumer(options);
  const popped: PoppedMessage[] = [];
  while (popped.length < 3) popped.push(...(await first.pop(3 - popped.length)));
  await popped[0]?.ack();
  for (const one of popped.slice(1)) await one.giveBack();
  await first.close();
  const seen = new Set<string>();
  const rest = client.popConsumer({ ...options, handler: ({ message }) => void seen.add(message.text()) });
  await rest.start();
  await until(
    `what was given back of ${topic} is popped`,
    async () => seen.size === 2 && (await client.admin().lag(options.group)) === 0,
  );
  await rest.close();
}

async function useOrderByKey(client: LedgerClient, topic: string): Promise<void> {
  await client.admin().createTopic(topic, { queues: 1 });
  await client.producer().sendMany(['a1', 'a2', 'b1'].map((body) => ({ topic, body, orderingKey: body.charAt(0) })));
  await using consumer = client.popConsumer({ group: topic, topic, ordered: 'key', consumeFromWhere: 'first' });
  const deliveries: string[] = [];
  for (let left = 3; left > 0;) {
    const popped = await consumer.pop();
    deliveries.push(popped.map((message) => message.text()).join());
    await Promise.all(popped.map((message) => message.ack()));
    left -= popped.length;
  }
  expect(deliveries).toEqual(['a1,b1', 'a2']);
}

/** A worker serves the keys fairly, within their limit. */
async function useFairness(client: LedgerClient, topic: string): Promise<void> {
  await client.admin().createTopic(topic, { queues: 1 });
  const queue = client.jobs(topic);
  await queue.addMany(
    [...Array.from({ length: 40 }, () => 'flood'), 'a', 'b'].map((key) => ({ body: key, orderingKey: key })),
  );
  await queue.limit({ perKey: { concurrency: 2 } });
  const began: string[] = [];
  const { promise: released, resolve } = Promise.withResolvers<void>();
  const handler = async ({ message }: PoppedMessage): Promise<void> => {
    began.push(message.text());
    await released;
  };
  const worker = client.popConsumer({ group: topic, topic, handler });
  await worker.start();
  await until(
    `the quiet keys of ${topic} have begun`,
    () => began.includes('a') && began.includes('b') && began.length >= 4,
  );
  expect(began.toSorted((a, b) => a.localeCompare(b))).toEqual(['a', 'b', 'flood', 'flood']);
  resolve();
  await until(`all of ${topic} is handled`, async () => (await client.admin().lag(topic)) === 0);
  await worker.close();
}

test('replicas and clients of 0.8.0 and of this release share all features, and come to the same state', async () => {
  await using group = await UpgradeGroup.make();
  const build = unpackBuild(NINTH_RELEASE, group.dir);
  await group.start(build.program);
  await group.untilLevel(NINTH_RELEASE.level);
  await using today = new LedgerClient({ endpoints: group.endpoints, logger: false });
  await using older = new (clientOf(build))({ endpoints: group.endpoints, logger: false });

  const useAll = async (when: string): Promise<void> => {
    const uses = [useFeatures, useOrderByKey, useFairness];
    await Promise.all(
      [today, older].flatMap((client, i) => uses.map((use) => use(client, `${when}-${use.name}-${i}`))),
    );
    const { groups } = (await group.json('verify')) as { groups: { digestIndex: number | null }[] };
    expect(groups).toMatchObject([{ identical: true, digestIndex: expect.any(Number) }]);
  };

  await group.replace(3, TODAYS_PROGRAM);
  await group.lead(1);
  const flow = await keepLevel11(today);
  await useAll('older-leads');

  await group.lead(3);
  await checkLevel11(older, flow);
  await finishLevel11(older, flow);
  await useAll('today-leads');

  for (const replicaId of [1, 2]) await group.replace(replicaId, TODAYS_PROGRAM);
  await group.untilLevel(NEWEST_FEATURE_LEVEL);
  await useAll('upgraded');
});
