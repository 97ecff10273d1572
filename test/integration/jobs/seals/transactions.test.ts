import { DatabaseSync } from 'node:sqlite';
import { expect, test } from 'vitest';
import { SqliteOutcomes } from '../../../../src/index.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { inLab, type Lab, range } from './lab.ts';

const topic = 'orders';

/** @returns a function that sends two messages in one transaction, or one if there is no step between them */
async function shop(lab: Lab) {
  await lab.app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
  const database = new DatabaseSync(':memory:');
  const store = new SqliteOutcomes(database, { clock: lab.options.io.clock });
  const producer = lab.app.databaseProducer({ group: 'shop', store });

  return (orderingKey: string, between?: () => Promise<unknown>) =>
    producer.sendInOwnTransaction(async (prepare) => {
      const message = { topic, orderingKey, body: '' };
      const statements = [await prepare(message, { checkImmunityTimeInSeconds: 600 })];
      if (between !== undefined) statements.push(await between().then(() => prepare(message)));
      database.exec(statements.join(';'));
    });
}

test('a topic grows although some transaction is always open', () =>
  inLab(1, async (lab) => {
    const send = await shop(lab);
    let isOver = false;
    const senders = range(8).map(async (customer) => {
      while (!isOver) await send(`${customer}`);
    });
    await lab.sleep(20);

    const { record } = await lab.topics.update(topic, { queues: 3 });
    isOver = true;
    await Promise.all(senders);
    expect(record.version).toBe(2);
  }));

test.each(['ann', 'bob', 'eve'])('a topic grows although its seal has stopped the second message of %s', (key) =>
  inLab(2, async (lab) => {
    const send = await shop(lab);
    const sent = send(key, () => lab.sleep(800));
    await lab.sleep(300);

    await lab.topics.update(topic, { queues: 3 });
    expect((await sent).messages).toHaveLength(2);
    const grown = { queues: { length: 3 } };
    expect(await lab.topics.describe([topic])).toMatchObject([grown, grown]);
  }),
);

test('a change gives up when one transaction has outlasted two seals', () =>
  inLab(3, async (lab) => {
    const send = await shop(lab);
    const sent = send('ann', () => lab.sleep(30_000));
    await lab.sleep(300);

    const versions = new Set<unknown>();
    const topics = lab.rewriting((op, body) => {
      if (op === Op.topicSeal && 'version' in body) versions.add(body.version);
      return body;
    });
    await expect(topics.update(topic, { queues: 3 })).rejects.toMatchObject({ code: 'IN_PROGRESS' });
    expect([versions.size, (await sent).messages.length]).toEqual([2, 2]);
  }));
