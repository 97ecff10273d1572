import { describe, expect, onTestFinished, test } from 'vitest';
import { MAX_CANCELLABLE_MESSAGES, StateLimits } from '../../../../src/broker/limits.ts';
import type { Interceptor } from '../../../../src/client/admin/group-port.ts';
import { TopicAdmin } from '../../../../src/client/admin/topics/topic-admin.ts';
import { NonRetryableError } from '../../../../src/client/attempts/non-retryable-error.ts';
import type { MessageQueue } from '../../../../src/client/messages/message-queue.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { DAY_MS, GROUPS, inLab, type Lab, range, unique } from './lab.ts';

const KEYS = range(24).map((i) => `customer-${i}`);
const placeOf = ({ brokerName, queueId }: Omit<MessageQueue, 'topic'>): string => `${brokerName}/${queueId}`;

/** The stream `s`, with an ordered consumer that writes through the guide's fencing. */
async function streamIn({ app, until, nowMs }: Lab, brokerNames: readonly string[]) {
  await app.admin().createTopic('s', { queues: 2 }, brokerNames);
  const runs: { key: string; body: string; place: string; atMs: number }[] = [];
  const refused: string[] = [];
  const tokens = new Map<string, number>();

  const consumer = app.consumer({
    group: 'g',
    topic: 's',
    ordered: true,
    consumeFromWhere: 'first',
    handler: (message, { fencingToken = 0 }) => {
      const key = message.orderingKey as string;
      runs.push({ key, body: message.text(), place: placeOf(message), atMs: nowMs() });
      if ((tokens.get(key) ?? 0) > fencingToken) refused.push(`${key} ${message.text()}`);
      else tokens.set(key, fencingToken);
    },
  });
  await consumer.start();

  const producer = app.producer();
  const runsOf = (body: string) => runs.filter((run) => run.body === body);
  return {
    runs,
    refused,
    runsOf,
    send: (body: string, more = {}) =>
      Promise.all(KEYS.map((orderingKey) => producer.send({ topic: 's', orderingKey, body, ...more }))),
    reach: (body: string) => until(() => runsOf(body).length >= KEYS.length),
    /** Sorted, and with a line for each run. */
    placesOf: (body: string) =>
      runsOf(body)
        .map(({ key, place }) => `${key} ${place}`)
        .sort((a, b) => (a < b ? -1 : 1)),
  };
}

const CHANGES: Record<string, readonly [brokerNames: string[], change: (topics: TopicAdmin) => Promise<unknown>]> = {
  'more queues in one broker group': [['a'], (topics) => topics.update('s', { queues: 5 })],
  'more queues in three': [GROUPS, (topics) => topics.update('s', { queues: 3 })],
  'a further broker group': [['a'], (topics) => topics.update('s', { queues: 2 }, ['b'])],
  'a drain': [GROUPS, (topics) => topics.drain('b')],
  'a drain and its end': [GROUPS, (topics) => topics.drain('b').then(() => topics.open('b'))],
};
const DELAY_MS = 30_000;
/** Level 4 has the same delay. */
const DELAYS = {
  delayMs: () => ({ delayMs: DELAY_MS }),
  delayLevel: () => ({ delayTimeLevel: 4 }),
  deliverAt: ({ options }: Lab) => ({ deliverAt: options.io.clock.wallMs() + DELAY_MS }),
};

