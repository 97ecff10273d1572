import { afterEach, describe, expect, test, vi } from 'vitest';
import { StateLimits } from '../../../../src/broker/limits.ts';
import { Router } from '../../../../src/client/connections/router.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { LeaderNotes } from '../../../../src/routing/leader-notes.ts';
import { seedsOr } from '../../../tools/seeds/chosen.ts';
import { GROUPS, type Handle, inLab, type Lab, range } from './lab.ts';

const topic = 'orders';
const KEYS = range(24).map((i) => `o-${i}`);
const NEVER = new Promise(() => {});
const QUIET = { onError: () => {} };

afterEach(() => void vi.restoreAllMocks());

type Reader = (lab: Lab, handler: Handle) => Promise<unknown>;

const READERS = {
  'ordered stream': ({ app }: Lab, handler: Handle) =>
    app.consumer({ group: topic, topic, ordered: true, handler, ...QUIET }).start(),
  'workers in order by key': ({ app }: Lab, handler: Handle) =>
    app.jobs(topic).work(handler, { ordered: 'key', concurrency: 100, ...QUIET }),
  'workers in order by queue': ({ app }: Lab, handler: Handle) =>
    app.jobs(topic).work(handler, { ordered: true, ...QUIET }),
};
const CHANGES = {
  'more queues': (topics: Lab['topics']) => topics.update(topic, { queues: 5 }),
  'a further broker group': (topics: Lab['topics']) => topics.update(topic, { queues: 3 }, ['a', 'c']),
  'a drain': (topics: Lab['topics']) => topics.drain('b'),
};

/**
 * The topic is in a and b. Its reader is slow in b, whose tokens are far ahead. A repeated delivery is not recorded.
 */
async function open(lab: Lab, read: Reader = READERS['ordered stream']) {
  const { app, sleep } = lab;
  await app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
  await app.admin().createTopic('other', { queues: 1 }, ['b']);
  const producer = app.producer();
  await Promise.all(range(2_000).map(() => producer.sendBatch([{ topic: 'other', body: '' }])));

  await app.admin().deleteTopic('other');

  const steps = new Map(KEYS.map((key) => [key, [] as number[]]));
  const [tokens, fenced, places] = [new Map<string, number>(), [] as string[], new Set<string>()];
  const hold = { inB: Promise.resolve() as Promise<unknown> };
  await read(lab, async (message, { fencingToken }) => {
    const { orderingKey: key = '', brokerName, queueId, offset } = message;
    await (brokerName === 'b' ? Promise.all([hold.inB, sleep(60)]) : sleep(10));
    if (places.size === places.add(`${brokerName} ${queueId} ${offset}`).size) return;
    steps.get(key)?.push(Number(message.text()));
    if (fencingToken < (tokens.get(key) ?? 0)) fenced.push(key);
    tokens.set(key, fencingToken);
  });
  await sleep(1_000);

  const send = (step: number, by = producer) =>
    Promise.all(KEYS.map((orderingKey) => by.send({ topic, orderingKey, body: String(step) })));
  const expectInOrder = async (count: number) => {
    await lab.until(() => places.size >= count * KEYS.length);
    expect([...steps.values()]).toEqual(KEYS.map(() => range(count)));
    expect(fenced).toEqual([]);
  };
  return {
    send,
    hold,
    expectInOrder,
    countOf: (step: number) => [...steps.values()].filter((each) => each.includes(step)).length,
  };
}

