import { expect, test } from 'vitest';
import { NonRetryableError } from '../../../../src/index.ts';
import { simulate } from '../cluster.ts';
import { GROUP, Operator, TOPIC } from './operator.ts';

const KEYS = Array.from({ length: 12 }, (_, at) => `customer-${at}`);

test('a replay does not announce the dead letters whose ordering keys have moved to another broker group', () =>
  simulate(1, ['a', 'b'], async ({ client, options, sleep }) => {
    const app = client();
    const producer = app.producer();
    const sendEach = () => Promise.all(KEYS.map((key) => producer.send({ topic: TOPIC, body: key, orderingKey: key })));
    const handler = (): void => {
      throw new NonRetryableError('no such customer');
    };
    const subscriptions = [{ topic: TOPIC }];
    const worker = app.popConsumer({ group: GROUP, subscriptions, consumeFromWhere: 'first', handler, onError() {} });

    await app.admin().createTopic(TOPIC, { queues: 1 });
    const before = await sendEach();
    await worker.start();
    while ((await app.admin().countJobs(GROUP, TOPIC)).deadLetter < KEYS.length) await sleep(100);
    await worker.close();
    await app.admin().updateTopic(TOPIC, { queues: 2 });
    const after = await sendEach();
    const count = after.filter(({ brokerName }, at) => brokerName === before[at]?.brokerName).length;
    expect(count).toBeGreaterThan(0);
    expect(count).toBeLessThan(KEYS.length);

    const dialog = await new Operator(options, () => {}).replay({ state: 'deadLetter', filter: {} }, null);
    expect(dialog?.count).toBe(count);
    expect(await dialog?.press()).toMatchObject({ count, isComplete: true });
  }));
