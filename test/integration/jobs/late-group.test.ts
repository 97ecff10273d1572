import { describe, expect, test, vi } from 'vitest';
import type { Interceptor } from '../../../src/client/admin/group-port.ts';
import { GroupPort } from '../../../src/client/admin/group-port.ts';
import { isApplied, removeLostGroup, giveUp as storeGivenUp } from '../../../src/client/admin/topics/lost-group.ts';
import { assertApplied, topicsOf } from '../../../src/client/admin/topics/topic-admin.ts';
import { mergeTopics } from '../../../src/client/admin/topics/topic-merge.ts';
import { DEFAULT_TOPIC, type NewTopic, planCreate } from '../../../src/client/admin/topics/topic-plan.ts';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import { openCore } from '../../../src/client/open-core.ts';
import type { JobHandler } from '../../../src/index.ts';
import { messagesIn } from '../../../src/protocol/operations/topics.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { type Cluster, simulate } from './cluster.ts';

const GROUPS = ['a', 'b', 'c'];
const AWAY = { code: 'NO_ROUTE', message: expect.stringContaining('ledgermq cluster remove b --force') };
const TAKEN = { ...AWAY, code: 'TOPIC_CONFLICT' };

const coreOf = (cluster: Cluster) => openCore(cluster.options, 'test');

function portOf(cluster: Cluster) {
  const core = coreOf(cluster);
  return new GroupPort(core);
}

/** Does not look for the name first. Clients of earlier releases do, but only in the broker groups that answer. */
async function put(
  cluster: Cluster,
  topic: string,
  brokerNames: string[],
  id: number,
  wanted: NewTopic = DEFAULT_TOPIC,
) {
  assertApplied(await topicsOf(coreOf(cluster)).put(planCreate(topic, [], wanted, brokerNames, id), []));
}

async function restartOnly(cluster: Cluster, ...brokerNames: string[]) {
  await cluster.sleep(1_000);
  for (const brokerName of GROUPS) cluster.kill(brokerName);
  for (const brokerName of brokerNames) cluster.start(brokerName);
  await cluster.sleep(3_000);
}

const holders = async (cluster: Cluster, topic: string) =>
  (await topicsOf(coreOf(cluster)).describe([topic])).map(({ describedBy }) => describedBy);

const routeAt = async (cluster: Cluster, brokerName: string, topics: string[]) =>
  (await coreOf(cluster).askLeader(brokerName, Op.route, { topics })).body;

/** `ledgermq cluster remove --force`. */
async function giveUp(cluster: Cluster, lost: string, running: string[]) {
  const port = portOf(cluster);
  const { outcomes, emptied } = await removeLostGroup(port, lost, running);
  expect(outcomes.every(isApplied)).toBe(true);
  expect(await storeGivenUp(port, lost, running)).toEqual([]);
  return emptied;
}