describe.each(Object.entries(READERS))('%s', (_, read) => {
  test.each(Object.entries(CHANGES))('each key keeps its order, and its fencing tokens rise, across %s', (_, change) =>
    inLab(1, async (lab) => {
      const { send, expectInOrder } = await open(lab, read);
      const [before] = await Promise.all(range(6).map((step) => send(step)));
      await change(lab.topics);
      const after = await send(6);
      expect(after.some(({ brokerName }, at) => before?.[at]?.brokerName === 'b' && brokerName !== 'b')).toBe(true);
      await expectInOrder(7);
    }),
  );

  test('the wait is explained, and an operator can end it', () =>
    inLab(2, async (lab) => {
      const { send, hold, countOf } = await open(lab, read);
      hold.inB = NEVER;
      const queue = { topic, brokerName: 'b', queueId: 0 };
      await lab.app.producer().sendBatch(KEYS.map((orderingKey) => ({ topic, orderingKey, body: '0', queue })));
      await lab.topics.drain('b');
      await send(1);
      await lab.sleep(10_000);
      expect(countOf(1)).toBe(0);
      expect(await lab.explain(topic, ['a', 'b'])).toMatch(
        /older ones in broker group b are finished.*group end-wait orders/,
      );

      expect(await lab.ask('a', Op.groupEndWait, { group: topic })).toEqual({ topics: [topic] });
      await lab.until(() => countOf(1) === KEYS.length, 3_000);
      expect(await lab.explain(topic, ['a', 'b'])).toBeUndefined();
    }));
});

test.each([
  [
    'a stream',
    ({ app }: Lab, handler: Handle) => app.consumer({ group: topic, topic, concurrency: 100, handler }).start(),
  ],
  ['workers', ({ app }: Lab, handler: Handle) => app.jobs(topic).work(handler, { concurrency: 100 })],
])('%s without order: no wait at a seal', (_, read) =>
  inLab(3, async (lab) => {
    const { send, hold, countOf } = await open(lab, read);
    hold.inB = NEVER;
    await send(0);
    await lab.topics.drain('b');
    await send(1);
    await lab.until(() => countOf(1) === KEYS.length, 10_000);
    expect(await lab.explain(topic, ['a', 'b'])).toBeUndefined();
  }),
);

test('a job that waits for its retry holds back only its own key, through two changes and restarts', () =>
  inLab(10, async (lab) => {
    const failing = new Set(KEYS.slice(0, 6));
    const { send, countOf, expectInOrder } = await open(lab, ({ app }, handler) =>
      app.jobs(topic).work(
        (job, context) => {
          context.retryDelayMs = 3_600_000;
          if (job.text() === '0' && failing.has(job.orderingKey as string)) throw new Error('the carrier is down');
          return handler(job, context);
        },
        { ordered: 'key', ...QUIET },
      ),
    );
    const changes = [CHANGES['more queues'], CHANGES['a drain'], () => lab.restart('a'), () => lab.restart('b')];
    await send(0);
    for (const [at, change] of changes.entries()) {
      await change(lab.topics);
      await send(at + 1);
      await lab.sleep(10_000);
      expect([countOf(1), countOf(at + 1)]).toEqual([18, 18]);
    }

    failing.clear();
    await lab.app.jobs(topic).runRetries();
    await expectInOrder(changes.length + 1);
  }));

test('a consumer group passes several seals in turn, and the refusal beyond their limit names it', () =>
  inLab(4, async (lab) => {
    const { send, hold, expectInOrder } = await open(lab);
    const { promise, resolve } = Promise.withResolvers<void>();
    hold.inB = promise;
    for (const step of range(StateLimits.maxSealsPerTopic)) {
      await send(step);
      await lab.topics.update(topic, { queues: 3 + step });
    }
    await expect(lab.topics.update(topic, { queues: 30 })).rejects.toThrow('group end-wait orders');
    resolve();
    await expectInOrder(StateLimits.maxSealsPerTopic);
  }));

test('the removal of a broker group ends the wait for it', () =>
  inLab(5, async (lab) => {
    const { send, hold, countOf } = await open(lab);
    hold.inB = NEVER;
    await send(0);
    await lab.topics.drain('b');
    await send(1);
    await lab.topics.remove('b', true);
    await lab.until(() => countOf(1) === KEYS.length);
  }));

test('while a broker group is down, the change is refused and nothing is sealed', () =>
  inLab(6, async (lab) => {
    await open(lab);
    lab.kill('b');
    const sealed = vi.fn();
    await expect(CHANGES['more queues'](lab.interrupted(sealed))).rejects.toThrow('the keys of orders have not moved');
    expect(sealed).not.toHaveBeenCalled();
  }));