describe.each(Object.entries(CHANGES))('after %s', (_, [brokerNames, change]) => {
  test('reminders run once and on time, in the queues of their keys, and fencing refuses nothing', () =>
    inLab(async (lab) => {
      const stream = await streamIn(lab, brokerNames);
      const dueMs = lab.nowMs() + DELAY_MS;
      for (const [kind, delay] of Object.entries(DELAYS)) await stream.send(kind, delay(lab));

      await change(lab.topics);
      await stream.send('before');
      for (const kind of Object.keys(DELAYS)) await stream.reach(kind);
      await stream.send('after');
      await stream.reach('after');

      for (const kind of Object.keys(DELAYS)) {
        expect(stream.placesOf(kind)).toEqual(stream.placesOf('after'));
        expect(stream.runsOf(kind).filter(({ atMs }) => atMs < dueMs - 50 || atMs > dueMs + 2_000)).toEqual([]);
      }
      expect(stream.refused).toEqual([]);
      expect(await lab.delayed()).toEqual([0, 0, 0]);
    }));

  test.each(['moveStatus', 'moveJobsOut', 'moveSettle'] as const)(
    'and a command that dies before %s, no reminder runs in a wrong queue, and a repetition frees them at once',
    (step) =>
      inLab(async (lab) => {
        const stream = await streamIn(lab, brokerNames);
        for (const [kind, delay] of Object.entries(DELAYS)) await stream.send(kind, delay(lab));

        let isSealed = false;
        const dying = lab.mortal((op, body) => {
          isSealed ||= op === Op.topicSeal && 'topic' in body && body.topic === 's';
          return isSealed && op === Op[step];
        });
        await expect(change(dying)).rejects.toThrow();
        await stream.send('meanwhile');
        await lab.sleep(DELAY_MS + 100_000);
        for (const name of GROUPS) {
          lab.kill(name);
          lab.start(name);
        }
        await lab.sleep(60_000);

        const places = stream.placesOf('meanwhile');
        expect(stream.runs.filter(({ key, place }) => !places.includes(`${key} ${place}`))).toEqual([]);

        await change(lab.topics);
        await lab.sleep(15_000);
        for (const kind of Object.keys(DELAYS)) expect(stream.runsOf(kind)).toHaveLength(KEYS.length);
        expect(stream.refused).toEqual([]);
      }),
  );
});

test('a held job is delayed, can be cancelled, and shows as stranded; jobs whose keys stay run on time', () =>
  inLab(async ({ create, mortal, topics, sleep, port, until }) => {
    const queue = await create('j', ['a'], { queues: 1 });
    const ran: string[] = [];
    await queue.work(({ msgId }) => void ran.push(msgId), { ordered: 'key' });
    const jobs = [];
    for (const orderingKey of KEYS) jobs.push(await queue.add('x', { orderingKey, delayMs: 5_000 }));

    await expect(mortal((op) => op === Op.moveJobsOut).update('j', { queues: 2 })).rejects.toThrow(
      'ledgermq topic update j',
    );
    await sleep(90_000);
    const [cancelled, ...held] = jobs.map(({ msgId }) => msgId).filter((msgId) => !ran.includes(msgId));
    expect(ran).toHaveLength(KEYS.length / 2);
    for (const msgId of held) expect(await queue.state(msgId)).toMatchObject({ state: 'delayed' });
    expect(await queue.remove(cancelled as string)).toBe(true);

    const stranded = async () => (await port.askLeader('a', Op.diagnose, {})).body.stranded;
    expect(await stranded()).toMatchObject([{ topic: 'j', isHeld: true, resume: 'ledgermq topic update j' }]);

    await topics.update('j', {});
    await until(() => ran.length === KEYS.length - 1);
    expect(ran.slice(KEYS.length / 2).sort((a, b) => (a < b ? -1 : 1))).toEqual(held.sort((a, b) => (a < b ? -1 : 1)));
    expect(await stranded()).toBeUndefined();
  }));

test('a job keeps its deduplication key when it moves within its broker group, or to another open one', () =>
  inLab(async ({ create, topics }) => {
    const queue = await create('j', ['a'], { queues: 1 });
    const addAll = () =>
      queue.addMany([
        ...KEYS.map((orderingKey) => ({ body: 'x', delayMs: DAY_MS, orderingKey, ...unique(orderingKey) })),
        ...KEYS.map((key) => ({ body: 'x', delayMs: DAY_MS, ...unique(`only-${key}`) })),
      ]);
    const ids = (await addAll()).map(({ msgId }) => msgId);

    for (const brokerNames of [undefined, ['b']]) {
      await topics.update('j', { queues: 3 }, brokerNames);
      expect((await addAll()).map(({ duplicateOf }) => duplicateOf)).toEqual(ids);
      for (const msgId of ids) expect(await queue.state(msgId)).toMatchObject({ state: 'delayed' });
    }
  }));