describe('a job queue whose broker group is late after a restart of the cluster', () => {
  test.each([true, false])('is away, and runs all its jobs later; autoCreateTopics: %s', (autoCreateTopics) =>
    simulate(
      1,
      GROUPS,
      async (cluster) => {
        await put(cluster, 'mails', ['b'], 7);
        await cluster.client().jobs('mails').add('old');
        await restartOnly(cluster, 'a', 'c');

        const client = cluster.client();
        await expect(client.jobs('mails').add('refused')).rejects.toMatchObject(AWAY);
        await expect(client.admin().createTopic('mails')).rejects.toMatchObject(TAKEN);
        await expect(client.admin().deleteTopic('mails')).rejects.toMatchObject(AWAY);
        await client.admin().createTopic('other');
        await client.jobs('other').add('stored');

        const ran: string[] = [];
        const working = client.jobs('mails').work((job) => void ran.push(job.text()));
        await cluster.sleep(60_000);
        const waiting = [
          client.jobs('mails').add('added'),
          cluster.client().producer().send({ topic: 'mails', body: 'sent' }),
        ];
        await cluster.sleep(1_000);
        cluster.start('b');
        await Promise.all([working, ...waiting]);
        await cluster.sleep(5_000);
        expect(ran.toSorted((a, b) => a.localeCompare(b))).toEqual(['added', 'old', 'sent']);
        expect(await holders(cluster, 'mails')).toEqual(['b']);
      },
      { autoCreateTopics },
    ),
  );

  test('is not created again by a client that repeats its request until the group is back', () =>
    simulate(1, GROUPS, async (cluster) => {
      await put(cluster, 'mails', ['b'], 7);
      await restartOnly(cluster, 'a', 'c');
      const creating = put(cluster, 'mails', ['a'], 3);
      await cluster.sleep(2_000);
      cluster.start('b');
      await expect(creating).rejects.toThrow('TOPIC_CONFLICT');
      expect(await holders(cluster, 'mails')).toEqual(['b']);
    }));

  test('is not created again in a group that has never heard of it', () =>
    simulate(1, GROUPS, async (cluster) => {
      cluster.kill('a');
      await put(cluster, 'mails', ['b'], 7);
      await restartOnly(cluster, 'a', 'c');
      await expect(cluster.client().admin().createTopic('mails', {}, ['a'])).rejects.toMatchObject(TAKEN);
    }));

  test('is missing if it was deleted before', () =>
    simulate(1, GROUPS, async (cluster) => {
      await put(cluster, 'mails', ['b'], 7);
      await cluster.sleep(1_000);
      await cluster.client().admin().deleteTopic('mails');
      await restartOnly(cluster, 'a', 'c');
      await put(cluster, 'mails', ['a'], 3);
      expect((await routeAt(cluster, 'a', [])).absent).toBeUndefined();
    }));

  test('is forgotten if the group returns without any record of it', () =>
    simulate(1, GROUPS, async (cluster) => {
      await put(cluster, 'mails', ['b'], 7);
      await restartOnly(cluster, 'a', 'c');
      cluster.empty('b');
      cluster.start('b');
      await cluster.sleep(20_000);
      expect((await routeAt(cluster, 'a', ['mails'])).topics).toHaveLength(1);
      await cluster.sleep(20_000);
      await restartOnly(cluster, 'a', 'c');
      expect((await routeAt(cluster, 'a', ['mails'])).topics).toEqual([]);
    }));

  test('goes on empty when all its groups are given up, which are then forgotten', () =>
    simulate(1, GROUPS, async (cluster) => {
      await put(cluster, 'mails', ['b'], 7, { ...DEFAULT_TOPIC, queues: 3, priorities: 3 });
      await put(cluster, 'reports', ['b', 'c'], 8);
      await restartOnly(cluster, 'a');
      expect((await routeAt(cluster, 'a', [])).absent).toEqual(['b', 'c']);
      expect(await giveUp(cluster, 'b', ['a'])).toEqual(['mails']);
      expect(await giveUp(cluster, 'c', ['a'])).toEqual(['reports']);
      await restartOnly(cluster, 'a');
      await cluster.client().jobs('mails').add('stored', { priority: 2 });
      expect((await routeAt(cluster, 'a', [])).absent).toBeUndefined();
    }));
});

test.each(['down', 'late'])('topics() leaves out a single topic whose broker group is %s, and warns', (how) =>
  simulate(1, GROUPS, async (cluster) => {
    await put(cluster, 'mails', ['b'], 7);
    await restartOnly(cluster, ...(how === 'down' ? GROUPS : ['a', 'c']));
    cluster.kill('b');
    const warn = vi.fn();
    const client = new LedgerClient({ ...cluster.options, logger: { warn } });
    expect(await client.admin().topics(['mails'])).toEqual([]);
    expect(warn.mock.calls.join()).toContain('topics()');
  }),
);

test('2,000 topics of another group are remembered, and neither idleness nor its late return writes anything', () =>
  simulate(1, GROUPS, async (cluster) => {
    const core = coreOf(cluster);
    const lastIndex = async () => (await core.askLeader('a', Op.raftStatus, {})).body.lastIndex;
    const names = Array.from({ length: 2_000 }, (_, at) => `queue-${at}`);
    for (const name of names)
      await core.askLeader('b', Op.topicPut, planCreate(name, [], { ...DEFAULT_TOPIC, queues: 1 }, ['b'], 7));
    await cluster.sleep(10_000);
    await restartOnly(cluster, 'a', 'c');
    expect((await routeAt(cluster, 'a', names)).topics).toHaveLength(names.length);

    const before = await lastIndex();
    await cluster.sleep(40_000);
    cluster.start('b');
    await cluster.sleep(60_000);
    expect(await lastIndex()).toBe(before);
  }));

