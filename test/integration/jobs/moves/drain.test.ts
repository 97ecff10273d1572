import { expect, test } from 'vitest';
import { DAY_MS, inLab, unique } from './lab.ts';

test('an undo brings back the queues that the drain has moved, and no others', () =>
  inLab(async ({ queue, create, move, topics, homes, delayed }) => {
    await Promise.all([create('spread', ['a', 'b']), create('before'), create('after')]);
    await queue.limit({ concurrency: 1 });
    await queue.add('x', { delayMs: DAY_MS });
    await queue.setSchedule('daily', { everyMs: DAY_MS });
    await move('b', 'before');

    await topics.drain('a');
    expect((await delayed())[0]).toBe(0);
    const [drainedTo = ''] = await homes();
    const chosen = (await homes('after')).includes('b') ? 'c' : 'b';
    await move(chosen, 'after');
    await topics.open('a');
    await topics.open(drainedTo);

    expect(await Promise.all(['q', 'spread', 'before', 'after'].map(homes))).toEqual([
      ['a'],
      ['a', 'b'],
      ['b'],
      [chosen],
    ]);
    expect(await delayed()).toEqual([1, 0, 0]);
    expect(await queue.schedules()).toMatchObject([{ brokerName: 'a' }]);
  }));

test('a drain takes the delayed jobs of a job queue along, and a removal also those of a spread one that have no key', () =>
  inLab(async ({ queue, create, topics, delayed }) => {
    const spread = await create('spread');
    const staying = await spread.add('x', { delayMs: DAY_MS });
    await topics.update('spread', { queues: 8 }, ['b']);
    const job = await queue.add('x', { delayMs: DAY_MS, keepResult: true });

    await topics.drain('a');
    expect((await delayed())[0]).toBe(1);
    await topics.remove('a', false);
    expect(await queue.state(job)).toMatchObject({ state: 'delayed' });
    expect(await spread.state(staying)).toMatchObject({ state: 'delayed' });
  }));

test('a job queue has moved completely if the drain is then refused for another topic', () =>
  inLab(async ({ app, queue, topics, delayed }) => {
    await queue.add('x', { delayMs: DAY_MS });
    await app.admin().createTopic('orders', { queues: 1 }, ['a', 'b']);
    const producer = app.transactionProducer({ group: 'shop', checkLocalTransaction: () => 'unknown' });
    await producer.sendInTransaction({ topic: 'orders', orderingKey: 'k', body: '' }, () => 'unknown');

    await expect(topics.drain('a')).rejects.toMatchObject({ code: 'IN_PROGRESS' });
    const [left, ...others] = await delayed();
    expect([left, new Set(others)]).toEqual([0, new Set([0, 1])]);
  }));

test('a forced removal saves the delayed jobs of a job queue', () =>
  inLab(async ({ queue, topics }) => {
    const job = await queue.add('x', { delayMs: DAY_MS });
    await topics.remove('a', true);
    expect(await queue.state(job)).toMatchObject({ state: 'delayed' });
  }));

test('a drained job with a result keeps its key', () =>
  inLab(async ({ queue, topics }) => {
    const add = () => queue.add('x', { keepResult: true, ...unique('k') });
    const job = await add();
    await topics.drain('a');
    expect(await add()).toMatchObject({ duplicateOf: job.msgId });
  }));

test('a spread queue moves into one of its groups, and a delayed job joins the later ones of its key', () =>
  inLab(async ({ create, move, homes, topics, delayed }) => {
    const queue = await create('spread', ['a', 'b'], { queues: 2 });
    await topics.update('spread', { queues: 5 }, ['b']);
    const add = () => queue.addMany([...'abcdefg'].map((orderingKey) => ({ body: 'x', orderingKey, delayMs: DAY_MS })));
    const earlier = await add();
    await move('b', 'spread');
    const later = await add();

    expect([await homes('spread'), await delayed()]).toEqual([['b'], [0, 14, 0]]);
    for (const [i, job] of earlier.entries())
      if (job.brokerName === 'a') expect((await queue.get(job))?.message.queueId).toBe(later[i]?.queueId);
  }));

test('a removal names the consumer group and the topic whose retries wait', () =>
  inLab(async ({ app, topics, delayed, until }) => {
    await app.admin().createTopic('orders', { queues: 1 }, ['a', 'b']);
    await app.producer().send({ topic: 'orders', body: 'x', queue: { topic: 'orders', brokerName: 'b', queueId: 0 } });
    const handler = () => Promise.reject(new Error('later'));
    await app.consumer({ group: 'billing', topic: 'orders', consumeFromWhere: 'first', handler }).start();
    await topics.drain('b');
    await until(async () => (await delayed())[1] === 1);

    await expect(topics.remove('b', false)).rejects.toThrow('1 message for later (retries of group billing in orders)');
  }));

test.each(['a forced removal', 'a drain'])(
  'after %s, adds with a key do not wait for a vacated group that is down',
  (how) =>
    inLab(async ({ create, topics, sleep, kill, homes }) => {
      const queue = await create('m', ['c']);
      await topics.drain('b');
      await topics.drain('c');
      await topics.open('b');
      await topics.drain('a');
      await sleep(20_000);
      expect(await homes('m')).toEqual(['b']);
      kill('c');
      await sleep(5_000);

      await (how === 'a forced removal' ? topics.remove('a', true) : topics.drain('a'));
      expect(await queue.add('new', unique('new'))).toMatchObject({ brokerName: 'b' });
    }),
);
