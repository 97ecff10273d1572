/** Counts that only rare seeds of actions.test.ts reach. */

import { expect, test } from 'vitest';
import { type LedgerClient, NonRetryableError, type ReceivedMessage } from '../../../../src/index.ts';
import { Perm } from '../../../../src/protocol/perm.ts';
import { type Cluster, simulate } from '../cluster.ts';
import { GROUP, Operator, TOPIC } from './operator.ts';
import { LATE_RETRIES } from './scene.ts';

const BETWEEN = 1_000;
const ALL_LETTERS = { state: 'deadLetter', filter: {} } as const;

async function createQueue(app: LedgerClient): Promise<void> {
  await app.admin().createTopic(TOPIC, { queues: 1 });
  await app.admin().setGroupSettings(GROUP, LATE_RETRIES);
}

/** Runs a worker until it has got so many jobs. */
async function work(cluster: Cluster, count: number, handle: (body: string) => void): Promise<void> {
  const client = cluster.client();
  let got = 0;
  const handler = (message: ReceivedMessage): void => {
    got++;
    handle(message.text());
  };
  const subscriptions = [{ topic: TOPIC }];
  await client.popConsumer({ group: GROUP, subscriptions, consumeFromWhere: 'first', handler, onError() {} }).start();
  while (got < count) await cluster.sleep(100);
  await client.close();
}

function die(): never {
  throw new NonRetryableError('No such customer');
}

function failIfBad(body: string): void {
  if (body === 'bad') throw new Error('Request failed');
}

test('a replay does not announce the dead letters whose ordering keys have moved, nor later ones with those keys', () =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const app = cluster.client();
    const producer = app.producer();
    const keys = Array.from({ length: 12 }, (_, at) => `customer-${at}`);
    const sendEach = () => Promise.all(keys.map((key) => producer.send({ topic: TOPIC, body: key, orderingKey: key })));
    await createQueue(app);
    const before = await sendEach();
    await work(cluster, keys.length, die);
    // The count reads these between the two letters of a key, and so needs a second step.
    await Promise.all(Array.from({ length: BETWEEN }, () => producer.send({ topic: TOPIC, body: 'between' })));
    await work(cluster, BETWEEN, die);

    await app.admin().updateTopic(TOPIC, { queues: 2 });
    const after = await sendEach();
    await work(cluster, keys.length, die);
    const stayed = after.filter(({ brokerName }, at) => brokerName === before[at]?.brokerName).length;
    expect(stayed).toBeGreaterThan(0);
    expect(stayed).toBeLessThan(keys.length);

    const count = 2 * stayed + BETWEEN;
    const dialog = await new Operator(cluster.options, () => {}).replay(ALL_LETTERS, null);
    expect(dialog?.count).toBe(count);
    expect(await dialog?.press()).toMatchObject({ count, isComplete: true });
  }));

test('a replay of all neither counts nor runs a dead letter whose key names a newer job', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    await createQueue(app);
    const queue = app.jobs(TOPIC, { group: GROUP });
    for (const body of ['old address', 'new address']) {
      await queue.add(body, { dedupKey: 'customer-7', dedupUntil: 'finished' });
      await work(cluster, 1, die);
      await cluster.sleep(1_000);
    }

    const operator = new Operator(cluster.options, () => {});
    const dialog = await operator.replay(ALL_LETTERS, null);
    expect(dialog?.count).toBe(1);
    expect(await dialog?.press()).toMatchObject({ count: 1, isComplete: true });
    await work(cluster, 1, () => {});
    expect(await operator.replay(ALL_LETTERS, null)).toMatchObject({ count: 0 });

    const { rows } = await operator.list(ALL_LETTERS);
    expect(await (await operator.replay(ALL_LETTERS, rows))?.press()).toMatchObject({ count: 1 });
  }));

test('a thousand refused dead letters hold back only the later letters of their keys', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    const producer = app.producer();
    const send = (body: string, orderingKey: string) => producer.send({ topic: TOPIC, body, orderingKey });
    await createQueue(app);
    await Promise.all(Array.from({ length: BETWEEN }, (_, at) => send('refused', `customer-${at}`)));
    await work(cluster, BETWEEN, die);
    await send('held back', 'customer-0');
    await send('free', 'another customer');
    await work(cluster, 2, die);

    const operator = new Operator(cluster.options, () => {});
    const dialog = await operator.replay(ALL_LETTERS, null);
    await app.admin().updateTopic(TOPIC, { perm: Perm.read });
    operator.betweenPieces = () => app.admin().updateTopic(TOPIC, { perm: Perm.read | Perm.write });
    expect(await dialog?.press()).toMatchObject({ count: 1, isComplete: false });
    const { rows } = await operator.list({ state: 'waiting', filter: {} });
    expect(rows.map(({ body }) => body)).toEqual(['free']);
  }));

test('a move past a retry skips no finished job, and repeats those after its new place', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    const producer = app.producer();
    await createQueue(app);
    for (const body of ['bad', 'good', 'good', 'good', 'bad', 'good']) await producer.send({ topic: TOPIC, body });
    await work(cluster, 6, failIfBad);
    for (const body of ['good', 'good']) await producer.send({ topic: TOPIC, body });

    const operator = new Operator(cluster.options, () => {});
    const moveTo = (offset: number) => operator.move({ to: { offset }, queue: { brokerName: 'a', queueId: 0 } });
    expect(await moveTo(7)).toMatchObject({ skips: 3, repeats: 0 });
    const dialog = await moveTo(3);
    expect(dialog).toMatchObject({ skips: 1, repeats: 2 });
    expect(await dialog?.press()).toMatchObject({ isComplete: true });
    expect(await app.admin().countJobs(GROUP, TOPIC)).toMatchObject({ waiting: 5, retrying: 0 });
  }));

test('the number of started retries is a lower bound if the first answer was lost', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    await createQueue(app);
    await app.producer().send({ topic: TOPIC, body: 'bad' });
    await work(cluster, 1, failIfBad);
    const dialog = await new Operator(cluster.options, () => {}).runRetries({ state: 'retrying', filter: {} });
    expect(dialog?.count).toBe(1);

    // The second request starts the retry at 600 ms, and its answer is under way until 800 ms.
    cluster.setRoundTrip('a', 400);
    const pressed = dialog?.press();
    await cluster.sleep(500);
    cluster.links.set('a', 'application', { cut: true });
    await cluster.sleep(200);
    cluster.kill('a');
    cluster.links.heal();
    cluster.start('a');
    expect(await pressed).toEqual({ count: 0, isComplete: true, isExact: false });
  }));
