import { describe, expect, test } from 'vitest';
import { heardOf } from '../../../../../src/broker/admin/topics/topic-reconciler.ts';
import type { Leadership } from '../../../../../src/broker/context.ts';
import { removeLostGroup } from '../../../../../src/client/admin/topics/lost-group.ts';
import { TopicAdmin, topicsOf } from '../../../../../src/client/admin/topics/topic-admin.ts';
import { homeOf } from '../../../../../src/client/admin/topics/topic-home.ts';
import { planCreate } from '../../../../../src/client/admin/topics/topic-plan.ts';
import type { ClientCore } from '../../../../../src/client/client-core.ts';
import { type ErrorCode, LedgerError } from '../../../../../src/protocol/errors.ts';
import type { RouteResponse } from '../../../../../src/protocol/operations/routes.ts';
import { Op, type Responses } from '../../../../../src/protocol/operations.ts';
import type { AppliedTopic, TopicRecord } from '../../../../../src/routing/records.ts';
import { resolveTopic } from '../../../../../src/routing/topic-routes.ts';
import { countingScheduler } from '../../../../tools/support/counting-scheduler.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import { fakePort, type Leaders } from '../../../../tools/support/fake-port.ts';
import { FakeRoutes } from '../../../../tools/support/fake-routes.ts';
import { ORDERS, reconcilerOf } from '../../../../tools/support/heard-topics.ts';
import { SeededRandom } from '../../../../tools/support/scripted-broker.ts';

/** Stands in for gossip between the groups. A group that is cut off neither sends nor receives. */
class Grapevine {
  readonly #applied = new Map<string, Map<string, AppliedTopic>>();
  readonly #listeners = new Map<string, Set<(applied: AppliedTopic) => void>>();
  readonly cut = new Set<string>();
  /** True: there is no capacity for tombstones of topics that are not known. */
  isFull = false;

  of(brokerName: string) {
    const visible = (from: string): boolean => from === brokerName || !(this.cut.has(from) || this.cut.has(brokerName));
    const all = (): AppliedTopic[] =>
      [...this.#applied].flatMap(([from, topics]) => (visible(from) ? [...topics.values()] : []));
    return {
      onTopic: (listener: (applied: AppliedTopic) => void) => {
        const listeners = this.#listeners.get(brokerName) ?? new Set();
        this.#listeners.set(brokerName, listeners.add(listener));
        return () => listeners.delete(listener);
      },
      appliedTopics: (topic: string) => all().filter(({ record }) => record.name === topic),
      allAppliedTopics: all,
      forgetsDeleted: () => this.isFull,
    };
  }

  forget(brokerName: string, topic: string): void {
    this.#applied.get(brokerName)?.delete(topic);
  }

  publish(brokerName: string, record: TopicRecord, logIndex: number): void {
    const topics = this.#applied.get(brokerName) ?? new Map<string, AppliedTopic>();
    this.#applied.set(brokerName, topics);
    if (this.isFull && record.deleted && !topics.has(record.name)) return;
    const applied = { brokerName, logIndex, record };
    topics.set(record.name, applied);
    for (const [to, listeners] of this.#listeners) {
      if (this.cut.has(to) || this.cut.has(brokerName)) continue;
      for (const listener of listeners) listener(applied);
    }
  }
}

class ObservedRoutes extends FakeRoutes {
  readonly #onPublish: (record: TopicRecord, logIndex: number) => void;
  readonly #heard: (topic: string) => readonly AppliedTopic[];