test.each([
  ['a custom selector', { messageQueueSelector: (queues: readonly MessageQueue[]) => queues[0] }, {}],
  ['a chosen queue', {}, { queue: { topic: 's', brokerName: 'a', queueId: 0 } }],
])('messages of %s stay in their queue', (_, options, fields) =>
  inLab(async (lab) => {
    const stream = await streamIn(lab, ['a']);
    const producer = lab.app.producer(options);
    for (const orderingKey of KEYS)
      await producer.send({ topic: 's', orderingKey, body: 'x', delayMs: DELAY_MS, ...fields });

    await lab.topics.update('s', { queues: 5 }, ['a', 'b']);
    await stream.reach('x');
    expect(new Set(stream.runs.map(({ place }) => place))).toEqual(new Set(['a/0']));
  }),
);

test('a parcel that another change overtakes follows its keys further', () =>
  inLab(async (lab) => {
    const stream = await streamIn(lab, ['a']);
    await stream.send('reminder', { delayMs: 5_000 });

    const isForB = (op: number, body: object, name: string) =>
      op === Op.moveJobsIn && name === 'b' && 'number' in body && body.number !== 0;
    await expect(lab.mortal(isForB).update('s', { queues: 2 }, ['b'])).rejects.toThrow();
    await lab.topics.update('s', { queues: 3 }, ['c']);

    await stream.reach('reminder');
    await stream.send('after');
    await stream.reach('after');
    expect(stream.placesOf('reminder')).toEqual(stream.placesOf('after'));
  }));

test('a parcel that arrives during a seal outdates all earlier walks, because the record may come before its jobs', () =>
  inLab(async (lab) => {
    const stream = await streamIn(lab, ['b']);
    await stream.send('reminder', { delayMs: 5_000 });

    const packed = Promise.withResolvers<void>();
    const sealed = Promise.withResolvers<void>();
    const stored = Promise.withResolvers<void>();
    const holds: number[] = [];
    const noteHold = async () => {
      const { body } = await lab.port.askLeader('a', Op.moveStatus, { topic: 's' });
      holds.push(body.delayed?.hold ?? 0);
    };

    const carrying: Interceptor = async (request, send) => {
      const ask = () => send(request);
      if (request.op !== Op.moveJobsIn || !('number' in request.body) || request.body.number === 0 || holds.length > 0)
        return ask();

      packed.resolve();
      await sealed.promise;
      await noteHold();
      return ask().finally(() => noteHold().then(() => stored.resolve()));
    };
    const growing: Interceptor = async (request, send) => {
      if (request.op === Op.topicPut) {
        sealed.resolve();
        await stored.promise;
      }
      return send(request);
    };
    await Promise.all([
      new TopicAdmin(lab.port.through(carrying)).update('s', { queues: 2 }, ['a']),
      packed.promise.then(() => new TopicAdmin(lab.port.through(growing)).update('s', { queues: 5 })),
    ]);
    expect(holds[1]).toBeGreaterThan(holds[0] as number);

    await stream.reach('reminder');
    await stream.send('after');
    await stream.reach('after');
    expect(stream.placesOf('reminder')).toEqual(stream.placesOf('after'));
  }));

test.each(['moveStatus', 'moveJobsOut', 'moveSettle'] as const)(
  'a change has succeeded if its topic is deleted before %s',
  (step) =>
    inLab(async (lab) => {
      const stream = await streamIn(lab, GROUPS);
      await stream.send('reminder', { delayMs: DAY_MS });

      let deleted: Promise<unknown> | undefined;
      const intercept: Interceptor = async (request, send) => {
        if (request.op === Op[step]) deleted ??= lab.topics.delete('s');
        await deleted;
        return send(request);
      };
      const { groups } = await new TopicAdmin(lab.port.through(intercept)).update('s', { queues: 3 });
      expect([deleted !== undefined, groups.map(({ error }) => error)]).toEqual([true, [null, null, null]]);
    }),
);