test('a topic loses no message if one of its broker groups is down during a spread, and is then asked to change it alone', () =>
  simulate(1, GROUPS, async (cluster) => {
    await put(cluster, 'events', ['a', 'c'], 3);
    await restartOnly(cluster, 'a', 'b');
    await expect(topicsOf(coreOf(cluster)).update('events', { queues: 8 }, ['b'])).rejects.toThrow('broker group c');
    const producer = cluster.client().producer();
    for (let i = 0; i < 30; i++) await producer.send({ topic: 'events', body: 'x' });

    await restartOnly(cluster, 'c');
    for (const queues of [20, 21])
      await expect(topicsOf(coreOf(cluster)).update('events', { queues })).rejects.toThrow('broker group a');
    await restartOnly(cluster, ...GROUPS);
    await cluster.sleep(20_000);

    const queues = (await topicsOf(coreOf(cluster)).describe(['events'])).flatMap((each) => each.queues);
    expect(queues.reduce((sum, { maxOffset }) => sum + maxOffset, 0)).toBe(30);
  }));

describe('queues that a later record of their topic omits', () => {
  /** `a` misses their creation in `b`, as with a command of an earlier release, and then changes the topic alone. */
  async function overlook(cluster: Cluster, fields: object = {}) {
    await put(cluster, 'events', ['a'], 3);
    const record = planCreate('events', [], DEFAULT_TOPIC, ['a', 'b'], 3);
    await restartOnly(cluster, 'b');
    await coreOf(cluster).askLeader('b', Op.topicPut, { ...record, version: 2 });
    const queue = { topic: 'events', brokerName: 'b', queueId: 0 };
    await cluster
      .client()
      .producer()
      .send({ topic: 'events', body: 'x', queue, ...fields });

    await restartOnly(cluster, 'a');
    for (const queues of [9, 10]) assertApplied(await topicsOf(coreOf(cluster)).update('events', { queues }));
    await restartOnly(cluster, ...GROUPS);
    await cluster.sleep(20_000);
    return topicsOf(coreOf(cluster));
  }

  test.each([{}, { delayMs: 60_000 }])(
    'keep a message with %j, until the command in the refusal adds them again',
    (fields) =>
      simulate(1, GROUPS, async (cluster) => {
        const topics = await overlook(cluster, fields);
        const { groups } = await topics.update('events', { perm: 6 });
        expect(groups[1]?.error?.message).toContain("'ledgermq topic update events --group b --queues 8'");

        assertApplied(await topics.update('events', { queues: 8 }, ['b']));
        await cluster.sleep(60_000);
        expect(messagesIn((await topics.describe(['events'])).flatMap(({ queues }) => queues))).toBe(1);
      }),
  );

  test('go with the forced removal of their broker group', () =>
    simulate(1, GROUPS, async (cluster) => {
      await (await overlook(cluster)).remove('b', true);
      await cluster.sleep(20_000);
      expect(await holders(cluster, 'events')).toEqual(['a']);
    }));
});

