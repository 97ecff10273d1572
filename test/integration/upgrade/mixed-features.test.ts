import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/settings/state/feature-level.ts';
import { LedgerClient, type PoppedMessage } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';
import {
  clientOf,
  EIGHTH_RELEASE,
  FIFTH_RELEASE,
  FIRST_RELEASE,
  FOURTH_RELEASE,
  SECOND_RELEASE,
  SEVENTH_RELEASE,
  SIXTH_RELEASE,
  THIRD_RELEASE,
  TODAYS_PROGRAM,
  unpackBuild,
} from './builds.ts';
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
  // Outcomes of one turn are sent as a list where both sides support it.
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
  // The client of the first release lacks giveBack().
  for (const one of popped.slice(1))
    await ('giveBack' in one ? one.giveBack() : (one as PoppedMessage).changeInvisibleTime(0));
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

/** Each key keeps its order, whether the leader can order by key or not. If it cannot, the consumer says so. */
async function useOrderByKey(client: LedgerClient, topic: string, isSupported: boolean): Promise<void> {
  await client.admin().createTopic(topic, { queues: 1 });
  await client.producer().sendMany(['a1', 'a2', 'b1'].map((body) => ({ topic, body, orderingKey: body.charAt(0) })));
  const errors: unknown[] = [];
  const onError = (error: unknown): void => void errors.push(error);
  await using consumer = client.popConsumer({
    group: topic,
    topic,
    ordered: 'key',
    consumeFromWhere: 'first',
    onError,
  });
  const deliveries: string[] = [];
  for (let left = 3; left > 0; ) {
    const popped = await consumer.pop();
    deliveries.push(popped.map((message) => message.text()).join());
    await Promise.all(popped.map((message) => message.ack()));
    left -= popped.length;
  }
  expect(deliveries).toEqual(isSupported ? ['a1,b1', 'a2'] : ['a1', 'a2', 'b1']);
  expect(errors).toMatchObject(isSupported ? [] : [{ code: 'FEATURE_LEVEL' }]);
}

/** A job queue works unregistered, and says once that it is. */
async function useJobQueue(endpoints: readonly string[], topic: string): Promise<void> {
  const warnings: string[] = [];
  await using client = new LedgerClient({ endpoints, logger: { warn: (text) => warnings.push(text) } });
  await client.admin().createTopic(topic, { queues: 1 });
  const queue = client.jobs(topic);
  const ran: string[] = [];
  await queue.addMany([{ body: 'a' }, { body: 'b' }]);
  await expect(queue.register()).rejects.toMatchObject({ code: 'FEATURE_LEVEL' });
  await queue.work({ batchHandler: (jobs) => void ran.push(...jobs.map((job) => job.text())) });
  await until(`the jobs of ${topic} have run`, () => ran.length === 2);
  expect(warnings).toEqual([expect.stringContaining(`job queue ${topic} is not registered: FEATURE_LEVEL`)]);
}

/**
 * An earlier client sends to a topic with priorities, changes it without removing them, and gets the highest first,
 * expired or not.
 */
async function usePriorities(client: LedgerClient, older: LedgerClient, topic: string): Promise<void> {
  await client.admin().createTopic(topic, { priorities: 3 });
  await older.admin().updateTopic(topic, { replication: 'quorum' });
  await expect(older.admin().updateTopic(topic, { queues: 4 })).rejects.toThrow(/3 priorities/);
  expect(await client.admin().topics([topic])).toMatchObject([{ version: 2, priorities: 3 }]);
  await client.producer().send({ topic, body: 'low', priority: 0 });
  await client.producer().send({ topic, body: 'high', priority: 2, ttlMs: 1 });
  const consumer = older.popConsumer({ group: topic, topic, consumeFromWhere: 'first' });
  expect((await consumer.pop(1)).map(({ message }) => message.text())).toEqual(['high']);
  await consumer.close();
  await older.producer().send({ topic, body: 'any' });
}

