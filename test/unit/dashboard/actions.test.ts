import { beforeEach, describe, expect, test } from 'vitest';
import type { Interceptor } from '../../../src/client/admin/group-port.ts';
import { answerAction } from '../../../src/dashboard/answers/dispatch.ts';
import type { DeletePreview, ReplayResult, ResetPreview, ResetResult } from '../../../src/dashboard/api/actions.ts';
import { type Sources, sourcesOf } from '../../../src/dashboard/sources.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { FakeCluster, intercepted, replica } from '../../tools/support/dashboard/fake-cluster.ts';

let cluster: FakeCluster;
let sources: Sources;
beforeEach(async () => {
  cluster = new FakeCluster();
  await cluster.withTopic('orders');
  sources = sourcesOf(cluster.port());
});

const act = async <T>(request: object): Promise<T> => (await answerAction(sources, request)) as T;

async function committed(brokerName: string): Promise<[number, number][]> {
  const { body } = await cluster.groups
    .port()
    .askLeader(brokerName, Op.groupLag, { group: 'billing', topic: 'orders' });
  return body.queues.flatMap(({ queueId, committedOffset }) =>
    committedOffset < 0 ? [] : [[queueId, committedOffset]],
  );
}

test.each([
  { act: 'previewRemoveDead', filter: { orderingKey: ' ' } },
  { act: 'previewReplay', filter: { worker: '' } },
  { act: 'previewRemove', topic: 'orders', state: 'waiting', narrowing: { key: ' ' } },
  { act: 'previewRun', topic: 'orders', narrowing: { error: '' } },
])('$act refuses a blank filter', async (request) => {
  await expect(act({ group: 'billing', ...request })).rejects.toThrow('not empty or blank');
});

describe('reset', () => {
  const reset = (queues: object[]) => act<ResetResult>({ act: 'reset', group: 'billing', topic: 'orders', queues });

  test('a preview changes nothing; the reset moves the queues, and can be restored', async () => {
    await cluster.commit('billing', 'orders', 'a', 0, 7);
    const preview = await act<ResetPreview>({ act: 'previewReset', group: 'billing', topic: 'orders', to: 'first' });
    expect(preview.queues.map(({ brokerName, queueId, from, to }) => [brokerName, queueId, from, to])).toEqual([
      ['a', 0, 7, 0],
      ['a', 1, null, 0],
      ['b', 0, null, 0],
      ['b', 1, null, 0],
    ]);
    expect(await committed('a')).toEqual([[0, 7]]);
    const { moved, restore, kept } = await reset(preview.queues.slice(0, 2));
    expect([moved, kept, restore]).toEqual([1, [], [{ brokerName: 'a', queueId: 0, from: 0, to: 7 }]]);
    expect(await committed('a')).toEqual([
      [0, 0],
      [1, 0],
    ]);
    await reset([...restore]);
    expect((await committed('a'))[0]).toEqual([0, 7]);
  });

  test('a queue stays if the group has passed the offset since the preview, or was moved back', async () => {
    await cluster.commit('billing', 'orders', 'a', 0, 30);
    await cluster.commit('billing', 'orders', 'a', 1, 5);
    const result = await reset([
      { brokerName: 'a', queueId: 0, from: 10, to: 20 },
      { brokerName: 'a', queueId: 1, from: 10, to: 20 },
    ]);
    expect([result.moved, result.kept.map(({ queueId }) => queueId)]).toEqual([0, [0, 1]]);
    expect(await committed('a')).toEqual([
      [0, 30],
      [1, 5],
    ]);
  });

  test('a queue without an offset in the preview is not moved back when the group has begun since', async () => {
    await cluster.commit('billing', 'orders', 'a', 0, 30);
    const result = await reset([{ brokerName: 'a', queueId: 0, from: null, to: 1 }]);
    expect([result.moved, result.kept.length, (await committed('a'))[0]]).toEqual([0, 1, [0, 30]]);
  });

  test('queues that are there already count as moved', async () => {
    await cluster.commit('billing', 'orders', 'a', 0, 20);
    expect(await reset([{ brokerName: 'a', queueId: 0, from: 10, to: 20 }])).toEqual({
      moved: 1,
      restore: [],
      kept: [],
      failed: [],
    });
  });

  test('the previous offset is known, also if the answer to the reset was lost', async () => {
    await cluster.commit('billing', 'orders', 'a', 0, 7);
    const port = cluster.port();
    const intercept: Interceptor = async (request, send) => {
      const reply = await send(request);
      if (request.op === Op.groupResetOffset) throw new LedgerError('DEADLINE_EXCEEDED');
      return reply;
    };
    sources = sourcesOf(intercepted(port, intercept));
    const { restore, ...result } = await reset([{ brokerName: 'a', queueId: 0, from: 7, to: 20 }]);
    expect(result).toMatchObject({ moved: 0, kept: [], failed: [{ brokerName: 'a', code: 'DEADLINE_EXCEEDED' }] });
    expect(await committed('a')).toEqual([[0, 20]]);
    sources = sourcesOf(port);
    expect(await reset([...restore])).toMatchObject({ moved: 1, failed: [] });
    expect(await committed('a')).toEqual([[0, 7]]);
  });

  test('a broker group that is down is named, and the others move', async () => {
    cluster.groups.away.add('b');
    const moves = ['a', 'b'].map((brokerName) => ({ brokerName, queueId: 0, from: null, to: 3 }));
    expect(await reset(moves)).toMatchObject({ moved: 1, failed: [{ brokerName: 'b', code: 'NO_ROUTE' }] });
  });
});

