/** Keys move under a seal, or not at all. */
import { describe, expect, test } from 'vitest';
import { assertApplied } from '../../../../src/client/admin/topics/topic-admin.ts';
import { SEAL_MS } from '../../../../src/protocol/operations/seals.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { seedsOr } from '../../../tools/seeds/chosen.ts';
import { type Handle, inLab, type Lab, range } from './lab.ts';

const topic = 'orders';
const group = topic;
const SLOW_MS = 100_000;
const KEYS = range(24).map((i) => `o-${i}`);

function send({ app }: Lab, body: string) {
  const producer = app.producer();
  return Promise.all(KEYS.map((orderingKey) => producer.send({ topic, orderingKey, body })));
}

const queuesOf = async ({ topics }: Lab) =>
  (await topics.describe([topic])).map(({ version, queues }) => [version, queues.length]);

/** The table of the guide's fencing. */
function fenced(lab: Lab) {
  const tokens = new Map<string | undefined, number>();
  const writes = { count: 0, refused: 0 };
  const handler: Handle = async ({ orderingKey }, { fencingToken }) => {
    writes.count++;
    if ((tokens.get(orderingKey) ?? 0) <= fencingToken) tokens.set(orderingKey, fencingToken);
    else writes.refused++;
  };
  async function round() {
    const wanted = writes.count + KEYS.length;
    await send(lab, 'x');
    await lab.until(() => writes.count >= wanted);
  }
  return { writes, handler, round };
}

const READERS = {
  'ordered streams': (lab: Lab, handler: Handle) =>
    lab.client().consumer({ group, topic, ordered: true, handler }).start(),
  'workers with order by key': (lab: Lab, handler: Handle) =>
    lab.client().jobs(topic).work(handler, { ordered: 'key' }),
};

describe.each(Object.entries(READERS))('the fencing of %s refuses no write', (_, read) => {
  test.each<[string, (lab: Lab) => Promise<unknown>]>([
    ['queues are added', ({ topics }) => topics.update(topic, { queues: 7 })],
    ['a broker group is added', ({ topics }) => topics.update(topic, { queues: 3 }, ['c'])],
    ['a broker group is drained', ({ topics }) => topics.drain('a')],
  ])('after %s', (_, change) =>
    inLab(1, async (lab) => {
      await lab.app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
      await lab.app.admin().createTopic('padding', { queues: 1 }, ['a']);
      const { writes, handler, round } = fenced(lab);
      for (const _ of range(2)) {
        // The tokens of a broker group follow the length of its log.
        for (const _ of range(200)) await lab.app.jobs('padding').add('x');
        await read(lab, handler);
        await lab.sleep(2_000);
      }

      await round();
      await change(lab);
      await round();
      expect(writes.refused).toBe(0);
    }),
  );
});

test('a drained job queue keeps its tokens rising without the setting `order`, also if the clock of its old group is ahead', () =>
  inLab(2, async (lab) => {
    lab.setClockAhead('a', 20_000);
    // Log time follows a jump slowly.
    await lab.sleep(120_000);
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a']);
    const { writes, handler, round } = fenced(lab);
    await READERS['workers with order by key'](lab, handler);
    for (const change of [
      () => lab.topics.update(topic, { queues: 3 }),
      () => lab.topics.drain('a'),
      () => lab.topics.open('a'),
    ]) {
      await round();
      await change();
    }
    await round();
    expect(writes.refused).toBe(0);
  }));

