/** The reminders of one key and level keep the order of their sends, also if only some of them move. */
import { expect, test } from 'vitest';
import { inLab, range } from './lab.ts';

/** It has queue 0 of one, and queue 1 of two. */
const MOVING = 'a';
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
