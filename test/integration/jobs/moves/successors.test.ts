/** A reminder that is sent after a change does not overtake those of its key and level that are still on their way. */
import { describe, expect, test } from 'vitest';
import type { Interceptor } from '../../../../src/client/admin/group-port.ts';
import type { Carried } from '../../../../src/client/admin/topics/parcel-carrier.ts';
import { TopicAdmin } from '../../../../src/client/admin/topics/topic-admin.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { GROUPS, inLab, type Lab, range } from './lab.ts';

/** It has queue 0 of one, and queue 1 of two. */
const MOVING = 'a';
const STAYING = 'b';
const KEYS = range(12).map((i) => `customer-${i}`);
/** 30 s. */
const BY_LEVEL = { delayTimeLevel: 4 };

async function remindersIn({ create, until }: Lab, brokerNames = ['a'], topic = 'j') {
  const queue = await create(topic, brokerNames, { queues: 1 });
  const ran: (readonly [key: string, step: number])[] = [];
  await queue.work((job) => void ran.push([`${job.orderingKey}`, Number(job.property('step'))]), { ordered: 'key' });

  const stepsOf = (key: string): number[] => ran.filter(([each]) => each === key).map(([, step]) => step);
  return {
    stepsOf,
    send: (step: number, keys: readonly string[] = KEYS, delay: object = BY_LEVEL) =>
      queue.addMany(keys.map((orderingKey) => ({ body: 'x', orderingKey, properties: { step: `${step}` }, ...delay }))),
    async expectInOrder(steps: number, keys: readonly string[] = KEYS): Promise<void> {
      await until(() => ran.length >= steps * keys.length);
      expect(keys.map(stepsOf)).toEqual(keys.map(() => range(steps)));
    },
  };
}

type Change = (topics: TopicAdmin) => Promise<unknown>;
const grow: Change = (topics) => topics.update('j', { queues: 2 });
const CHANGES: Record<string, readonly [brokerNames: string[], change: Change]> = {
  'more queues': [['a'], grow],
  'more queues in three broker groups': [GROUPS, (topics) => topics.update('j', { queues: 3 })],
  'a further broker group': [['a'], (topics) => topics.update('j', { queues: 2 }, ['b'])],
  'a move': [['a'], (topics) => topics.move('j', 'b')],
  'a drain': [GROUPS, (topics) => topics.drain('b')],
};

const packs = (op: number, request: object): boolean => op === Op.moveJobsOut && 'pack' in request;
const releases = (_: number, request: object): boolean => JSON.stringify(request).includes('"releases"');
const DEATHS: Record<string, (op: number, request: object) => boolean> = {
  'its first walk': packs,
  'it stores a parcel': (op, request) => op === Op.moveJobsIn && 'number' in request && request.number !== 0,
  'its release': releases,
};

const expectNoHold = async ({ topics }: Lab): Promise<void> =>
  expect((await topics.describe(['j'])).filter(({ isUnsettled }) => isUnsettled)).toEqual([]);

describe.each(Object.entries(CHANGES))('in %s', (_, [brokerNames, change]) => {
  test.each(Object.entries(DEATHS))('reminders keep their order if the command dies before %s', (_, dies) =>
    inLab(async (lab) => {
      const { send, expectInOrder } = await remindersIn(lab, brokerNames);
      await send(0);
      await expect(change(lab.mortal(dies))).rejects.toThrow();
      for (const step of [1, 2, 3]) {
        await send(step);
        await lab.sleep(17_000);
      }

      await change(lab.topics);
      await send(4);
      await expectInOrder(5);
      await expectNoHold(lab);
    }),
  );
});

test('a new home that has nothing to move holds its reminders while the old one meets an obstacle', () =>
  inLab(async (lab) => {
    const { send, expectInOrder } = await remindersIn(lab);
    await send(0);
    const intercept: Interceptor = (request, send) =>
      request.brokerName === 'a' && packs(request.op, request.body)
        ? Promise.reject(new LedgerError('DISK_FULL'))
        : send(request);
    await expect(new TopicAdmin(lab.port.through(intercept)).update('j', { queues: 2 }, ['b'])).rejects.toThrow();

    await send(1);
    await lab.sleep(90_000);
    const { stranded } = (await lab.port.askLeader('b', Op.diagnose, {})).body;
    expect(stranded).toMatchObject([{ topic: 'j', isHeld: true, resume: 'ledgermq topic update j' }]);

    await lab.topics.update('j', {});
    await expectInOrder(2);
  }));

test('a move reports an obstacle that only the release in the new home meets', () =>
  inLab(async (lab) => {
    const { send, expectInOrder } = await remindersIn(lab);
    await send(0);
    const intercept: Interceptor = (request, send) =>
      releases(request.op, request.body) ? Promise.reject(new LedgerError('DISK_FULL')) : send(request);
    const done: Carried[] = [];
    await new TopicAdmin(lab.port.through(intercept)).move('j', 'b', (each) => each.isDone && done.push(each));
    expect(done).toMatchObject([
      { from: 'a', delayedJobs: KEYS.length, obstacle: null },
      { from: 'b', obstacle: { code: 'DISK_FULL' }, resume: 'ledgermq topic update j' },
    ]);

    await send(1);
    await lab.topics.update('j', {});
    await expectInOrder(2);
  }));

