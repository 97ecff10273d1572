import { describe, expect, test } from 'vitest';
import type { MessageQueue } from '../../../../src/client/messages/message-queue.ts';
import { queueOfDedupKey } from '../../../../src/client/producing/dedup.ts';
import type { SendResult } from '../../../../src/client/types.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

const KEYS = Array.from({ length: 3_000 }, (_, i) => `order-${i}/paid`);

const queuesOf = (counts: Readonly<Record<string, number>>): MessageQueue[] =>
  Object.entries(counts).flatMap(([brokerName, length]) =>
    Array.from({ length }, (_, queueId) => ({ topic: 't', brokerName, queueId })),
  );

function groupsOf(counts: Readonly<Record<string, number>>): (string | undefined)[] {
  const queues = queuesOf(counts);
  return KEYS.map((key) => queueOfDedupKey(queues, key)?.brokerName);
}

describe('the queue of a deduplication key', () => {
  test('is in the same broker group in every release', () => {
    expect(groupsOf({ a: 1, b: 1, c: 1 }).slice(0, 24).join('')).toMatchInlineSnapshot(`"cacacbcaaccabbaccabaacca"`);
  });

  test('stays in its broker group when queues are added, and moves only to a group that is added', () => {
    const before = groupsOf({ a: 4, b: 4 });
    expect(groupsOf({ a: 4, b: 16 })).toEqual(before);
    const moved = groupsOf({ a: 4, b: 4, c: 4 }).filter((brokerName, i) => brokerName !== before[i]);
    expect(new Set(moved)).toEqual(new Set(['c']));
  });

  test('spreads similar keys evenly', () => {
    const queues = queuesOf({ 'broker-a': 4, 'broker-b': 4, 'broker-c': 4 });
    const counts = [...Map.groupBy(KEYS, (key) => queueOfDedupKey(queues, key)).values()].map(({ length }) => length);
    expect(counts).toHaveLength(12);
    expect(Math.min(...counts)).toBeGreaterThan(200);
  });
});

describe('messages with keys', () => {
  const numbered = (length: number): string[] => Array.from({ length }, (_, i) => `k${i}`);

  function groupWith(...taken: string[]): ScriptedGroup {
    const group = new ScriptedGroup();
    group.dedupKeys = new Set(taken);
    return group;
  }

  /** Each body is the key of its message, but `plain` has none. */
  async function sendAll(group: ScriptedGroup, bodies: readonly string[]): Promise<SendResult[]> {
    const producer = group.client().producer();
    const sent = Promise.all(
      bodies.map((body) => producer.send({ topic: 't', body, ...(body !== 'plain' && { dedupKey: body }) })),
    );
    await group.clock.run(20_000);
    expect(producer.bufferedBytes).toBe(0);
    return sent;
  }

  const countsOf = (group: ScriptedGroup): number[] => group.sent.map(({ bodies }) => bodies.length);

  test('share batches of up to 32, but not with an equal key or with a message without one', async () => {
    const group = groupWith();
    const keys = numbered(50);
    const results = await sendAll(group, [...keys.slice(0, 40), 'k39', ...keys.slice(40), 'plain', 'last']);
    expect(countsOf(group)).toEqual([32, 8, 11, 10, 1, 1]);
    expect(results.flatMap(({ duplicate }, i) => (duplicate === true ? [i] : []))).toEqual([40]);
    expect(group.bodies()).toEqual([...keys, 'plain', 'last']);
  });

  test.each(['arrives', 'is lost'])(
    'are sent again without the duplicates, and keep their order, if the answer %s',
    async (answer) => {
      const taken = ['k0', 'k7', 'k31'];
      const group = groupWith(...taken);
      if (answer === 'is lost') {
        group.script = () => (group.sent.length === 1 ? 'storeAndSwallow' : null);
        group.clock.setTimer(1_000, () => group.resetConnections());
      }
      const keys = numbered(40);
      const results = await sendAll(group, keys);
      const stored = keys.filter((key) => !taken.includes(key));
      expect(group.bodies()).toEqual(stored);
      expect(results.map(({ duplicate, offset }) => (duplicate === true ? -1 : offset))).toEqual(
        keys.map((key) => stored.indexOf(key)),
      );
      expect(new Set(results.map(({ msgId }) => msgId)).size).toBe(keys.length);
    },
  );

  test('wait alone while the table of keys is full', async () => {
    const group = groupWith();
    group.queues = 2;
    group.script = ({ bodies }) => (bodies[0] === 'keyed' ? 'TOO_MANY' : null);
    const producer = group
      .client()
      .producer({ retryBackoffBaseMs: 10_000, retryBackoffCapMs: 10_000, retryJitter: false });
    const keyed = producer.send({ topic: 't', body: 'keyed', dedupKey: 'k' });
    await group.clock.run(1_000);
    void producer.send({ topic: 't', body: 'plain' });
    await group.clock.run(1_000);
    expect(group.sent.flatMap(({ bodies }) => bodies)).toEqual(['keyed', 'plain']);
    group.script = () => null;
    await group.clock.run(10_000);
    expect(await keyed).toMatchObject({ duplicate: false });
  });

  test('fill the window one by one where their batches would be small', async () => {
    const group = groupWith();
    await sendAll(group, ['a', 'b', 'a', 'b', 'a', 'b', 'a', 'b']);
    expect(countsOf(group)).toEqual([1, 1, 1, 1, 1, 1, 2]);
    expect(new Set(group.sent.map(({ frame }) => frame)).size).toBe(1);
  });
});
