import { describe, expect, test } from 'vitest';
import { SEAL_MS } from '../../../../src/protocol/operations/seals.ts';
import { GROUPS, type Handle, inLab, type Lab, range } from './lab.ts';

const topic = 'orders';
const group = 'billing';
const KEYS = range(12).map((i) => `o-${i}`);

const grow = ({ topics }: Lab) => topics.update(topic, { queues: 5 });
const send = ({ app }: Lab, body: string, fields: object = {}) => {
  const producer = app.producer();
  return Promise.all(KEYS.map((orderingKey) => producer.send({ topic, orderingKey, body, tag: 'wanted', ...fields })));
};

const READERS = {
  'an ordered stream': ({ app }: Lab, handler: Handle) =>
    app.consumer({ group, topic, filter: 'wanted', ordered: true, handler }),
  'pops by key': ({ app }: Lab, handler: Handle) =>
    app.popConsumer({ group, topic, filter: 'wanted', ordered: 'key', handler }),
  'pops by queue': ({ app }: Lab, handler: Handle) =>
    app.popConsumer({ group, topic, filter: 'wanted', ordered: true, handler }),
};

describe.each(Object.entries(READERS))('%s', (name, read) => {
  const removeAll = ({ app }: Lab) => app.jobs(topic, { group }).removeAll({ state: 'waiting' });
  test.each<[string, object, (lab: Lab) => unknown]>([
    ['filtered out', { tag: 'other' }, () => {}],
    ['expired', { ttlMs: 1_000 }, (lab) => lab.sleep(2_000)],
    ['skipped', {}, name.startsWith('pops') ? removeAll : ({ app }) => app.admin().resetOffsets(group, topic, 'last')],
  ])('a paused group passes a seal whose older messages are %s', (_, fields, end) =>
    inLab(1, async (lab) => {
      const admin = lab.app.admin();
      await admin.createTopic(topic, { queues: 2 }, ['a', 'b']);
      const handled: string[] = [];
      await read(lab, async (message) => void handled.push(message.text())).start();
      await lab.sleep(1_000);
      await admin.pauseGroup(group);
      await send(lab, 'old', fields);
      await grow(lab);
      await end(lab);
      await send(lab, 'new');

      await admin.resumeGroup(group);
      await lab.until(() => handled.length >= KEYS.length, 15_000);
      expect([handled, lab.warnings.filter((text) => !/paused|expired/.test(text))]).toEqual([
        KEYS.map(() => 'new'),
        [],
      ]);
    }),
  );
});

test('a stream without order handles nothing twice when it passes a seal during the rebalance', () =>
  inLab(2, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a']);
    const begun: string[] = [];
    const handler: Handle = async ({ msgId }) => {
      begun.push(msgId);
      await lab.sleep(4_500);
    };
    const join = () =>
      lab
        .client()
        .consumer({ group, topic, concurrency: 100, allocateMessageQueueStrategy: 'averagely', handler })
        .start();
    await Promise.all([join(), join()]);
    await lab.sleep(2_000);
    await send(lab, 'old');
    await grow(lab);
    await lab.sleep(30_000);
    expect([begun.length, lab.warnings]).toEqual([KEYS.length, []]);
  }));

describe('a transaction that is open at the change', () => {
  async function begin(lab: Lab, openMs: number) {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
    const handled: string[] = [];
    await READERS['an ordered stream'](lab, async (message) => {
      if (message.text() === 'old') await lab.sleep(2_000);
      handled.push(message.text());
    }).start();
    const producer = lab.app.transactionProducer({ group: 'shop', checkLocalTransaction: () => 'unknown' });
    const commit = () => lab.sleep(openMs).then(() => 'commit' as const);
    const ended = KEYS.map((orderingKey) =>
      producer.sendInTransaction({ topic, orderingKey, tag: 'wanted', body: 'old' }, commit),
    );
    await lab.sleep(300);
    return { handled, ended };
  }

  test('commits before the seal', () =>
    inLab(3, async (lab) => {
      const { handled, ended } = await begin(lab, 1_000);
      expect(await grow(lab)).toMatchObject({ unversioned: [] });
      await Promise.all(ended);
      await send(lab, 'new');
      await lab.until(() => handled.length === 2 * KEYS.length);
      expect(handled.indexOf('new')).toBe(KEYS.length);
    }));

  test('stops the change if it takes too long', () =>
    inLab(4, async (lab) => {
      await begin(lab, 60_000);
      await expect(grow(lab)).rejects.toThrow(/IN_PROGRESS.*producer group shop has an ordering key/);
    }));

  test('does not stop the sends while a script repeats the change', () =>
    inLab(4, async (lab) => {
      await lab.app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
      const producer = lab.app.transactionProducer({ group: 'shop', checkLocalTransaction: () => 'unknown' });
      const queue = { topic, brokerName: 'b', queueId: 0 };
      await producer.sendInTransaction({ topic, queue, orderingKey: 'open', body: '' }, () => 'unknown');

      for (const _ of range(3)) await expect(grow(lab)).rejects.toMatchObject({ code: 'IN_PROGRESS' });
      const refusedMs = lab.nowMs();
      await send(lab, 'x');
      expect(lab.nowMs() - refusedMs).toBeLessThan(SEAL_MS / 2);
    }));
});