describe('a job queue that was created twice', () => {
  /** The one in `b` and `c` is hidden. */
  async function createTwice(cluster: Cluster, wanted = DEFAULT_TOPIC) {
    for (const [name, brokerNames, id, topic] of [
      ['old', ['b', 'c'], 7, wanted] as const,
      ['new', ['a'], 3, DEFAULT_TOPIC] as const,
    ]) {
      await restartOnly(cluster, ...brokerNames);
      await put(cluster, 'mails', [...brokerNames], id, topic);
      const queue = cluster.client().jobs('mails');
      await queue.add(name);
      await queue.add(`${name}, delayed`, { delayMs: 60_000 });
    }
    await restartOnly(cluster, ...GROUPS);
  }

  /** It is in `b`, and the visible topic in `a` and `c`. */
  async function hideOneJob(cluster: Cluster) {
    await restartOnly(cluster, 'b');
    await put(cluster, 'mails', ['b'], 7);
    await cluster.client().jobs('mails').add('hidden');
    await restartOnly(cluster, 'a', 'c');
    await put(cluster, 'mails', ['a', 'c'], 3);
  }

  /** Twice, so that its version exceeds that of a merge. */
  async function updateOnlyIn(cluster: Cluster, brokerName: string) {
    await restartOnly(cluster, brokerName);
    for (const perm of [4, 6]) await topicsOf(coreOf(cluster)).update('mails', { perm });
  }

  test('runs the jobs of both once after a merge, on a worker that is running', () =>
    simulate(1, GROUPS, async (cluster) => {
      await createTwice(cluster);
      const ran: string[] = [];
      const queue = cluster.client().jobs('mails');
      await queue.work((job) => void ran.push(job.text()));
      await cluster.sleep(5_000);
      expect(ran).toEqual(['new']);

      const { unfenced, unversioned, ...merged } = await mergeTopics(portOf(cluster), 'mails');
      assertApplied(merged);
      expect([unfenced, unversioned]).toEqual([expect.any(String), []]);
      await cluster.sleep(5_000);
      expect(ran).toEqual(['new', 'old']);
      await restartOnly(cluster, ...GROUPS);
      expect(await mergeTopics(portOf(cluster), 'mails')).toEqual(merged);
      await cluster.sleep(60_000);
      expect(ran).toEqual(['new', 'old', 'old, delayed', 'new, delayed']);
    }));

  test.each(['running', 'stopped'])(
    'gives the hidden messages to a %s consumer that has read only the visible topic',
    (how) =>
      simulate(1, GROUPS, async (cluster) => {
        await createTwice(cluster);
        await cluster.sleep(60_000);
        const read: string[] = [];
        const consumer = () =>
          cluster.client().consumer({
            group: 'audit',
            topic: 'mails',
            consumeFromWhere: 'last',
            handler: (message) => void read.push(message.text()),
          });
        const first = consumer();
        await first.start();
        if (how === 'stopped') await first.close();

        assertApplied(await mergeTopics(portOf(cluster), 'mails'));
        if (how === 'stopped') await consumer().start();
        await cluster.sleep(30_000);
        expect(read.toSorted((a, b) => a.localeCompare(b))).toEqual(['old', 'old, delayed']);
      }),
  );

  test('keeps the order of the visible keys in a merge, and the reminders of both topics follow their keys', () =>
    simulate(1, GROUPS, async (cluster) => {
      const keys = Array.from({ length: 12 }, (_, i) => `customer-${i}`);
      const add = (body: string, fields = {}) =>
        cluster
          .client()
          .jobs('mails')
          .addMany(keys.map((orderingKey) => ({ body, orderingKey, ...fields })));
      await restartOnly(cluster, 'b');
      await put(cluster, 'mails', ['b'], 7);
      await add('hidden reminder', { delayMs: 90_000 });
      await restartOnly(cluster, 'a');
      await put(cluster, 'mails', ['a'], 3);
      await add('reminder', { delayMs: 100_000 });
      await add('paid');
      await restartOnly(cluster, ...GROUPS);

      const runs: { key?: string | undefined; body: string; place: string }[] = [];
      const handler: JobHandler = async (job) => {
        if (job.text() === 'paid') await cluster.sleep(20_000);
        runs.push({ key: job.orderingKey, body: job.text(), place: `${job.brokerName}/${job.queueId}` });
      };
      await cluster.client().jobs('mails').work(handler, { ordered: 'key', concurrency: 50 });
      assertApplied(await mergeTopics(portOf(cluster), 'mails'));
      await add('shipped');
      await cluster.sleep(120_000);

      for (const key of keys) {
        const own = runs.filter((run) => run.key === key);
        expect(own.map(({ body }) => body)).toEqual(['paid', 'shipped', 'hidden reminder', 'reminder']);
        expect(new Set(own.slice(1).map(({ place }) => place)).size).toBe(1);
      }
      expect(runs.some(({ body, place }) => body === 'shipped' && place.startsWith('b'))).toBe(true);
    }));

  test('is merged in two steps if a broker group misses the first', () =>
    simulate(1, GROUPS, async (cluster) => {
      await createTwice(cluster);
      await restartOnly(cluster, 'a', 'b');
      expect(isApplied(await mergeTopics(portOf(cluster), 'mails'))).toBe(false);
      cluster.start('c');
      await cluster.sleep(60_000);
      assertApplied(await mergeTopics(portOf(cluster), 'mails'));
      expect(await cluster.client().jobs('mails').counts()).toMatchObject({ waiting: 4 });
    }));

  test('is not merged while a late broker group may have a newer record, which would drop the merged queues', () =>
    simulate(1, GROUPS, async (cluster) => {
      await hideOneJob(cluster);
      await updateOnlyIn(cluster, 'c');
      await restartOnly(cluster, 'a', 'b');
      const early = await mergeTopics(portOf(cluster), 'mails').catch((error: unknown) => error);

      cluster.start('c');
      await cluster.sleep(20_000);
      assertApplied(await mergeTopics(portOf(cluster), 'mails'));
      const parts = await cluster.client().admin().topics(['mails']);
      expect(messagesIn(parts.flatMap(({ queues }) => queues))).toBe(1);
      expect(early).toMatchObject({ code: 'NO_ROUTE' });
    }));

  test('keeps the hidden jobs if a broker group misses the merge, and then changes the topic alone', () =>
    simulate(1, GROUPS, async (cluster) => {
      await hideOneJob(cluster);
      await restartOnly(cluster, ...GROUPS);
      const port = portOf(cluster);
      const intercept: Interceptor = (request, send) => {
        if (request.op === Op.topicPut) cluster.kill('c');
        return send(request);
      };
      await expect(mergeTopics(port.through(intercept), 'mails').then(assertApplied)).rejects.toThrow();
      await updateOnlyIn(cluster, 'c');

      await restartOnly(cluster, ...GROUPS);
      await cluster.sleep(20_000);
      assertApplied(await mergeTopics(portOf(cluster), 'mails'));
      expect(await cluster.client().jobs('mails').counts()).toMatchObject({ waiting: 1 });
    }));

  test('takes jobs while its merge is interrupted, and runs each once', () =>
    simulate(1, GROUPS, async (cluster) => {
      await hideOneJob(cluster);
      await restartOnly(cluster, ...GROUPS);
      const ran: string[] = [];
      const queue = cluster.client().jobs('mails');
      await queue.work((job) => void ran.push(job.text()));
      const port = portOf(cluster);
      const intercept: Interceptor = (request, send) =>
        request.op === Op.topicPut && request.brokerName === 'b'
          ? Promise.reject(new Error('interrupted'))
          : send(request);
      await expect(mergeTopics(port.through(intercept), 'mails')).rejects.toThrow('interrupted');
      await cluster.sleep(5_000);
      for (let i = 0; i < 30; i++) await queue.add(`${i}`, { orderingKey: `${i}` });

      assertApplied(await mergeTopics(port, 'mails'));
      await cluster.sleep(40_000);
      expect([ran.length, new Set(ran).size]).toEqual([31, 31]);
    }));

  test('is merged after a lost broker group is given up', () =>
    simulate(1, GROUPS, async (cluster) => {
      await createTwice(cluster);
      cluster.kill('c');
      await cluster.sleep(30_000);
      await expect(mergeTopics(portOf(cluster), 'mails')).rejects.toThrow('NO_ROUTE');
      await giveUp(cluster, 'c', ['a', 'b']);
      assertApplied(await mergeTopics(portOf(cluster), 'mails'));
    }));

  /** The visible topic has 2 queues in `a` and `b`, and the hidden one 8 in `b` and `c`. `b` stores one of them. */
  async function shareGroup(cluster: Cluster, idInB: 3 | 7) {
    for (const [id, own, queues] of [[3, 'a', 2] as const, [7, 'c', 8] as const]) {
      const holding = id === idInB ? [own, 'b'] : [own];
      await restartOnly(cluster, ...holding);
      const record = planCreate('mails', [], { ...DEFAULT_TOPIC, queues }, [own, 'b'], id);
      for (const name of holding) await coreOf(cluster).askLeader(name, Op.topicPut, record);
    }
    await restartOnly(cluster, ...GROUPS);
  }

  test('keeps the order of the visible keys if the hidden topic names more queues in one of their broker groups', () =>
    simulate(1, GROUPS, async (cluster) => {
      await shareGroup(cluster, 3);
      const queue = cluster.client().jobs('mails');
      const add = (body: string) => queue.addMany(Array.from('abcdefghijkl', (orderingKey) => ({ body, orderingKey })));
      await add('paid');

      const port = portOf(cluster);
      const intercept: Interceptor = async (request, send) => {
        if (request.op === Op.topicSeal && request.brokerName === 'a')
          await cluster.sleep(40_000).then(() => add('shipped'));
        return send(request);
      };
      assertApplied(await mergeTopics(port.through(intercept), 'mails'));

      const ran: string[] = [];
      const handler: JobHandler = async (job) => {
        if (job.text() === 'paid') await cluster.sleep(20_000);
        ran.push(job.text());
      };
      await queue.work(handler, { ordered: 'key', concurrency: 50 });
      await cluster.sleep(60_000);
      expect([ran.length, ran[0]]).toEqual([24, 'paid']);
    }));

  test('is not merged if those queues exist, because they would move the visible keys without a seal', () =>
    simulate(1, GROUPS, async (cluster) => {
      await shareGroup(cluster, 7);
      await expect(mergeTopics(portOf(cluster), 'mails')).rejects.toThrow('have 2 and 8 queues in broker group b');
    }));

  test('is not merged if the priorities differ', () =>
    simulate(1, GROUPS, async (cluster) => {
      await createTwice(cluster, { ...DEFAULT_TOPIC, queues: 3, priorities: 3 });
      await expect(mergeTopics(portOf(cluster), 'mails')).rejects.toThrow('have different priorities');
    }));
});
