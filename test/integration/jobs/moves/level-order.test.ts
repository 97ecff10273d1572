/** The reminders of one key and level keep the order of their sends, also if only some of them move. */
import { expect, test } from 'vitest';
import { Op } from '../../../../src/protocol/operations.ts';
import { inLab, range } from './lab.ts';

/** It has queue 0 of one, and queue 1 of two. */
const MOVING = 'a';
const STAYING = 'b';
/** 30 s. */
const delayTimeLevel = 4;

test.each([1, 3_000])(
  '%i reminders that have moved go before a later one, if all are overdue after a restart',
  (count) =>
    inLab(async ({ app, topics, kill, start, sleep, until }) => {
      await app.admin().createTopic('s', { queues: 1 }, ['a']);
      const producer = app.producer();
      const reminder = { topic: 's', orderingKey: MOVING, delayTimeLevel };
      await producer.sendMany(range(count).map(() => ({ ...reminder, body: 'earlier' })));
      await topics.update('s', { queues: 2 });
      await producer.send({ ...reminder, body: 'later' });

      kill('a');
      await sleep(60_000);
      start('a');
      await sleep(10_000);

      const ran: string[] = [];
      const consumer = app.consumer({
        group: 'g',
        topic: 's',
        ordered: true,
        consumeFromWhere: 'first',
        handler: (message) => void ran.push(message.text()),
      });
      await consumer.start();
      await until(() => ran.length > count);
      expect(ran.indexOf('later')).toBe(count);
    }, 2),
);

test.each([{ delayTimeLevel }, { delayMs: 30_000 }])(
  'a key that stays does not wait with its batch, with %j',
  (delay) =>
    inLab(async ({ create, mortal, topics, kill, start, sleep, delayed }) => {
      const queue = await create('j', ['a'], { queues: 1 });
      const ran: string[] = [];
      await queue.work((job) => void ran.push(`${job.orderingKey}${job.property('step')}`), { ordered: 'key' });
      const add = async (step: string, keys: readonly string[]): Promise<string[]> => {
        const jobs = keys.map((orderingKey) => ({ body: 'x', orderingKey, properties: { step }, ...delay }));
        return (await queue.addMany(jobs)).map(({ msgId }) => msgId);
      };
      const [stays = '', moves = '', cancelled = ''] = await add('1', [STAYING, MOVING, STAYING]);
      await add('2', [STAYING]);
      await queue.remove(cancelled);

      await expect(mortal((op) => op === Op.moveJobsOut).update('j', { queues: 2 })).rejects.toThrow();
      await sleep(60_000);
      kill('a');
      start('a');
      await sleep(60_000);
      expect([ran, await delayed()]).toEqual([
        ['b1', 'b2'],
        [1, 0, 0],
      ]);
      expect([await queue.state(stays), await queue.state(moves)]).toMatchObject([
        { state: 'finished' },
        { state: 'delayed' },
      ]);
      expect(await queue.remove(stays)).toBe(false);

      await topics.update('j', {});
      await sleep(300_000);
      expect([ran, await delayed()]).toEqual([
        ['b1', 'b2', 'a1'],
        [0, 0, 0],
      ]);
    }),
);