/** A worker of an earlier release serves the keys fairly, within their limit. */
async function useFairness(client: LedgerClient, older: LedgerClient, topic: string): Promise<void> {
  await client.admin().createTopic(topic, { queues: 1 });
  const queue = client.jobs(topic);
  await queue.addMany(
    [...Array.from({ length: 200 }, () => 'flood'), 'a', 'b'].map((key) => ({ body: key, orderingKey: key })),
  );
  await queue.limit({ perKey: { concurrency: 2 } });
  const began: string[] = [];
  const { promise: released, resolve } = Promise.withResolvers<void>();
  const handler = async ({ message }: PoppedMessage): Promise<void> => {
    began.push(message.text());
    await released;
  };
  const worker = older.popConsumer({ group: topic, topic, handler });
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

/** An earlier broker would ignore the fields that it does not know, so the client must get an error. */
async function missFairness(client: LedgerClient, topic: string): Promise<void> {
  await client.admin().createTopic(topic, { queues: 1 });
  await client.producer().send({ topic, body: 'x', orderingKey: 'k' });
  await expect(client.admin().limitGroup(topic, topic, { concurrency: 5, fair: true })).rejects.toMatchObject({
    code: 'FEATURE_LEVEL',
  });
  await using consumer = client.popConsumer({ group: topic, topic, consumeFromWhere: 'first' });
  const [job] = await consumer.pop(1);
  await expect(job?.backOff(1, { only: 'key' })).rejects.toMatchObject({ code: 'FEATURE_LEVEL' });
  await job?.ack();
}

test('replicas and clients of all earlier releases and of this one share all features, and come to the same state', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-builds-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));
  const first = unpackBuild(FIRST_RELEASE, dir);
  const second = unpackBuild(SECOND_RELEASE, dir);
  const third = unpackBuild(THIRD_RELEASE, dir);
  const fourth = unpackBuild(FOURTH_RELEASE, dir);
  const fifth = unpackBuild(FIFTH_RELEASE, dir);
  const sixth = unpackBuild(SIXTH_RELEASE, dir);
  const seventh = unpackBuild(SEVENTH_RELEASE, dir);
  const eighth = unpackBuild(EIGHTH_RELEASE, dir);
  await using group = await UpgradeGroup.make();
  await group.start(first.program);
  await using client = new LedgerClient({ endpoints: group.endpoints });
  await using firstClient = new (clientOf(first))({ endpoints: group.endpoints });
  await using secondClient = new (clientOf(second))({ endpoints: group.endpoints });
  await using thirdClient = new (clientOf(third))({ endpoints: group.endpoints });
  await using fourthClient = new (clientOf(fourth))({ endpoints: group.endpoints });
  await using fifthClient = new (clientOf(fifth))({ endpoints: group.endpoints });
  await using sixthClient = new (clientOf(sixth))({ endpoints: group.endpoints });
  await using seventhClient = new (clientOf(seventh))({ endpoints: group.endpoints });
  await using eighthClient = new (clientOf(eighth))({ endpoints: group.endpoints });
  const reaches = (level: number): Promise<void> =>
    until(`every replica is at level ${level}`, async () => (await group.levels()).every((each) => each === level));
  const useAll = async (when: string, ...older: LedgerClient[]): Promise<void> => {
    await Promise.all([client, ...older].map((each, i) => useFeatures(each, `${when}-${i}`)));
    await useOrderByKey(
      client,
      `${when}-keys`,
      (await group.levels()).some((level) => level >= THIRD_RELEASE.level),
    );
    const { groups } = (await group.json('verify')) as { groups: { digestIndex: number | null }[] };
    expect(groups).toMatchObject([{ identical: true, digestIndex: expect.any(Number) }]);
  };
  await group.replace(3, TODAYS_PROGRAM);
  await group.lead(1);
  await useAll('first-leads', firstClient);
  await useJobQueue(group.endpoints, 'jobs-first');
  await group.lead(3);
  await useAll('leads-first', firstClient);
  for (const replicaId of [1, 2]) await group.replace(replicaId, second.program);
  await reaches(SECOND_RELEASE.level);
  await group.lead(1);
  await useAll('second-leads', secondClient);
  await group.lead(3);
  await useAll('leads-second', secondClient);
  await expect(client.admin().createTopic('early', { priorities: 3 })).rejects.toMatchObject({ code: 'FEATURE_LEVEL' });
  for (const replicaId of [1, 2]) await group.replace(replicaId, third.program);
  await reaches(THIRD_RELEASE.level);
  await group.lead(1);
  await useAll('third-leads', thirdClient);
  await group.lead(3);
  await useAll('leads-third', thirdClient);
  for (const replicaId of [1, 2]) await group.replace(replicaId, fourth.program);
  await reaches(FOURTH_RELEASE.level);
  await group.lead(1);
  await useAll('fourth-leads', fourthClient);
  await useJobQueue(group.endpoints, 'jobs-fourth');
  await missFairness(client, 'unfair-fourth');
  await group.lead(3);
  await useAll('leads-fourth', fourthClient);
  await useJobQueue(group.endpoints, 'jobs-today');
  await missFairness(client, 'unfair-today');
  for (const replicaId of [1, 2]) await group.replace(replicaId, fifth.program);
  await reaches(FIFTH_RELEASE.level);
  await group.lead(1);
  await useAll('fifth-leads', fifthClient);
  await useFairness(client, client, 'fair-fifth');
  await group.lead(3);
  await useAll('leads-fifth', fifthClient);
  for (const replicaId of [1, 2]) await group.replace(replicaId, sixth.program);
  await reaches(SIXTH_RELEASE.level);
  await group.lead(1);
  const flow = await keepLevel11(client);
  await useAll('sixth-leads', sixthClient);
  await group.lead(3);
  await checkLevel11(sixthClient, flow);
  await finishLevel11(sixthClient, flow);
  await useAll('leads-sixth', sixthClient);
  for (const replicaId of [1, 2]) await group.replace(replicaId, seventh.program);
  await reaches(SEVENTH_RELEASE.level);
  await group.lead(1);
  await useAll('seventh-leads', seventhClient);
  await group.lead(3);
  await useAll('leads-seventh', seventhClient);
  for (const replicaId of [1, 2]) await group.replace(replicaId, eighth.program);
  await reaches(EIGHTH_RELEASE.level);
  await group.lead(1);
  await useAll('eighth-leads', eighthClient);
  await group.lead(3);
  await useAll('leads-eighth', eighthClient);
  for (const replicaId of [1, 2]) await group.replace(replicaId, TODAYS_PROGRAM);
  await reaches(NEWEST_FEATURE_LEVEL);
  await Promise.all([firstClient, secondClient].map((older, i) => usePriorities(client, older, `priorities-${i}`)));
  await Promise.all([secondClient, fourthClient].map((older, i) => useFairness(client, older, `fair-${i}`)));
  await useAll(
    'raised',
    firstClient,
    secondClient,
    thirdClient,
    fourthClient,
    fifthClient,
    sixthClient,
    seventhClient,
    eighthClient,
  );
}, 300_000);