describe('dead letters', () => {
  test('a dead letter that somebody else has replayed is refused, and the others are replayed oldest first', async () => {
    cluster.addDeadLetter(1, 0);
    cluster.addDeadLetter(2, 1);
    cluster.addDeadLetter(3, 0);
    const letters = [3, 2, 1, 9].map((offset) => ({ brokerName: 'a', offset, replays: 0 }));
    const { replayed, refused } = await act<ReplayResult>({ act: 'replay', group: 'billing', letters });
    expect(cluster.done).toEqual(['replay 1 {}', 'replay 3 {}']);
    expect(replayed.map(({ offset, to }) => [offset, to.topic, to.offset])).toEqual([
      [1, 'orders', 90],
      [3, 'orders', 90],
    ]);
    expect(refused.map(({ offset, code }) => [offset, code])).toEqual([
      [2, 'CHANGED'],
      [9, 'MESSAGE_NOT_FOUND'],
    ]);
  });

  test('neighbours share a read, and a letter that is chosen twice is replayed once', async () => {
    cluster.addDeadLetter(1, 0);
    cluster.addDeadLetter(2, 0);
    const letters = [1, 2, 2].map((offset) => ({ brokerName: 'a', offset, replays: 0 }));
    const { refused } = await act<ReplayResult>({ act: 'replay', group: 'billing', letters });
    expect([cluster.done, cluster.deadLettersRead]).toEqual([['replay 1 {}', 'replay 2 {}'], [1]]);
    expect(refused.map(({ offset, code }) => [offset, code])).toEqual([[2, 'CHANGED']]);
  });

  test('only a single dead letter can be corrected', async () => {
    cluster.addDeadLetter(1, 0);
    cluster.addDeadLetter(2, 0);
    const letters = [1, 2].map((offset) => ({ brokerName: 'a', offset, replays: 0 }));
    const changes = { body: '{"price":1}' };
    await expect(act({ act: 'replay', group: 'billing', letters, changes })).rejects.toThrow(
      'only a single letter can be corrected',
    );
    await act({ act: 'replay', group: 'billing', letters: letters.slice(1), changes });
    expect(cluster.done).toEqual([`replay 2 ${JSON.stringify(changes)}`]);
  });

  test('the preview names the groups that will receive the messages', async () => {
    await cluster.commit('billing', 'orders', 'a', 0, 0);
    await cluster.commit('mail', 'orders', 'b', 0, 0);
    cluster.addDeadLetter(1, 0);
    cluster.addDeadLetter(2, 0, '');
    const letters = [1, 2].map((offset) => ({ brokerName: 'a', offset, replays: 0 }));
    expect(await act({ act: 'previewReplay', group: 'billing', letters })).toMatchObject({
      count: 1,
      letters: letters.slice(0, 1),
      topics: [{ topic: 'orders', count: 1, groups: ['billing', 'mail'] }],
      refused: [{ offset: 2, code: 'TOPIC_NOT_FOUND' }],
    });
  });

  test('a dead letter whose topic was deleted can go to another topic', async () => {
    await cluster.commit('mail', 'orders', 'b', 0, 0);
    cluster.addDeadLetter(2, 0, '');
    const letters = [{ brokerName: 'a', offset: 2, replays: 0 }];
    expect(await act({ act: 'previewReplay', group: 'billing', letters, topic: 'orders' })).toEqual({
      count: 1,
      letters,
      again: 0,
      topics: [{ topic: 'orders', count: 1, groups: ['mail'] }],
      refused: [],
      next: null,
    });
  });

  test.each(['previewReplay', 'replay'])('%s waits only once for a broker group that does not answer', async (name) => {
    cluster.groups.away.add('b');
    cluster.addDeadLetter(4, 0);
    const places = [
      ['b', 1],
      ['b', 2],
      ['b', 3],
      ['a', 4],
    ] as const;
    const letters = places.map(([brokerName, offset]) => ({ brokerName, offset, replays: 0 }));
    const { refused } = await act<ReplayResult>({ act: name, group: 'billing', letters });
    expect(refused.map(({ offset, code, message }) => [offset, code, message])).toEqual(
      [1, 2, 3].map((offset) => [offset, 'NO_ROUTE', 'b has no leader']),
    );
    expect(cluster.deadLettersRead.filter((offset) => offset !== 4)).toEqual([1]);
  });
});