test('a decider that returns adopts the change that was made without it', () =>
  inLab(3, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
    void grow({ ...lab, topics: lab.interrupted((at) => at === 2 && new Promise(() => lab.kill('a'))) });
    await lab.sleep(10_000);
    await lab.topics.update(topic, { messageType: 'fifo' });
    lab.start('a');
    await lab.sleep(20_000);
    const expected = { messageType: 'fifo', queues: { length: 2 } };
    expect(await lab.topics.describe([topic])).toMatchObject([expected, expected]);
  }));

test('sends that are held for a batch in doubt at a dead broker group go on when that one expires', () =>
  inLab(5, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
    const producer = lab.app.producer({ deliveryTimeoutMs: 90_000 });
    const sendAll = () =>
      Promise.allSettled(KEYS.map((orderingKey) => producer.send({ topic, orderingKey, body: '' })));
    await sendAll();
    const dieAfterSeals = (at: number) => {
      if (at !== 2) return;
      lab.kill('b', 'power');
      void sendAll();
    };
    await lab.interrupted(dieAfterSeals).update(topic, { queues: 5 }, ['a']);
    await lab.sleep(2_000);
    expect((await sendAll()).map(({ status }) => status)).toContain('fulfilled');
  }));

const CHANGES: Record<string, (lab: Lab) => Promise<unknown>> = {
  'more queues': grow,
  'a further broker group': ({ topics }) => topics.update(topic, { queues: 2 }, ['b']),
  'a move': ({ topics }) => topics.move(topic, 'b'),
  'a drain and new leaders': async (lab) => {
    await lab.topics.drain('a');
    await lab.sleep(6_000);
    await Promise.all(GROUPS.map((brokerName) => lab.restart(brokerName)));
  },
};

describe.each(['key', true] as const)(
  'with `ordered: %s`, an older job gets its delayed part from behind the seal',
  (ordered) => {
    test.each(Object.entries(CHANGES))('of %s', (_, change) =>
      inLab(6, async (lab) => {
        await lab.app.admin().createTopic(topic, { queues: 2 }, ['a']);
        const jobs = lab.app.jobs(topic);
        const handled: string[] = [];
        await jobs.work((job) => void handled.push(job.text()), { ordered });
        const part = await jobs.add('part', { orderingKey: 'o-1', delayMs: 20_000, keepResult: 'state' });
        await jobs.add('whole', { orderingKey: 'o-2', after: [part] });

        await change(lab);
        await jobs.add('newer', { orderingKey: 'o-2' });
        await lab.until(() => handled.length === 3);
        expect(handled).toEqual(['part', 'whole', 'newer']);
      }),
    );
  },
);

test("with a limit for keys, two older jobs get delayed parts that have each other's key", () =>
  inLab(6, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a']);
    const jobs = lab.app.jobs(topic);
    const handled: string[] = [];
    await jobs.limit({ perKey: { concurrency: 1 } });
    await jobs.work((job) => void handled.push(job.text()));
    for (const at of range(2)) {
      const part = await jobs.add('part', { orderingKey: `o-${at}`, delayMs: 5_000, keepResult: 'state' });
      await jobs.add('whole', { orderingKey: `o-${1 - at}`, after: [part] });
    }

    await grow(lab);
    await lab.until(() => handled.length === 4, 15_000);
    expect(handled.filter((text) => text === 'whole')).toHaveLength(2);
  }));

test('order by queue applies again once such a job has ended', () =>
  inLab(6, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a']);
    const jobs = lab.app.jobs(topic);
    const seen = { running: 0, most: 0, ended: 0 };
    const handler = async () => {
      seen.most = Math.max(seen.most, ++seen.running);
      await lab.sleep(50);
      seen.running--;
      seen.ended++;
    };
    await jobs.work(handler, { ordered: true });
    const part = await jobs.add('part', { orderingKey: 'o-1', delayMs: 5_000, keepResult: 'state' });
    await jobs.add('whole', { orderingKey: 'o-2', after: [part] });
    await grow(lab);
    await lab.until(() => seen.ended === 2);
    await lab.sleep(1_000);

    const queue = { topic, brokerName: 'a', queueId: 0 };
    await lab.app.producer().sendBatch(range(10).map(() => ({ topic, queue, body: 'x' })));
    await lab.until(() => seen.ended === 12);
    expect(seen.most).toBe(1);
  }));