  constructor(
    brokerName: string,
    onPublish: (record: TopicRecord, logIndex: number) => void,
    heard: (topic: string) => readonly AppliedTopic[],
    down: Set<string>,
  ) {
    super(brokerName);
    this.#onPublish = onPublish;
    this.#heard = heard;
    this.down = down;
  }
  /** Other groups that have no leader. */
  readonly down: Set<string>;
  override route(topics: readonly string[]): RouteResponse {
    const names = ['a', 'b', 'c'].filter((brokerName) => !this.down.has(brokerName));
    const brokers = names.map((brokerName) => ({ brokerName, term: 1, leader: 1, replicas: [] }));
    return { brokers, topics: topics.flatMap((topic) => resolveTopic(this.#heard(topic)).route ?? []) };
  }
  override publishTopic(record: TopicRecord, logIndex: number): void {
    super.publishTopic(record, logIndex);
    this.#onPublish(record, logIndex);
  }
}

/** Three broker groups of one replica, and an operator. */
function cluster() {
  const vine = new Grapevine();
  const down = new Set<string>();
  const groups = new Map(
    ['a', 'b', 'c'].map((brokerName) => {
      const { appliedTopics } = vine.of(brokerName);
      const routing = new ObservedRoutes(
        brokerName,
        (record, logIndex) => vine.publish(brokerName, record, logIndex),
        appliedTopics,
        down,
      );
      const group = new BrokerHarness({}, undefined, {}, { brokerName, clusterTopics: vine.of(brokerName), routing });
      group.replica.leadReady();
      group.replica.settle();
      return [brokerName, group] as const;
    }),
  );
  const settle = (): void => {
    for (let round = 0; round < 5; round++) for (const group of groups.values()) group.replica.settle();
  };
  const clock = {
    wallMs: () => 0,
    monotonicMs: () => now,
    setTimer: () => ({}),
    clearTimer: () => {},
    defer: () => {},
  };
  let now = 0;
  const sleep = async (delayMs: number) => {
    now += delayMs;
    for (const group of groups.values()) group.clock.advance(delayMs);
    settle();
  };
  const askLeader: Leaders = async (brokerName, op, body) => {
    const group = groups.get(brokerName);
    if (group === undefined || down.has(brokerName)) throw new LedgerError('NO_ROUTE', brokerName);
    const session = group.session();
    const requestId = group.request(session, op, body);
    group.replica.settle();
    // Delayed messages are counted from files, which takes several turns.
    for (let turn = 0; turn < 10 && !session.answers.has(requestId); turn++) await new Promise(setImmediate);
    const answer = session.answers.get(requestId) as Responses[typeof op];
    if (typeof answer === 'string') throw new LedgerError(answer as ErrorCode);
    return { body: answer, raw: new Uint8Array(0) };
  };
  const port = fakePort([...groups.keys()], askLeader, { io: { clock, random: new SeededRandom() }, sleep });
  const group = (brokerName: string): BrokerHarness => groups.get(brokerName) as BrokerHarness;
  const placementOf = (brokerName: string) => group(brokerName).machine.topics.named('T')?.placement;
  const pass = (): void => {
    for (const each of groups.values()) each.clock.advance(6_000);
    settle();
  };
  return { vine, down, port, topics: new TopicAdmin(port), group, placementOf, settle, pass };
}

const wanted = { queues: 2, perm: 6, messageType: 'normal', replication: 0 } as const;
const failed = (groups: readonly { brokerName: string; error: LedgerError | null }[]) =>
  groups.flatMap(({ brokerName, error }) => (error === null ? [] : [`${brokerName} ${error.code}`]));

describe('topics over several broker groups', () => {
  test('a topic is made on all groups, grows into another one, and is deleted everywhere; each may be asked for again', async () => {
    const { topics, group, placementOf, pass } = cluster();
    const made = await topics.create('T', wanted, ['a', 'b']);
    expect(failed(made.groups)).toEqual([]);
    expect(placementOf('a')).toEqual(placementOf('b'));
    expect(placementOf('c')).toBe(undefined);
    expect((await topics.create('T', wanted, ['a', 'b'])).record).toEqual(made.record);
    await expect(topics.create('T', { ...wanted, queues: 3 }, ['a'])).rejects.toThrow('TOPIC_EXISTS');
    // Every program creates its topics when it starts, also after a broker group was added.
    expect((await topics.create('T', wanted)).record).toEqual(made.record);
    await topics.update('T', { queues: 5 }, ['c']);
    expect(['a', 'b', 'c'].map((name) => group(name).machine.topics.named('T')?.queues.length)).toEqual([2, 2, 5]);
    expect(placementOf('a')).toEqual(placementOf('c'));
    await expect(topics.update('T', { queues: 1 })).rejects.toThrow('queues cannot be removed');
    const [gone] = await topics.delete('T');
    expect(failed(gone?.groups ?? [])).toEqual([]);
    expect(['a', 'b', 'c'].map(placementOf)).toEqual([undefined, undefined, undefined]);
    pass();
    // All tombstones are removed, so the name can be used again.
    expect(['a', 'b', 'c'].map((name) => group(name).machine.topics.allGone())).toEqual([[], [], []]);
    expect(failed((await topics.create('T', { ...wanted, queues: 1 })).groups)).toEqual([]);
  });

  test('a topic that only a lost group had goes on in an open one, with its id and its definition', async () => {
    const { topics, port, vine, down, group } = cluster();
    const { record } = await topics.create('T', { ...wanted, priorities: 2, replication: 3 }, ['c']);
    await topics.create('wide', wanted);
    await topics.create('deleted', wanted, ['c']);
    await topics.delete('deleted');
    const [drained, open] = homeOf('T', ['a', 'b']) === 'a' ? (['a', 'b'] as const) : (['b', 'a'] as const);
    await topics.drain(drained);
    down.add('c');

    const { outcomes, emptied } = await removeLostGroup(port, 'c', ['a', 'b']);
    expect([outcomes.flatMap(({ groups }) => failed(groups)), outcomes.length, emptied]).toEqual([[], 2, ['T']]);
    const route = { topicId: record.topicId, priorities: 2, placement: [{ brokerName: open, queues: 2 }] };
    expect(resolveTopic(vine.of(drained).appliedTopics('T'))).toMatchObject({ route, conflict: false });
    expect(group(open).machine.topics.named('T')?.replication).toBe(3);
    expect(await removeLostGroup(port, 'c', ['a', 'b'])).toEqual({ outcomes: [], emptied: [] });
  });

  test('the type of a topic changes in all groups, also in one that was down, and its messages stay', async () => {
    const { topics, group, down, vine, pass } = cluster();
    await topics.create('T', wanted);
    group('a').sent(group('a').session(), 'T', 0, makeBatch({ count: 4 }));
    const types = (): unknown => ['a', 'b', 'c'].map((name) => group(name).machine.topics.named('T')?.messageType);
    down.add('c');
    vine.cut.add('c');
    expect(failed((await topics.update('T', { messageType: 'fifo' })).groups)).toEqual(['c NO_ROUTE']);
    expect(types()).toEqual(['fifo', 'fifo', 'normal']);
    vine.cut.clear();
    pass();
    expect(types()).toEqual(['fifo', 'fifo', 'fifo']);
    expect(group('a').machine.topics.named('T')?.queues[0]?.nextOffset).toBe(4);
  });

  test('a reported topic is listed as unordered for a day, while it is normal', async () => {
    const { topics, port, group } = cluster();
    await topics.create('T', wanted, ['a']);
    const report = (): Promise<unknown> => port.askLeader('a', Op.topicUnordered, { topic: 'T' });
    const isListed = async (): Promise<boolean> => (await topics.describe(['T']))[0]?.unordered === true;
    expect(await isListed()).toBe(false);
    await report();
    expect(await isListed()).toBe(true);
    group('a').clock.advance(24 * 3_600_000);
    expect(await isListed()).toBe(false);
    await report();
    await topics.update('T', { messageType: 'fifo' });
    expect(await isListed()).toBe(false);
  });

  test.each([[['a']], [['a', 'b', 'c']]])(
    'clients that create a topic together on %j agree on one without a wait',
    async (names) => {
      const { topics, port } = cluster();
      const made = await Promise.all(Array.from({ length: 5 }, () => topics.create('T', wanted, names)));
      expect(made.map(({ groups }) => failed(groups))).toEqual(made.map(() => []));
      expect(new Set(made.map(({ record }) => record.topicId)).size).toBe(1);
      expect(port.core.io.clock.monotonicMs()).toBe(0);
    },
  );

  test('an update that comes late, behind two others or behind the deletion, is refused: not taken for done, and no topic comes back', async () => {
    const { topics, port, group } = cluster();
    /** An operator whose change is sent after the others are done. */
    const late = async (others: () => Promise<unknown>): Promise<readonly string[]> => {
      const slow = port.through(async (request, send) => {
        if (request.op === Op.topicPut) await others();
        return send(request);
      });
      return failed((await new TopicAdmin(slow).update('T', { perm: 2 })).groups);
    };
    await topics.create('T', wanted, ['a']);
    const twice = async (): Promise<void> => {
      await topics.update('T', { perm: 4 });
      await topics.update('T', { perm: 6 });
    };
    expect(await late(twice)).toEqual(['a TOPIC_CONFLICT']);
    expect(group('a').machine.topics.named('T')?.perm).toBe(6);
    expect(await late(() => topics.delete('T'))).toEqual(['a TOPIC_NOT_FOUND']);
    expect(group('a').machine.topics.named('T')).toBe(undefined);
  });

  test('a group that was away takes what it missed from the others: creation, change, deletion', async () => {
    const { vine, down, topics, group, placementOf, settle, pass } = cluster();
    const away = (): void => {
      down.add('c');
      vine.cut.add('c');
    };
    const back = (): void => {
      down.delete('c');
      vine.cut.delete('c');
      pass();
    };
    away();
    expect(failed((await topics.create('T', wanted, ['a', 'b', 'c'])).groups)).toEqual(['c NO_ROUTE']);
    expect(placementOf('c')).toBe(undefined);
    back();
    expect(placementOf('c')).toEqual(placementOf('a'));
    away();
    await topics.update('T', { perm: 4 });
    back();
    expect(group('c').machine.topics.named('T')?.perm).toBe(4);
    away();
    await topics.delete('T');
    settle();
    pass();
    // The tombstones stay until c has the deletion, and the name stays reserved.
    expect(group('a').machine.topics.gone('T')).not.toBe(null);
    expect(failed((await topics.create('T', wanted, ['a'])).groups)).toEqual(['a TOPIC_CONFLICT']);
    back();
    pass();
    expect(placementOf('c')).toBe(undefined);
    expect(group('a').machine.topics.gone('T')).toBe(null);
  });

  // Otherwise tombstones behind 100,000 rows never end. They reach their limit, and no topic can be deleted any more.
  test('a topic whose deletion gossip has forgotten in part gets no second tombstone', async () => {
    const { topics, group, vine, pass } = cluster();
    const tombstones = () => ['a', 'b', 'c'].flatMap((name) => group(name).machine.topics.allGone());
    await topics.create('T', wanted);
    await topics.delete('T');
    pass();
    expect(tombstones()).toEqual([]);
    vine.isFull = true;
    for (const name of ['a', 'b']) vine.forget(name, 'T');
    for (let passes = 0; passes < 2; passes++) pass();
    expect(tombstones()).toEqual([]);
  });

  test('a topic made twice is reported and never overwritten', async () => {
    const { topics, group, vine, placementOf, pass } = cluster();
    vine.cut.add('b');
    await topics.put(
      { topic: 'T', topicId: 5, version: 1, placement: [{ brokerName: 'a', queues: 1 }], ...wanted, deleted: false },
      [],
    );
    await topics.put(
      { topic: 'T', topicId: 6, version: 3, placement: [{ brokerName: 'b', queues: 2 }], ...wanted, deleted: false },
      [],
    );
    vine.cut.delete('b');
    pass();
    expect(group('a').events).toContain('topic conflict');
    expect(group('b').events).toContain('topic conflict');
    expect(placementOf('a')).toEqual([{ brokerName: 'a', queues: 1 }]);
    expect(placementOf('b')).toEqual([{ brokerName: 'b', queues: 2 }]);
    await expect(topics.update('T', { queues: 9 })).rejects.toThrow('TOPIC_CONFLICT');
    expect(await topics.delete('T')).toHaveLength(2);
    expect(placementOf('a')).toBe(undefined);
    expect(placementOf('b')).toBe(undefined);
  });

  // Otherwise a program that starts while the topic's only group is down creates it again, and its messages are split.
  test('a topic whose groups do not answer is not made again on the others', async () => {
    const { topics, down, placementOf } = cluster();
    await topics.create('T', wanted, ['c']);
    down.add('c');
    await expect(topics.create('T', wanted)).rejects.toThrow('TOPIC_CONFLICT: T exists on c');
    // Clients of earlier releases send the record all the same.
    const made = failed((await topics.put(planCreate('T', [], wanted, ['a', 'b', 'c'], 5), [])).groups);
    // The other groups are not asked, because each would retry for as long.
    expect(made).toEqual([`${homeOf('T', ['a', 'b'])} TOPIC_CONFLICT`]);
    expect(['a', 'b'].map(placementOf)).toEqual([undefined, undefined]);
  });

  test('a topic that gossip has heard of, and that no group has, can be made', async () => {
    const { topics, vine, placementOf } = cluster();
    const placement = [{ brokerName: 'a', queues: 2 }];
    vine.publish(
      'a',
      { ...wanted, name: 'T', incarnation: 5, version: 1, placement, deleted: false, replication: 2 },
      9_999,
    );
    expect(failed((await topics.create('T', wanted)).groups)).toEqual([]);
    expect(placementOf('b')?.length).toBe(3);
  });

  test('two programs that make a topic at the same time both have it', async () => {
    const { port, placementOf } = cluster();
    const each = [1, 2].map((skip) => {
      const random = new SeededRandom();
      for (let i = 0; i < skip; i++) random.u32();
      return topicsOf({ ...port.core, io: { ...port.core.io, random } } as unknown as ClientCore).create('T', wanted);
    });
    for (const { groups } of await Promise.all(each)) expect(failed(groups)).toEqual([]);
    expect(placementOf('a')?.length).toBe(3);
  });

  // Otherwise it publishes the topic from its own saved state, and the deletion from the leader's.
  test.each(['moved', 'deleted'])('a replica that was away while a topic was %s says so, and no more', async (what) => {
    const { topics, group, vine, placementOf, pass } = cluster();
    await topics.create('T', wanted, ['a']);
    const { machine } = group('a');
    const before = machine.snapshot();
    if (what === 'moved') {
      await topics.update('T', { queues: 2 }, ['b']);
      await topics.remove('a', true);
    } else await topics.delete('T');
    pass();
    const after = machine.snapshot();
    machine.restore(before);
    machine.restore(after);
    pass();
    if (what === 'moved') expect(placementOf('b')?.map(({ brokerName }) => brokerName)).toEqual(['b']);
    else expect(resolveTopic(vine.of('a').appliedTopics('T')).route).toBeNull();
  });

  // Otherwise a replica of a group that the topic has left takes it for deleted, and the other groups follow.
  test('a state that comes from a peer deletes no topic on the groups that have it', async () => {
    const { topics, group, placementOf, pass } = cluster();
    await topics.create('T', wanted);
    await topics.remove('a', true);
    pass();
    const { machine } = group('a');
    machine.restore(machine.snapshot());
    pass();
    expect(placementOf('b')?.map(({ brokerName }) => brokerName)).toEqual(['b', 'c']);
  });

  test('a drained group takes no sends, is removed when everything is consumed, and keeps nothing', async () => {
    const { topics, group, placementOf } = cluster();
    await topics.create('T', wanted);
    const a = group('a');
    const session = a.session();
    expect(a.sent(session, 'T', 0, makeBatch({ count: 3 }))).toEqual([0, 0]);
    expect(await topics.drain('a')).toHaveLength(1);
    expect(await topics.drain('a')).toHaveLength(0);
    expect(a.sent(session, 'T', 0, makeBatch())[0]).toBe(17);
    expect(group('b').sent(group('b').session(), 'T', 0, makeBatch())[0]).toBe(0);
    await expect(topics.remove('b', false)).rejects.toThrow('drain it first');
    await expect(topics.remove('a', false)).rejects.toThrow('no consumer group has read the 3 messages of T');
    const joined = a.join(session, 'g', 'm');
    await expect(topics.remove('a', false)).rejects.toThrow('group g has 3 messages');
    const epoch = joined.queues.find(({ queueId }) => queueId === 0)?.epoch as number;
    const offsets = [{ topic: 'T', queueId: 0, offset: 3 }];
    a.request(session, Op.offsetCommit, { group: 'g', member: 'm', epoch, offsets });
    a.clock.advance(200);
    a.replica.settle();
    expect(await topics.remove('a', false)).toHaveLength(1);
    expect(placementOf('a')).toBe(undefined);
    expect(placementOf('b')?.map(({ brokerName }) => brokerName)).toEqual(['b', 'c']);
    expect(await topics.remove('a', false)).toHaveLength(0);
  });

  test('a group is not removed while a stopped consumer group has a backlog in a queue without an offset', async () => {
    const { topics, group } = cluster();
    await topics.create('T', wanted);
    const a = group('a');
    a.request(a.session(), Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 0, offset: 0 });
    a.sent(a.session(), 'T', 1, makeBatch({ count: 3 }));
    await topics.drain('a');
    await expect(topics.remove('a', false)).rejects.toThrow('group g has 3 messages');
  });

  test('by force a group is removed with what it holds; a topic that is on it alone keeps it', async () => {
    const { topics, group, placementOf } = cluster();
    await topics.create('T', wanted);
    group('a').sent(group('a').session(), 'T', 0, makeBatch());
    expect(await topics.remove('a', true)).toHaveLength(1);
    expect(placementOf('a')).toBe(undefined);
    await topics.create('alone', wanted, ['b']);
    await expect(topics.drain('b')).rejects.toThrow('all queues of alone are in broker group b');
    expect(placementOf('b')?.every(({ perm }) => perm === undefined)).toBe(true);
    // Group b is not marked either: it gets new topics as before.
    expect((await topics.create('later', wanted)).record.placement.map(({ brokerName }) => brokerName)).toContain('b');
  });

  test('a drain blames the other groups if they are down, and not a topic that it could move there', async () => {
    const { topics, down } = cluster();
    await topics.create('alone', wanted, ['a']);
    down.add('b').add('c');
    await expect(topics.drain('a')).rejects.toMatchObject({ code: 'NO_ROUTE' });
  });

  test('a restored group warns when it takes over the deletion of a topic', async () => {
    const { topics, group, down, vine, pass } = cluster();
    await topics.create('T', wanted);
    group('c').machine.archive.isSuspended = true;
    for (const set of [down, vine.cut]) set.add('b').add('c');
    await topics.delete('T');
    vine.cut.clear();
    pass();
    expect(['b', 'c'].map((name) => group(name).events.includes('restored topic deleted'))).toEqual([false, true]);
  });

  test('what a record of another group asks for', () => {
    const base: TopicRecord = {
      name: 'T',
      incarnation: 1,
      version: 2,
      placement: [{ brokerName: 'a', queues: 1 }],
      perm: 6,
      messageType: 'normal',
      replication: 2,
      deleted: false,
    };
    const gone = { ...base, deleted: true };
    const elsewhere = { ...base, placement: [{ brokerName: 'b', queues: 1 }] };
    expect(heardOf(null, undefined, base, 'a')).toBe('put');
    expect(heardOf(null, undefined, elsewhere, 'a')).toBe(null);
    expect(heardOf(null, undefined, gone, 'a')).toBe('put');
    expect(heardOf(null, gone, gone, 'a')).toBe(null);
    expect(heardOf(null, gone, { ...base, version: 1 }, 'a')).toBe(null);
    expect(heardOf(null, gone, { ...base, incarnation: 2 }, 'a')).toBe('put');
    expect(heardOf(base, base, { ...elsewhere, version: 3 }, 'a')).toBe('put');
    expect(heardOf(base, base, { ...base, version: 1 }, 'a')).toBe(null);
    expect(heardOf(base, base, { ...base, perm: 4 }, 'a')).toBe('conflict');
    expect(heardOf(base, base, { ...gone, version: 1 }, 'a')).toBe('put');
    expect(heardOf(gone, gone, { ...base, version: 9 }, 'a')).toBe(null);
    expect(heardOf(base, base, { ...base, incarnation: 2 }, 'a')).toBe('conflict');
    expect(heardOf(gone, gone, { ...base, incarnation: 2 }, 'a')).toBe(null);
  });
});

test.each([
  ['reaches the last one', () => undefined, 1],
  ['ends with the leadership', (leadership: Leadership) => leadership.roleChanged(false, 2), 0],
  ['ends when the broker closes', (leadership: Leadership) => leadership.close(), 0],
] as const)('a pass over many records takes several turns, and %s', (_, event, expected) => {
  const elsewhere = { ...ORDERS, placement: [{ brokerName: 'b', queues: 1 }] };
  const records = [...Array.from({ length: 6_000 }, (_, i) => ({ ...elsewhere, name: `t${i}` })), ORDERS];
  const { machine, clock } = new BrokerHarness();
  const applied = records.map((record) => ({ brokerName: 'b', logIndex: 1, record }));
  const { reconciler, proposed, leadership } = reconcilerOf(machine, 'a', applied, countingScheduler(clock, 2_000));
  reconciler.becameReady();
  reconciler.due();
  event(leadership);
  expect(proposed).toEqual([]);
  clock.runDeferred();
  expect(proposed.length).toBe(expected);
});