describe('topics', () => {
  let stamp: string;
  beforeEach(async () => {
    ({ stamp } = await act<DeletePreview>({ act: 'previewDeleteTopic', topic: 'orders' }));
  });
  const remove = (fields: object) => act({ act: 'deleteTopic', topic: 'orders', readers: [], stamp, ...fields });

  test('are created, and deleted when their name was typed', async () => {
    expect(await act({ act: 'createTopic', topic: 'fresh', queues: 3 })).toEqual({
      message: 'Topic fresh has 6 queues.',
    });
    await expect(remove({ typed: 'Orders' })).rejects.toThrow('You typed "Orders"');
    expect(cluster.done).toEqual([]);
    await remove({ typed: 'orders' });
    expect(cluster.done).toEqual(['delete orders']);
    await expect(remove({ typed: 'orders' })).rejects.toMatchObject({ code: 'CHANGED' });
  });

  test('are not deleted while a consumer reads them that the user has not seen', async () => {
    const join = {
      group: 'mail',
      member: 'web-1',
      topics: ['orders'],
      strategy: 'averagely' as const,
      sessionTimeoutMs: 30_000,
    };
    await cluster.groups.port().askLeader('a', Op.groupJoin, join);
    await expect(remove({ typed: 'orders' })).rejects.toThrow('mail began to read orders');
    expect(cluster.done).toEqual([]);
    await remove({ typed: 'orders', readers: ['mail'] });
    expect(cluster.done).toEqual(['delete orders']);
  });
});

test('leadership is only transferred to a replica that is not behind now', async () => {
  const transfer = (replicaId: number) => act({ act: 'transferLeadership', brokerName: 'a', replicaId });
  await sources.lists.replicas.get();
  const peers = [2, 3].map((id) => ({ replicaId: id, matchIndex: id === 2 ? 20_000 : 49_990, silentMs: 3 }));
  cluster.views = [replica('a', 1, { peers } as never), replica('a', 2), replica('a', 3)];
  await expect(transfer(2)).rejects.toThrow('cannot lead now: 30,000 entries behind');
  await expect(transfer(4)).rejects.toMatchObject({ code: 'CHANGED' });
  await transfer(3);
  expect(cluster.done).toEqual(['transfer a 3']);
});

test.each([
  [null, 'act: use one of previewReset'],
  [{ act: 'toString' }, 'act: use one of previewReset'],
  [{ act: 'reset', group: 'billing', topic: 'orders' }, 'queues must be a list'],
  [{ act: 'previewReset', group: 'billing', topic: 'orders', to: 'lst' }, "'first' or 'last'"],
  [{ act: 'createTopic', topic: 'a', queue: 3 }, 'queue: topics have no such field; did you mean queues?'],
])('%o is refused with the reason', async (request, reason) => {
  await expect(answerAction(sources, request)).rejects.toThrow(reason);
});