describe('behind an older message that does not end', () => {
  /** @returns how long the first newer message has waited */
  async function waitOf(lab: Lab, start: (handler: Handle) => Promise<unknown>, growsIn = 'a') {
    await lab.app.admin().createTopic(topic, { queues: 1 }, ['a']);
    let begunMs = 0;
    await start(async (message) => {
      if (message.text() === 'old') await lab.sleep(SLOW_MS);
      else if (message.brokerName === growsIn) begunMs ||= lab.nowMs();
    });
    await lab.app.producer().send({ topic, orderingKey: 'slow', body: 'old' });
    await lab.sleep(5_100);

    await lab.topics.update(topic, { queues: 4 }, [growsIn]);
    const changedMs = lab.nowMs();
    await send(lab, 'new');
    await lab.until(() => begunMs > 0);
    return begunMs - changedMs;
  }

  test.each(Object.entries(READERS))('%s wait to its end', (_, read) =>
    inLab(3, async (lab) => {
      await lab.app.admin().createTopic(topic, { queues: 1 }, ['a']);
      const handled: string[] = [];
      await read(lab, async (message) => {
        if (message.text() === 'old') await lab.sleep(SLOW_MS);
        handled.push(message.text());
      });
      await lab.app.producer().send({ topic, orderingKey: 'slow', body: 'old' });
      await lab.sleep(5_100);

      await lab.topics.update(topic, { queues: 3 }, ['b']);
      await lab.topics.drain('a');
      await lab.app.producer().send({ topic, orderingKey: 'slow', body: 'new' });
      await lab.until(() => handled.length === 2);
      expect(handled).toEqual(['old', 'new']);
    }),
  );

  test.each<[string, (lab: Lab, handler: Handle) => Promise<unknown>]>([
    ['a stream', ({ app }, handler) => app.consumer({ group, topic, heartbeatIntervalMs: 5_000, handler }).start()],
    ['a worker', ({ app }, handler) => app.jobs(topic).work(handler)],
  ])('%s without order does not wait', (_, start) =>
    inLab(3, async (lab) => expect(await waitOf(lab, (handler) => start(lab, handler))).toBeLessThan(500)),
  );

  test('nor does a stream in a broker group that it has just joined', () =>
    inLab(3, async (lab) => {
      const start = (handler: Handle) =>
        lab.app.consumer({ group, topic, heartbeatIntervalMs: 5_000, handler }).start();
      expect(await waitOf(lab, start, 'b')).toBeLessThan(1_000);
    }));

  test('a reader that is no member of its group does not wait', () =>
    inLab(3, async (lab) => {
      await lab.app.admin().createTopic(topic, { queues: 1 }, ['a']);
      await lab.app.admin().resetOffset(group, { topic, brokerName: 'a', queueId: 0 }, 0);
      await send(lab, 'old');
      await lab.topics.update(topic, { queues: 2 });
      await send(lab, 'new');

      const pull = { topic, queueId: 1, offset: 0, maxBytes: 1_000_000, maxMessages: 100, waitMs: 0, tagHashes: [] };
      expect((await lab.ask('a', Op.pull, { ...pull, group, member: '', epoch: 0 })).nextOffset).toBeGreaterThan(0);
    }));
});

describe('a change that cannot be sealed is refused', () => {
  const create = ({ app }: Lab) => app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
  const placementOf = async ({ topics }: Lab) => (await topics.describe([topic])).map(({ placement }) => placement);

  test.each<[string, (lab: Lab) => Promise<unknown>]>([
    ['more queues', ({ topics }) => topics.update(topic, { queues: 5 })],
    ['a further broker group', ({ topics }) => topics.update(topic, { queues: 2 }, ['c'])],
    ['a drain', ({ topics }) => topics.drain('a')],
    ['a forced removal', ({ topics }) => topics.remove('a', true)],
  ])('%s, while one of the broker groups is down', (_, change) =>
    inLab(5, async (lab) => {
      await create(lab);
      lab.kill('b');
      await expect(change(lab)).rejects.toThrow(/the keys of orders have not moved.*needs broker group b/);
      expect(await queuesOf(lab)).toEqual([[1, 2]]);
      expect((await lab.topics.described([])).closed.size).toBe(0);
    }),
  );

  test('the end of a drain, while one of the broker groups is down', () =>
    inLab(5, async (lab) => {
      await create(lab);
      await lab.topics.drain('a');
      lab.kill('b');
      await expect(lab.topics.open('a')).rejects.toThrow('needs broker group b');
      expect([...(await lab.topics.described([])).closed]).toEqual([['a', 'drained']]);
    }));

  test('if the command stalls each time until the topic is reopened', () =>
    inLab(6, async (lab) => {
      await create(lab);
      const before = await placementOf(lab);
      const stalling = lab.interrupted(() => lab.sleep(2 * SEAL_MS));
      await expect(stalling.update(topic, { queues: 5 })).rejects.toMatchObject({ code: 'TOPIC_CONFLICT' });
      expect(await placementOf(lab)).toEqual(before);
    }));

  test.each(['a', 'b'])('if broker group %s dies between the seals', (victim) =>
    inLab(1, async (lab) => {
      await create(lab);
      const before = await placementOf(lab);
      const command = lab.interrupted((at) => at === 1 && lab.kill(victim));
      await expect(command.update(topic, { queues: 5 })).rejects.toThrow('repeat');
      lab.start(victim);
      await send(lab, 'x');
      expect(await placementOf(lab)).toEqual(before);
    }),
  );
});

