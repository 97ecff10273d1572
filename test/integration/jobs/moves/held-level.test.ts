/** Below feature level 14, delayed messages cannot follow their keys. Only the move of a job queue takes them along. */
import { describe, expect, test } from 'vitest';
import type { Interceptor } from '../../../../src/client/admin/group-port.ts';
import { TopicAdmin } from '../../../../src/client/admin/topics/topic-admin.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { DAY_MS, GROUPS, inLab, type Lab, range } from './lab.ts';

const KEYS = range(24).map((i) => `customer-${i}`);
const REFUSAL = {
  code: 'FEATURE_LEVEL',
  message: expect.stringMatching(/keys of s have not moved.*delayed message.*`ledgermq cluster upgrade`/),
};

const atLevel13 = (run: (lab: Lab) => Promise<void>) => inLab(run, 1, { featureLevelAutoRaise: 'off' });

async function upgrade({ port }: Lab, brokerNames: readonly string[]): Promise<void> {
  for (const name of brokerNames) await port.askLeader(name, Op.featureLevelRaise, { level: 14 });
}

function remind({ app }: Lab, delayMs = DAY_MS) {
  const producer = app.producer();
  return Promise.all(KEYS.map((orderingKey) => producer.send({ topic: 's', orderingKey, body: 'x', delayMs })));
}

async function recordsOf({ topics }: Lab) {
  const { described, closed } = await topics.described([]);
  return { closed, records: described.map(({ topic, version, placement }) => ({ topic, version, placement })) };
}

type Step = (lab: Lab) => Promise<unknown>;
const streamIn =
  (brokerNames: readonly string[]): Step =>
  ({ app }) =>
    app.admin().createTopic('s', { queues: 2 }, brokerNames);

const CHANGES: Record<string, readonly [prepare: Step, change: Step]> = {
  'more queues': [streamIn(['a']), ({ topics }) => topics.update('s', { queues: 5 })],
  'a further broker group': [streamIn(['a']), ({ topics }) => topics.update('s', { queues: 2 }, ['b'])],
  'a drain': [streamIn(GROUPS), ({ topics }) => topics.drain('a')],
  'the end of a drain': [
    (lab) => streamIn(GROUPS)(lab).then(() => lab.topics.drain('a')),
    ({ topics }) => topics.open('a'),
  ],
  'the move of a spread job queue into one of its broker groups': [
    ({ create }) => create('s', ['a', 'b'], { queues: 3 }),
    ({ topics }) => topics.move('s', 'b'),
  ],
};

describe.each(Object.entries(CHANGES))('%s', (_, [prepare, change]) => {
  test('is refused before its first step while the topic has delayed messages, until all groups are upgraded', () =>
    atLevel13(async (lab) => {
      await prepare(lab);
      await remind(lab);
      const before = await recordsOf(lab);

      await expect(change(lab)).rejects.toMatchObject(REFUSAL);
      await upgrade(lab, ['b', 'c']);
      await expect(change(lab)).rejects.toMatchObject(REFUSAL);
      expect(await recordsOf(lab)).toEqual(before);

      await upgrade(lab, ['a']);
      await change(lab);
      expect(await recordsOf(lab)).not.toEqual(before);
    }));

  test('works beside cancelled messages, and the delayed ones of another topic', () =>
    atLevel13(async (lab) => {
      await prepare(lab);
      for (const { msgId } of await remind(lab)) await lab.app.admin().cancelDelayed(msgId, 's');
      await lab.queue.add('x', { delayMs: DAY_MS });
      const before = await recordsOf(lab);

      await change(lab);
      expect(await recordsOf(lab)).not.toEqual(before);
    }));
});

test('a delayed message that arrives just before the seal also stops the change', () =>
  atLevel13(async (lab) => {
    await streamIn(['a'])(lab);
    const intercept: Interceptor = async (request, send) => {
      if (request.op === Op.topicSeal) await remind(lab);
      return send(request);
    };

    await expect(new TopicAdmin(lab.port.through(intercept)).update('s', { queues: 5 })).rejects.toMatchObject(REFUSAL);
    expect(await lab.topics.describe(['s'])).toMatchObject([{ placement: [{ queues: 2 }] }]);
    await remind(lab);
  }));

test.each<[string, string, Step]>([
  ['a repeated move', 'b', ({ move }) => move('b', 's').then(() => move('b', 's'))],
  ['a drain and its end', 'a', ({ topics }) => topics.drain('a').then(() => topics.open('a'))],
])('%s takes delayed jobs to the queues of their keys', (_, home, change) =>
  atLevel13(async (lab) => {
    const queue = await lab.create('s', ['a'], { queues: 3 });
    await remind(lab, 30_000);
    await change(lab);

    const places: string[] = [];
    await queue.work(({ orderingKey, brokerName, queueId }) => {
      places.push(`${brokerName}/${queueId} ${orderingKey}`);
    });
    await queue.addMany(KEYS.map((orderingKey) => ({ body: 'x', orderingKey })));
    await lab.until(() => places.length === 2 * KEYS.length);
    expect(new Set(places).size).toBe(KEYS.length);
    expect(await lab.homes('s')).toEqual([home]);
  }),
);

test('a topic with priorities can be spread, because no key chooses its queues', () =>
  atLevel13(async ({ create, topics, homes }) => {
    const queue = await create('s', ['a'], { priorities: 3 });
    await queue.add('x', { delayMs: DAY_MS });

    await topics.update('s', {}, ['b']);
    expect(await homes('s')).toEqual(['a', 'b']);
  }));