test('a change is refused while the transaction of a reminder is open, whose commit would come after the walk', () =>
  inLab(async (lab) => {
    const stream = await streamIn(lab, ['a']);
    const producer = lab.app.transactionProducer({ group: 'shop', checkLocalTransaction: () => 'unknown' });
    const work = () => lab.sleep(20_000).then(() => 'commit' as const);
    const sent = KEYS.map((orderingKey) =>
      producer.sendInTransaction({ topic: 's', orderingKey, body: 'reminder', delayMs: 60_000 }, work),
    );
    await lab.sleep(500);

    const first = await lab.topics.update('s', { queues: 5 }).catch((error: unknown) => error);
    await Promise.all(sent);
    await lab.topics.update('s', { queues: 5 });
    await stream.send('after');
    await Promise.all([stream.reach('after'), stream.reach('reminder')]);
    expect(stream.placesOf('reminder')).toEqual(stream.placesOf('after'));
    expect(first).toMatchObject({ code: 'IN_PROGRESS', message: expect.stringContaining('has a delay') });
  }));

test('a batch of reminders is refused if it is too large to follow its key, and the largest one follows', () =>
  inLab(async (lab) => {
    await lab.app.admin().createTopic('s', { queues: 1 }, ['a']);
    const producer = lab.app.producer();
    const send = (count: number, fields: object) =>
      producer.sendBatch(range(count).map(() => ({ topic: 's', body: 'x', delayMs: DAY_MS, ...fields })));

    const orderingKey = 'a';
    await expect(send(MAX_CANCELLABLE_MESSAGES + 1, { orderingKey })).rejects.toThrow('sendMany()');
    await send(MAX_CANCELLABLE_MESSAGES + 1, {});
    await send(MAX_CANCELLABLE_MESSAGES + 1, { orderingKey, queue: { topic: 's', brokerName: 'a', queueId: 0 } });
    await send(MAX_CANCELLABLE_MESSAGES, { orderingKey });

    await lab.topics.update('s', { queues: 1 }, ['b']);
    expect(await lab.delayed()).toEqual([2 * (MAX_CANCELLABLE_MESSAGES + 1), MAX_CANCELLABLE_MESSAGES, 0]);
  }));

test('a message that cannot leave stays held, and the command says why', () =>
  inLab(async (lab) => {
    const stream = await streamIn(lab, ['a']);
    await stream.send('reminder', { delayMs: 5_000 });

    const { maxCancelledMessagesSinceV10 } = StateLimits;
    const restore = () => void Object.assign(StateLimits, { maxCancelledMessagesSinceV10 });
    onTestFinished(restore);
    Object.assign(StateLimits, { maxCancelledMessagesSinceV10: 5 });
    await expect(lab.topics.update('s', { queues: 5 })).rejects.toThrow('share of cancelled and moved messages');
    await lab.sleep(20_000);

    restore();
    await lab.topics.update('s', { queues: 5 });
    await stream.send('after');
    await Promise.all([stream.reach('after'), stream.reach('reminder')]);
    expect(stream.placesOf('reminder')).toEqual(stream.placesOf('after'));
  }));

test('a removal takes all reminders of a stream along: with a key, without one, and of a chosen queue', () =>
  inLab(async ({ app, topics, delayed }) => {
    await app.admin().createTopic('s', { queues: 2 }, GROUPS);
    const producer = app.producer();
    const queue = { topic: 's', brokerName: 'b', queueId: 1 };
    const kinds = KEYS.flatMap((orderingKey) => [{ orderingKey }, { queue }, { orderingKey, queue }]);
    const sent = await Promise.all(
      kinds.map((kind) => producer.send({ topic: 's', body: 'x', delayMs: 365 * DAY_MS, ...kind })),
    );

    await topics.drain('b');
    expect((await delayed())[1]).toBe(2 * KEYS.length);
    await topics.remove('b', false);

    const [a = 0, b, c = 0] = await delayed();
    expect([a + c, b]).toEqual([kinds.length, 0]);
    for (const { msgId } of sent) await app.admin().cancelDelayed(msgId, 's');
    expect(await delayed()).toEqual([0, 0, 0]);
  }));