test('a producer that has missed the change places its messages again', () =>
  inLab(8, async (lab) => {
    const { send } = await open(lab);
    const queuesOf = async (sent: ReturnType<typeof send>) =>
      (await sent).map(({ brokerName, queueId }) => brokerName + queueId);
    await send(0);
    vi.spyOn(Router.prototype, 'pushed').mockReturnValue();
    await CHANGES['more queues'](lab.topics);
    await lab.sleep(2_000);
    expect(await queuesOf(send(1))).toEqual(await queuesOf(send(2, lab.client().producer())));
  }));

test('while a topic is sealed, only messages with a key wait', () =>
  inLab(9, async (lab) => {
    await open(lab);
    const stored: string[] = [];
    const sendBoth = () => {
      for (const message of [{ body: 'keyed', orderingKey: 'o-1' }, { body: 'plain' }])
        lab
          .client()
          .producer()
          .send({ topic, ...message }, () => stored.push(message.body));
      return lab.sleep(2_000).then(() => stored.push('changed'));
    };
    await CHANGES['more queues'](lab.interrupted((at) => at === 2 && sendBoth()));
    await lab.until(() => stored.length === 3, 1_000);
    expect(stored).toEqual(['plain', 'changed', 'keyed']);
  }));

/** Two applications send in turn, each when the other's sends are acknowledged. */
async function underLoad(lab: Lab, read: Reader | undefined, operate: () => Promise<unknown>) {
  const { send, expectInOrder } = await open(lab, read);
  const producers = [lab.client().producer(), lab.client().producer()];
  let [count, isOver] = [0, false];
  const load = async () => {
    for (; !isOver; await lab.sleep(count < 10 ? 0 : 300)) await send(count, producers[count++ % 2]);
    await send(count++);
  };
  await Promise.all([load(), operate().then(() => (isOver = true))]);
  await expectInOrder(count);
}

test.each([
  [1, 'the decider has sealed', 2],
  [2, 'all have sealed', 2],
  [3, 'the decider has the record', 5],
])('the command dies at step %i, when %s: sends go on in order', (step, _, queues) =>
  inLab(step, (lab) =>
    underLoad(lab, undefined, async () => {
      void CHANGES['more queues'](lab.interrupted((at) => at >= step && NEVER));
      await lab.sleep(10_000);
      expect((await lab.topics.describe([topic])).map((each) => each.queues.length)).toEqual([queues, queues]);
    }),
  ),
);

test('a command that wakes up after the reopening seals again', () =>
  inLab(7, (lab) =>
    underLoad(lab, undefined, async () => {
      await CHANGES['more queues'](lab.interrupted((at) => at === 2 && lab.sleep(7_000)));
      expect((await lab.topics.describe([topic])).map((each) => each.queues.length)).toEqual([5, 5]);
    }),
  ));

test.each(seedsOr([1, 2, 3, 4, 5]))('order holds with restarts at any step and lost notes, seed %i', (seed) =>
  inLab(seed, (lab) => {
    const { random } = lab.options.io;
    const { any } = lab;
    const { send } = LeaderNotes.prototype;
    vi.spyOn(LeaderNotes.prototype, 'send').mockImplementation(function (this: LeaderNotes, ...note) {
      if (random.unit() < 0.7) send.apply(this, note);
    });
    return underLoad(lab, any(Object.values(READERS)), async () => {
      const [change, step] = [any(Object.values(CHANGES)), seed % 5];
      const restarted: unknown[] = [];
      const restart = () => restarted.push(lab.restart(any(GROUPS), any([100, 2_000, 7_000])));
      await change(lab.interrupted((at) => at === step && restart())).catch(() => {});
      await Promise.all([...restarted, lab.sleep(8_000)]);
      await change(lab.topics);
      await lab.restart(any(GROUPS));
    });
  }),
);