describe('while a move has sealed its queue', () => {
  /** Calls `compete` between the last seal of a move and its record. */
  async function moveAround(lab: Lab, compete: () => Promise<unknown>) {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a']);
    await lab.app.jobs(topic).add('x');
    let isSealed = false;
    const command = lab.interrupted((_, op) => {
      const isDue = isSealed && op === Op.topicPut;
      isSealed = op === Op.topicSeal;
      return isDue && compete();
    });
    return command.move(topic, 'b');
  }

  test('an update does not erase its mark', () =>
    inLab(9, async (lab) => {
      let refusal: unknown;
      await moveAround(lab, async () => {
        const stalling = lab.interrupted((_, op) => op === Op.topicPut && lab.sleep(1_000));
        refusal = stalling.update(topic, { queues: 3 }).catch((error: unknown) => error);
        await lab.sleep(500);
      });
      expect(await refusal).toMatchObject({ code: 'TOPIC_CONFLICT' });
      expect(await lab.topics.describe([topic])).toMatchObject([{ movedAway: 'move' }, { describedBy: 'b' }]);
    }));

  test('an update outlasts the seal of a move that has died', () =>
    inLab(9, async (lab) => {
      const died = Promise.withResolvers<void>();
      void moveAround(lab, () => new Promise(() => died.resolve()));
      await died.promise;
      assertApplied(await lab.topics.update(topic, { queues: 3 }, ['a']));
    }));
});

test.each([1, 2])('a command that stalls at step %i until the topic is reopened seals it again', (step) =>
  inLab(6, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
    const outcome = await lab.interrupted((at) => at === step && lab.sleep(2 * SEAL_MS)).update(topic, { queues: 5 });
    assertApplied(outcome);
    expect(await queuesOf(lab)).toEqual(range(2).map(() => [3, 5]));
  }),
);

test('a change fails if only the decider knows of a reopening, and then dies', () =>
  inLab(6, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
    const setCut = (cut: boolean) => {
      for (const name of ['b', 'c']) {
        lab.links.set('a', name, { cut });
        lab.links.set(name, 'a', { cut });
      }
    };

    // Only the decider learns of the reopening after this abandoned command.
    setCut(true);
    void lab.interrupted((at) => at === 1 && new Promise(() => {})).update(topic, { queues: 3 });
    await lab.sleep(SEAL_MS + 1_000);
    const steps: number[] = [];
    const command = lab.interrupted((_, op) => steps.push(op) === 2 && lab.kill('a'));
    await expect(command.update(topic, { queues: 5 })).rejects.toThrow('have not moved');
    expect(steps).toEqual([Op.topicPut, Op.topicPut]);

    lab.start('a');
    await lab.sleep(2 * SEAL_MS);
    setCut(false);
    await lab.sleep(120_000);
    // The second command has found the older record before its first seal, so the topic was reopened only once.
    expect(await queuesOf(lab)).toEqual(range(2).map(() => [2, 2]));
  }));

test('a move that an update overtakes leaves all broker groups with one record', () =>
  inLab(7, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['b']);
    await lab.app.jobs(topic).add('x');
    let update: Promise<unknown> | undefined;
    const overtaken = lab.interrupted(() => (update ??= lab.topics.update(topic, { queues: 3 })));
    await expect(overtaken.move(topic, 'a')).rejects.toMatchObject({ code: 'TOPIC_CONFLICT' });

    await lab.topics.move(topic, 'a');
    expect(await queuesOf(lab)).toEqual(range(2).map(() => [4, 3]));
  }));

test('a change that another one overtakes succeeds if they are the same, and otherwise undoes nothing', () =>
  inLab(7, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
    const after = (change: object) => lab.interrupted((at) => at === 0 && lab.topics.update(topic, change));

    const same = await after({ queues: 3 }).update(topic, { queues: 3 });
    assertApplied(same);

    await expect(after({ perm: 4 }).update(topic, { queues: 5 })).rejects.toMatchObject({ code: 'TOPIC_CONFLICT' });
    expect(await lab.topics.describe([topic])).toMatchObject([{ perm: 4 }, { perm: 4 }]);
  }));

test.each(seedsOr([1, 2]))('changes that compete keep the order of each key, seed %i', (seed) =>
  inLab(seed, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 1 }, ['a', 'b']);
    const handled: string[] = [];
    await READERS['ordered streams'](lab, async (message) => {
      await lab.sleep(lab.any([0, 20, 400]));
      handled.push(`${message.orderingKey} ${message.text()}`);
    });
    await lab.sleep(5_100);

    const change = async (queues: number) => {
      const command = lab.interrupted(() => lab.sleep(lab.any([0, 1, 5])));
      await command.update(topic, { queues }).catch(() => null);
    };
    for (const round of range(5)) {
      await Promise.all([send(lab, `${round}`), ...range(3).map(() => change(2 * round + lab.any([2, 3])))]);
    }

    await lab.until(() => new Set(handled).size === 5 * KEYS.length);
    for (const key of KEYS) {
      const own = [...new Set(handled)].filter((each) => each.startsWith(`${key} `));
      expect(own).toEqual(range(5).map((round) => `${key} ${round}`));
    }
    expect((await queuesOf(lab))[0]?.[1]).toBeGreaterThanOrEqual(10);
  }),
);