describe('a dead letter whose key has moved', () => {
  async function lettersIn({ create, until, app }: Lab) {
    const queue = await create('j', ['a'], { queues: 1 });
    const places = new Map<string, Set<string>>(KEYS.map((key) => [key, new Set()]));
    let isDown = true;
    let runs = 0;
    await queue.work(
      (job) => {
        if (isDown) throw new NonRetryableError('the bank is down');
        places.get(job.orderingKey as string)?.add(placeOf(job));
        runs++;
      },
      { ordered: 'key', onError() {} },
    );

    const addAll = () => queue.addMany(KEYS.map((orderingKey) => ({ body: 'x', orderingKey })));
    const letters = app.admin().deadLetters(queue.group);
    await addAll();
    await until(async () => (await letters.list()).letters.length === KEYS.length);
    isDown = false;

    async function expectOnePlaceForEachKey(): Promise<void> {
      await addAll();
      await until(() => runs === 2 * KEYS.length);
      expect([...places].filter(([, own]) => own.size !== 1)).toEqual([]);
    }
    return { queue, letters, expectOnePlaceForEachKey };
  }

  test('is replayed into another topic in the queue that its key has there', () =>
    inLab(async (lab) => {
      const { letters } = await lettersIn(lab);
      const stream = await streamIn(lab, ['a']);
      await stream.send('before');

      const replayAll = async (): Promise<void> => {
        for (const letter of (await letters.list()).letters) await letters.replay(letter, { topic: 's' });
      };
      await Promise.all([replayAll(), lab.topics.update('s', { queues: 3 })]);
      await stream.reach('x');
      stream.runs.length = 0;

      await lab.topics.update('s', { queues: 3 }, ['b']);
      await replayAll();
      await stream.send('after');
      await Promise.all([stream.reach('x'), stream.reach('after')]);
      expect(stream.placesOf('x')).toEqual(stream.placesOf('after'));
      expect(stream.refused).toEqual([]);
    }));

  test('is retried in its new queue of the same broker group, also during the seal', () =>
    inLab(async (lab) => {
      const { queue, expectOnePlaceForEachKey } = await lettersIn(lab);
      await lab.topics.update('j', { queues: 4 });
      let isSealed = false;
      const dying = lab.mortal((op) => {
        isSealed ||= op === Op.topicSeal;
        return isSealed && op === Op.topicPut;
      });
      await expect(dying.update('j', { queues: 7 })).rejects.toThrow();

      const retried = queue.retryAll();
      await lab.sleep(1_000);
      await lab.topics.update('j', { queues: 7 });
      expect(await retried).toEqual({ retried: KEYS.length, refused: [] });
      await expectOnePlaceForEachKey();
    }));

  test.each([
    ['a move', (topics: TopicAdmin) => topics.move('j', 'b'), KEYS.length],
    ['a further broker group', (topics: TopicAdmin) => topics.update('j', { queues: 1 }, ['b']), KEYS.length / 2],
  ])('by %s is refused with the command that replays it in its new queue', (_, change, moved) =>
    inLab(async (lab) => {
      const { queue, letters, expectOnePlaceForEachKey } = await lettersIn(lab);
      await change(lab.topics);

      const { retried, refused } = await queue.retryAll();
      expect([retried, refused.length]).toEqual([KEYS.length - moved, moved]);
      expect(refused[0]?.error.message).toMatch(/has moved to broker group b: .*`ledgermq dlq replay \S+ a:\d+`/);

      expect(await letters.replayAll({ filter: ({ replays }) => replays === 0 })).toBe(moved);
      await expectOnePlaceForEachKey();
    }),
  );
});
