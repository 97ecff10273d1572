import { describe, expect, test } from 'vitest';
import type { TopicAdmin } from '../../../../src/client/admin/topics/topic-admin.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { GROUPS, inLab, type Lab, range } from './lab.ts';

const KEYS = range(12).map((i) => `customer-${i}`);
const EVERY_MS = 1_000;

/** The stream `s` with a schedule for each key, and an ordered consumer. */
async function scheduledIn({ app, sleep }: Lab, brokerNames: readonly string[]) {
  await app.admin().createTopic('s', { queues: 2 }, brokerNames);
  const runs: { key: string; body: string; place: string; token: number; dueMs: number }[] = [];
  const consumer = app.consumer({
    group: 'g',
    topic: 's',
    ordered: true,
    consumeFromWhere: 'first',
    handler: (message, { fencingToken: token = 0 }) => {
      const { orderingKey: key = '', brokerName, queueId, bornTimeMs: dueMs } = message;
      runs.push({ key, body: message.text(), place: `${brokerName}/${queueId}`, token, dueMs });
    },
  });
  await consumer.start();

  const set = (name: string, orderingKey: string) =>
    app
      .admin()
      .setSchedule(name, { everyMs: EVERY_MS, missed: 'all', message: { topic: 's', orderingKey, body: name } });
  for (const key of KEYS) await set(key, key);
  await sleep(3 * EVERY_MS);

  const producer = app.producer();
  return {
    runs,
    set,
    /** Sends a message for each key among the occurrences. @returns the keys that ran in several queues meanwhile */
    async scatteredKeys(): Promise<string[]> {
      await sleep(15_000);
      const from = runs.length;
      await Promise.all(KEYS.map((orderingKey) => producer.send({ topic: 's', orderingKey, body: 'sent' })));
      await sleep(3 * EVERY_MS);

      const byKey = Map.groupBy(runs.slice(from), ({ key }) => key);
      return [...byKey].filter(([, own]) => own.some(({ place }) => place !== own[0]?.place)).map(([key]) => key);
    },
    expectEachOccurrenceOnce(): void {
      for (const name of KEYS) {
        const duesMs = runs.filter(({ body }) => body === name).map(({ dueMs }) => dueMs);
        expect(duesMs).toEqual(duesMs.map((_, i) => (duesMs[0] ?? 0) + i * EVERY_MS));
        expect(runs.at(-1)?.dueMs).toBeLessThanOrEqual((duesMs.at(-1) ?? 0) + 2 * EVERY_MS);
      }
    },
    expectRisingTokens(): void {
      for (const own of Map.groupBy(runs, ({ key }) => key).values()) {
        const tokens = own.map(({ token }) => token);
        expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
      }
    },
  };
}

const CHANGES: Record<string, readonly [brokerNames: string[], change: (topics: TopicAdmin) => Promise<unknown>]> = {
  'more queues in three broker groups': [GROUPS, (topics) => topics.update('s', { queues: 3 })],
  'a further broker group': [['a'], (topics) => topics.update('s', { queues: 2 }, ['b'])],
};

describe.each(Object.entries(CHANGES))('after %s', (_, [brokerNames, change]) => {
  test.each(['none', 'scheduleStop', 'scheduleSet', 'scheduleRemove'] as const)(
    'schedules run in the queues of their keys, and miss nothing (step at which the command dies: %s)',
    (step) =>
      inLab(async (lab) => {
        const stream = await scheduledIn(lab, brokerNames);
        if (step !== 'none') {
          await expect(change(lab.mortal((op) => op === Op[step]))).rejects.toThrow('ledgermq topic update s');
          expect(await stream.scatteredKeys()).toEqual([]);
        }

        await change(lab.topics);
        expect(await stream.scatteredKeys()).toEqual([]);
        stream.expectEachOccurrenceOnce();
        stream.expectRisingTokens();
        expect((await lab.app.admin().listSchedules('s')).schedules).toMatchObject(
          KEYS.map(() => ({ state: 'active', problem: null })),
        );
      }),
  );
});

test('a held schedule names the command that moves it', () =>
  inLab(async (lab) => {
    await scheduledIn(lab, ['a']);
    await expect(lab.mortal((op) => op === Op.scheduleStop).update('s', { queues: 2 }, ['b'])).rejects.toThrow();

    const list = async () => (await lab.app.admin().listSchedules('s')).schedules;
    const problems = (await list()).map(({ problem }) => problem);

    await lab.topics.update('s', {});
    const held = expect.stringMatching(/moved to broker group b.*ledgermq topic update s/);
    expect(problems).toEqual((await list()).map(({ brokerName }) => (brokerName === 'b' ? held : null)));
    expect(problems).toContainEqual(held);
  }));

test('a schedule that several processes give another key moves to the queue of that key', () =>
  inLab(async (lab) => {
    const stream = await scheduledIn(lab, GROUPS);
    for (const [i, name] of KEYS.entries()) {
      const key = KEYS.at(i - 3) as string;
      await Promise.all(range(8).map((late) => lab.sleep(late).then(() => stream.set(name, key))));
    }

    expect(await stream.scatteredKeys()).toEqual([]);
    stream.expectEachOccurrenceOnce();
  }));