test.each<[string, Change]>([
  ['moves the keys on', (topics) => topics.update('j', { queues: 2 }, ['c'])],
  ['brings the keys back', (topics) => topics.move('j', 'a')],
])('reminders keep their order if a second change %s', (_, change) =>
  inLab(async (lab) => {
    const { send, expectInOrder } = await remindersIn(lab);
    await send(0);
    await expect(lab.mortal(packs).update('j', { queues: 2 }, ['b'])).rejects.toThrow();
    await send(1);
    await lab.sleep(60_000);

    // The later reminders leave `b` before the earlier ones leave `a`.
    const intercept: Interceptor = async (request, send) => {
      if (request.brokerName === 'a' && packs(request.op, request.body)) await lab.sleep(3_000);
      return send(request);
    };
    await change(new TopicAdmin(lab.port.through(intercept)));
    await expectInOrder(2);
    await expectNoHold(lab);
  }),
);

test('reminders that have moved before keep their order if their key leaves and comes back', () =>
  inLab(async (lab) => {
    const { send, expectInOrder } = await remindersIn(lab);
    await send(0, [MOVING]);
    await lab.sleep(20_000);
    await send(1, [MOVING]);
    await grow(lab.topics);

    // MOVING has queue 2 of five, and queue 1 of six. Between these changes, only the first reminder is postponed.
    await expect(lab.mortal(packs).update('j', { queues: 5 })).rejects.toThrow();
    await lab.sleep(27_000);
    await expect(lab.mortal(packs).update('j', { queues: 6 })).rejects.toThrow();
    await lab.sleep(5_000);

    await lab.topics.update('j', {});
    await expectInOrder(2, [MOVING]);
    await expectNoHold(lab);
  }));

test('an interrupted change holds no other key, delay or topic, and the next change no key that it leaves', () =>
  inLab(async (lab) => {
    const { send, stepsOf } = await remindersIn(lab);
    const other = await remindersIn(lab, ['a'], 'other');
    await send(0, [MOVING]);
    await expect(grow(lab.mortal(packs))).rejects.toThrow();

    await send(1, [MOVING, STAYING]);
    await send(2, [MOVING], { delayMs: 30_000 });
    await send(3, [MOVING], {});
    await other.send(0, [MOVING]);
    await lab.sleep(31_000);
    expect([stepsOf(MOVING), stepsOf(STAYING), other.stepsOf(MOVING)]).toEqual([[3, 2], [1], [0]]);

    await grow(lab.topics);
    await send(4, [MOVING]);
    // MOVING has queue 1 of three, too.
    await expect(lab.mortal(packs).update('j', { queues: 3 })).rejects.toThrow();
    await lab.sleep(31_000);
    expect(stepsOf(MOVING)).toEqual([3, 2, 0, 1, 4]);
  }));

test('a hold ends although the released reminders of a key that has come back are due during the command', () =>
  inLab(async (lab) => {
    const { send, expectInOrder } = await remindersIn(lab);
    await send(0, ['far'], { delayMs: 3_600_000 });
    await grow(lab.topics);
    for (const queues of [5, 6]) await expect(lab.mortal(packs).update('j', { queues })).rejects.toThrow();
    await send(0, [MOVING]);
    await lab.sleep(31_000);

    const intercept: Interceptor = (request, send) => lab.sleep(30).then(() => send(request));
    await new TopicAdmin(lab.port.through(intercept)).update('j', {});
    await expectInOrder(1, [MOVING]);
    await expectNoHold(lab);
  }));

describe.each(['1s', '5ms'])('under steady traffic with a level of %s', (messageDelayLevel) => {
  test.each(['more queues', 'a further broker group'])('the hold of %s ends, and keeps the order', (title) =>
    inLab(
      async (lab) => {
        const [names, change] = CHANGES[title] as (typeof CHANGES)[string];
        const keys = KEYS.slice(0, 4);
        const { send, expectInOrder } = await remindersIn(lab, names);
        await send(0, ['far'], { delayMs: 3_600_000 });
        let steps = 0;
        let isSending = true;
        const traffic = (async () => {
          for (; isSending; await lab.sleep(10)) await send(steps++, keys, { delayTimeLevel: 1 });
        })();

        await lab.sleep(300);
        await expect(change(lab.mortal(packs))).rejects.toThrow();
        await lab.sleep(1_500);
        const intercept: Interceptor = (request, send) => lab.sleep(30).then(() => send(request));
        await change(new TopicAdmin(lab.port.through(intercept)));
        await expectNoHold(lab);

        await lab.sleep(300);
        isSending = false;
        await traffic;
        await expectInOrder(steps, keys);
      },
      1,
      { messageDelayLevel },
    ),
  );
});

test('a command that dies in its last step stops the level of other topics for at most two seconds', () =>
  inLab(async (lab) => {
    const { send, expectInOrder } = await remindersIn(lab);
    const other = await remindersIn(lab, ['a'], 'other');
    await send(0, [STAYING]);
    await expect(grow(lab.mortal((op) => op === Op.moveSettle))).rejects.toThrow();

    await send(0, [MOVING], { delayTimeLevel: 1 });
    await other.send(0, [MOVING], { delayTimeLevel: 1 });
    await lab.sleep(2_200);
    expect(other.stepsOf(MOVING)).toEqual([0]);

    await grow(lab.topics);
    await expectInOrder(1, [MOVING, STAYING]);
  }));
