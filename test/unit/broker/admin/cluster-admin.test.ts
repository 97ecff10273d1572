import { describe, expect, test } from 'vitest';
import { crc32 } from '../../../../src/base/crc.ts';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import { putOfRecord, versionAfter } from '../../../../src/broker/admin/topics/state/topic-records.ts';
import { encodeCommand } from '../../../../src/broker/state/commands.ts';
import type { MessageGetResponse } from '../../../../src/protocol/operations/messages.ts';
import type { RouteResponse } from '../../../../src/protocol/operations/routes.ts';
import type { TopicDescription } from '../../../../src/protocol/operations/topics.ts';
import { Op, type ResponseBody } from '../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../src/replica/types.ts';
import { BrokerHarness, makeBatch } from '../../../tools/support/fake-broker.ts';
import { changedTopic, deletedTopic, newTopic } from '../../../tools/support/topic-requests.ts';

const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const MESSAGE_ID = '0102030405060708000000000000000B';

describe('administration', () => {
  test.each([false, true])('a message by id and by offset, verified in its batch (cold: %s)', async (cold) => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    const batch = makeBatch({ producerId: 9, count: 3, idLow: 10 });
    broker.sent(session, 'T', 2, makeBatch({ idLow: 500 }));
    broker.sent(session, 'T', 2, batch);
    // The retry is also in the log, at a higher position. It belongs to no queue, so the lookup must not return it.
    broker.sent(session, 'T', 2, batch);
    const duplicate = broker.replica.positions.at(-1) as number;
    broker.ids.putIds(Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8), 10, 3, duplicate);
    if (cold) broker.replica.hotFrom = Number.POSITIVE_INFINITY;
    const get = async (request: { id?: string; queueId?: number; offset?: number }): Promise<unknown> => {
      const id = broker.request(session, Op.messageGet, { id: '', topic: 'T', queueId: 2, offset: 0, ...request });
      for (let i = 0; i < 4; i++) await tick();
      if (session.raws.has(id)) expect(Buffer.compare(session.raws.get(id) as Uint8Array, batch)).toBe(0);
      return session.answers.get(id);
    };
    const byId = (await get({ id: MESSAGE_ID })) as MessageGetResponse;
    expect(byId).toMatchObject({ topic: 'T', queueId: 2, baseOffset: 1, messageIndex: 1 });
    expect(await get({ offset: 2 })).toEqual(byId);
    expect(await get({ offset: 4 })).toBe('MESSAGE_NOT_FOUND');
    expect(await get({ id: '0102030405060708000000000000000D' })).toBe('MESSAGE_NOT_FOUND');
    expect(await get({ id: 'xyz' })).toBe('BAD_REQUEST');
  });

  test('topics: names and bounds are checked, definitions answered, again is fine', () => {
    const broker = BrokerHarness.ready({});
    const session = broker.session();
    const create = (topic: string, queues = 2) =>
      broker.ask(session, Op.topicPut, newTopic(broker, topic, { queues, messageType: 'fifo', replication: 0 }));
    expect(create('no good')).toBe('BAD_NAME');
    expect(create('%RETRY%g')).toBe('BAD_NAME');
    expect(create('x'.repeat(128))).toBe('BAD_NAME');
    expect(create('T', 0)).toBe('BAD_REQUEST');
    const creation = newTopic(broker, 'T', { queues: 2, replication: 0 });
    expect(broker.ask(session, Op.topicPut, creation)).toEqual({ replication: 2 });
    expect(broker.ask(session, Op.topicPut, creation)).toEqual({ replication: 2 });
    expect(create('T', 3)).toBe('TOPIC_CONFLICT');
    expect(broker.ask(session, Op.topicPut, changedTopic(broker, 'T', { queues: 1 }))).toBe('BAD_REQUEST');
    expect(broker.ask(session, Op.topicList, { topics: [] }).topics).toMatchObject([
      { topic: 'T', topicId: 1, perm: 6, placement: [{ brokerName: 'broker-a', queues: 2 }] },
    ]);

    const change = changedTopic(broker, 'T', { queues: 3 });
    expect(broker.ask(session, Op.topicPut, deletedTopic(broker, 'T'))).toEqual({ replication: 2 });
    expect(broker.ask(session, Op.topicPut, change)).toBe('TOPIC_NOT_FOUND');
  });

  test('a long list of topics comes in parts, each topic once, also while topics are deleted', () => {
    const broker = BrokerHarness.ready({ A: 1_500, B: 400, C: 200, D: 3_000, E: 1 });
    const session = broker.session();
    const parts: string[][] = [];
    for (let from: number | undefined = 0; from !== undefined;) {
      const part = broker.ask(session, Op.topicList, { topics: [], from }) as ResponseBody<'topicList'>;
      parts.push(part.topics.map(({ topic }) => topic));
      from = part.next;
      if (parts.length === 1) broker.ask(session, Op.topicPut, deletedTopic(broker, 'A'));
    }
    expect(parts).toEqual([['A', 'B'], ['C'], ['D'], ['E']]);
  });

  test('a long list of consumer groups comes in parts, each group once; a request without `from` gets all', () => {
    const broker = BrokerHarness.ready({ T: 1 });
    const session = broker.session();
    const names = Array.from({ length: 1_000 }, (_, number) => `g${1_000 + number}`);
    for (const group of names) broker.ask(session, Op.groupResetOffset, { group, topic: 'T', queueId: 0, offset: 0 });
    broker.clock.runDeferred();
    const parts: string[][] = [];
    for (let from: string | undefined = ''; from !== undefined;) {
      const part = broker.ask(session, Op.groupList, { from }) as ResponseBody<'groupList'>;
      parts.push(part.groups.map(({ group }) => group));
      from = part.next;
    }
    expect([parts.length, parts.flat()]).toEqual([2, names]);
    expect(broker.ask(session, Op.groupList, {})).toEqual({ groups: expect.objectContaining({ length: 1_000 }) });
  });

  // A version that cannot be raised, or a placement of millions of queues, would stop every replica at apply,
  // permanently.
  test('a record that would break what follows it is refused; one that is in the log already breaks nothing', () => {
    const broker = BrokerHarness.ready({ T: 2 });
    const session = broker.session();
    const { placement, topicId } = broker.ask(session, Op.topicList, { topics: ['T'] }).topics[0] as TopicDescription;
    const put = (change: object) =>
      broker.ask(session, Op.topicPut, {
        ...{
          topic: 'T',
          topicId,
          version: 9,
          placement,
          perm: 6,
          messageType: 'normal',
          replication: 2,
          deleted: false,
        },
        ...change,
      });
    const last = Number.MAX_SAFE_INTEGER;
    expect(put({ version: last })).toBe('BAD_REQUEST');
    const more = Array.from({ length: 5 }, (_, i) => ({ brokerName: `g${i}`, queues: 65_535 }));
    expect(put({ placement: [...placement, ...more] })).toBe('BAD_REQUEST');
    const record = {
      name: 'T',
      incarnation: topicId,
      version: last,
      perm: 6,
      messageType: 'normal',
      replication: 2,
      deleted: false,
    } as const;
    const body = encodeCommand(putOfRecord({ ...record, placement }));
    broker.replica.propose(EntryType.command, 0, 0, crc32(body), body);
    broker.replica.settle();
    expect(broker.machine.topics.named('T')?.version).toBe(last);
    expect(broker.ask(session, Op.topicPut, deletedTopic(broker, 'T'))).toEqual({ replication: 2 });
    expect(versionAfter({ ...record, placement })).toBe(last);
  });

  test('who does not lead says so: what its state knows, or not yet, decides nothing', () => {
    const featureLevel = { announcedLevel: () => NEWEST_FEATURE_LEVEL, autoRaise: true };
    const broker = new BrokerHarness({}, undefined, {}, { featureLevel });
    broker.replica.leadReady();
    broker.replica.settle();
    const session = broker.session();
    const topic = { topic: 'T', perm: 6, messageType: 'normal', replication: 2 } as const;
    const put = {
      ...topic,
      topicId: 7,
      version: 1,
      placement: [{ brokerName: 'broker-a', queues: 1 }],
      deleted: false,
    };
    const release = { group: 'g', member: 'm', queues: [{ topic: 'T', queueId: 0, epoch: 1, offset: 1 }] };
    const answers = (): unknown[] => [
      broker.ask(session, Op.topicPut, put),
      broker.ask(session, Op.groupRelease, release),
    ];
    expect(broker.ask(session, Op.groupMark, { mark: 'drained', forced: false })).toEqual({});
    expect(answers()).toEqual(['QUEUES_CLOSED', 'TOPIC_NOT_FOUND']);
    broker.replica.follow(9);
    expect(answers()).toEqual(['NOT_LEADER', 'NOT_LEADER']);
  });

  test('groups: lag counts from the committed offset, or from the first retained one', () => {
    const broker = BrokerHarness.ready({ T: 2 });
    const session = broker.session();
    broker.sent(session, 'T', 0, makeBatch({ count: 10 }));
    const { queues } = broker.join(session, 'g', 'a@1');
    broker.request(session, Op.offsetCommit, {
      group: 'g',
      member: 'a@1',
      epoch: queues[0]?.epoch as number,
      offsets: [{ topic: 'T', queueId: 0, offset: 4 }],
    });
    broker.clock.advance(100);
    broker.replica.settle();
    expect(broker.ask(session, Op.groupList, {}).groups).toMatchObject([{ group: 'g', members: 1, lag: 6 }]);
    const described = broker.ask(session, Op.groupDescribe, { group: 'g' });
    expect(described.queues.map(({ owner, committedOffset, lag }) => [owner, committedOffset, lag])).toEqual([
      ['a@1', 4, 6],
      ['a@1', -1, 0],
    ]);
    expect(broker.ask(session, Op.groupDescribe, { group: 'nope' })).toBe('GROUP_NOT_FOUND');
  });

  test('routes come from the log and are pushed to those who asked when they change', () => {
    const broker = BrokerHarness.ready({ T: 2, U: 1 });
    const [session, other] = [broker.session(), broker.session()];
    const route = session.answers.get(broker.request(session, Op.route, { topics: ['T', 'nope'] })) as RouteResponse;
    expect(route.topics.map(({ topic }) => topic)).toEqual(['T']);
    expect(route.brokers).toMatchObject([{ brokerName: 'broker-a', leader: 1 }]);
    broker.request(other, Op.route, { topics: ['U'] });
    broker.ask(session, Op.topicPut, changedTopic(broker, 'T', { queues: 3 }));
    expect(session.pushes).toMatchObject([{ topics: [{ topic: 'T', placement: [{ queues: 3 }] }] }]);
    expect(other.pushes).toEqual([]);
    broker.replica.follow(2, 2);
    expect(session.pushes.at(-1)).toMatchObject({ brokers: [{ leader: 2, term: 2 }] });
  });

  test('the range of a queue, and the offset at a time', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    broker.sent(session, 'T', 0, makeBatch({ count: 2 }));
    broker.replica.passTime(1_000);
    const later = broker.replica.logTimeMs();
    broker.sent(session, 'T', 0, makeBatch());
    const range = (timeMs: number) => broker.ask(session, Op.queueRange, { topic: 'T', queueId: 0, timeMs });
    expect(range(0)).toEqual({ minOffset: 0, maxOffset: 3, timeOffset: 0 });
    expect(range(later)).toEqual({ minOffset: 0, maxOffset: 3, timeOffset: 2 });
    expect(range(later + 1)).toEqual({ minOffset: 0, maxOffset: 3, timeOffset: 3 });
  });

  test('a replica that installs a snapshot publishes its topics, and answers its parked pulls', () => {
    const source = BrokerHarness.ready({ T: 2, V: 1, W: 1 });
    source.ask(source.session(), Op.topicPut, deletedTopic(source, 'W'));
    const behind = BrokerHarness.ready({ T: 2, U: 1 });
    behind.replica.follow(2);
    const session = behind.session();
    const parked = behind.pull(session, { topic: 'U', waitMs: 30_000 });
    expect(behind.machine.restore(source.machine.snapshot())).toBe(true);
    expect(session.answers.get(parked)).toBe('NOT_LEADER');
    expect(behind.routing.route(['T', 'U', 'V']).topics.map(({ topic }) => topic)).toEqual(['T', 'V']);
  });
});
