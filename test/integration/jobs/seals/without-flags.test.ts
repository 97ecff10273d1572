/** Changes that move keys without `--keep-order`. */
import { describe, expect, test } from 'vitest';
import { StateLimits } from '../../../../src/broker/limits.ts';
import { assertApplied } from '../../../../src/client/admin/topics/topic-admin.ts';
import { SEAL_MS } from '../../../../src/protocol/operations/seals.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { seedsOr } from '../../../tools/seeds/chosen.ts';
import { type Handle, inLab, type Lab, range } from './lab.ts';

const topic = 'orders';
const group = topic;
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
      if (message.text() === 'old') await lab.sleep(600_000);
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

  test('an ordered stream waits for ten seconds', () =>
    inLab(3, async (lab) => {
      const waitMs = await waitOf(lab, (handler) => READERS['ordered streams'](lab, handler));
      expect(Math.floor(waitMs / 1_000)).toBe(10);
    }));

  test('it waits to the end after a change with --keep-order, also if one without the flag has competed', () =>
    inLab(3, async (lab) => {
      await lab.app.admin().createTopic(topic, { queues: 1 }, ['a']);
      const handled: string[] = [];
      await READERS['ordered streams'](lab, async (message) => {
        if (message.text() === 'old') await lab.sleep(60_000);
        handled.push(message.text());
      });
      await lab.app.producer().send({ topic, orderingKey: 'slow', body: 'old' });
      await lab.sleep(5_100);

      async function sealAndAbandon() {
        void lab.interrupted((at) => at === 1 && new Promise(() => {})).update(topic, { queues: 3 });
        await lab.sleep(500);
      }
      const command = lab.interrupted((at) => at === 1 && sealAndAbandon());
      assertApplied(await command.update(topic, { queues: 4 }, undefined, true));
      await send(lab, 'new');
      await lab.until(() => handled.length > KEYS.length);
      expect(handled[0]).toBe('old');
    }));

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

test('any number of changes behind a stopped consumer group leaves room for one with --keep-order', () =>
  inLab(4, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 1 }, ['a']);
    await lab.app.admin().resetOffset(group, { topic, brokerName: 'a', queueId: 0 }, 0);
    await send(lab, 'old');
    for (const at of range(2 * StateLimits.maxSealsPerTopic))
      expect(await lab.topics.update(topic, { queues: at + 2 })).not.toHaveProperty('unfenced');
    assertApplied(await lab.topics.update(topic, { queues: 50 }, undefined, true));
  }));

describe('a topic that cannot be sealed changes all the same, and the outcome says why', () => {
  const create = ({ app }: Lab) => app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);

  test('while one of its broker groups is down', () =>
    inLab(5, async (lab) => {
      await create(lab);
      lab.kill('b');
      expect(await lab.topics.update(topic, { queues: 5 })).toMatchObject({
        unfenced: expect.stringContaining('b does not answer'),
      });
      expect(await queuesOf(lab)).toEqual([[2, 5]]);
    }));

  test('if the command stalls each time until the topic is reopened', () =>
    inLab(6, async (lab) => {
      await create(lab);
      const outcome = await lab.interrupted(() => lab.sleep(2 * SEAL_MS)).update(topic, { queues: 5 });
      assertApplied(outcome);
      expect(outcome.unfenced).toContain('TOPIC_CONFLICT');
      expect(await queuesOf(lab)).toEqual(range(2).map(() => [8, 5]));
    }));

  test.each(seedsOr([1, 2]))('if a broker group dies between the seals, seed %i', (seed) =>
    inLab(seed, async (lab) => {
      await create(lab);
      const victim = seed % 2 === 0 ? 'a' : 'b';
      await lab.interrupted((at) => at === 1 && lab.kill(victim)).update(topic, { queues: 5 });
      lab.start(victim);
      await lab.sleep(20_000);
      expect(await queuesOf(lab)).toEqual(range(2).map(() => [3, 5]));
      await send(lab, 'x');
    }),
  );
});

test.each([1, 2])('a command that stalls at step %i until the topic is reopened seals it again', (step) =>
  inLab(6, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
    const outcome = await lab.interrupted((at) => at === step && lab.sleep(2 * SEAL_MS)).update(topic, { queues: 5 });
    assertApplied(outcome);
    expect(outcome.unfenced).toBeUndefined();
    expect(await queuesOf(lab)).toEqual(range(2).map(() => [3, 5]));
  }),
);

test('a change that seals again does not reuse the version with which the decider has reopened the topic', () =>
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
    await lab.interrupted((at) => at === 1 && lab.kill('a')).update(topic, { queues: 5 });

    lab.start('a');
    await lab.sleep(2 * SEAL_MS);
    setCut(false);
    await lab.sleep(120_000);
    expect(await queuesOf(lab)).toEqual(range(2).map(() => [4, 5]));
  }));

test('the ten seconds do not pass while a consumer group is paused', () =>
  inLab(8, async (lab) => {
    const admin = lab.app.admin();
    await admin.createTopic(topic, { queues: 1 }, ['a']);
    const handled: string[] = [];
    await READERS['ordered streams'](lab, (message) => lab.sleep(50).then(() => void handled.push(message.text())));
    await admin.pauseGroup(group);
    await send(lab, 'old');
    await lab.topics.update(topic, { queues: 4 });
    await send(lab, 'new');
    await lab.sleep(60_000);

    await admin.resumeGroup(group);
    await lab.until(() => handled.length === 2 * KEYS.length);
    expect(handled.indexOf('new')).toBe(KEYS.length);
  }));

test('a change that another one overtakes succeeds if they are the same, and otherwise undoes nothing', () =>
  inLab(7, async (lab) => {
    await lab.app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
    const after = (change: object) => lab.interrupted((at) => at === 0 && lab.topics.update(topic, change));

    const same = await after({ queues: 3 }).update(topic, { queues: 3 });
    assertApplied(same);
    expect(same.unfenced).toBeUndefined();

    await expect(after({ perm: 4 }).update(topic, { queues: 5 })).rejects.toMatchObject({ code: 'TOPIC_CONFLICT' });
    expect(await lab.topics.describe([topic])).toMatchObject([{ perm: 4 }, { perm: 4 }]);
  }));

test.each(seedsOr([1, 2]))('changes that compete in a broker group all take a seal, seed %i', (seed) =>
  inLab(seed, async (lab) => {
    const causes: unknown[] = [];
    for (const name of range(10).map((i) => `${topic}-${i}`)) {
      await lab.app.admin().createTopic(name, { queues: 1 }, ['a']);
      const change = async () => {
        const command = lab.interrupted(() => lab.sleep(lab.any([0, 1, 5])));
        for (const queues of range(5)) {
          const outcome = await command.update(name, { queues: queues + lab.any([1, 2]) }).catch(() => null);
          const isApplied = outcome?.groups.some(({ error }) => error === null);
          if (isApplied && outcome?.unfenced !== undefined) causes.push(outcome.unfenced);
        }
      };
      await Promise.all(range(3).map(change));
    }
    expect(causes).toEqual([]);
  }),
);
