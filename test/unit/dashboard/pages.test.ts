import { beforeEach, describe, expect, test, vi } from 'vitest';
import type { Interceptor } from '../../../src/client/admin/group-port.ts';
import { DEFAULT_TOPIC, planCreate } from '../../../src/client/admin/topics/topic-plan.ts';
import { answerPage } from '../../../src/dashboard/answers/dispatch.ts';
import { sendsOf } from '../../../src/dashboard/answers/overview.ts';
import type { BrokersPage } from '../../../src/dashboard/api/brokers.ts';
import type { GroupPage, GroupsPage } from '../../../src/dashboard/api/groups.ts';
import type { MessagesPage } from '../../../src/dashboard/api/messages.ts';
import type { OverviewPage } from '../../../src/dashboard/api/overview.ts';
import type { TopicsPage } from '../../../src/dashboard/api/topics.ts';
import { sendProblems } from '../../../src/dashboard/diagnosis/problems.ts';
import { type Sources, sourcesOf } from '../../../src/dashboard/sources.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { FakeCluster, intercepted, query, replica } from '../../tools/support/dashboard/fake-cluster.ts';

let cluster: FakeCluster;
let sources: Sources;
beforeEach(async () => {
  cluster = new FakeCluster();
  await cluster.withTopic('orders');
  await cluster.commit('billing', 'orders', 'a', 0, 0);
  await cluster.commit('billing', 'orders', 'b', 0, 0);
  await cluster.commit('mail', 'orders', 'b', 1, 0);
  sources = sourcesOf(cluster.port());
});

const page = async <T>(name: string, fields: Record<string, string> = {}): Promise<T> =>
  (await answerPage(sources, name, query(fields))) as unknown as T;

describe('while a broker group is down', () => {
  beforeEach(() => cluster.groups.away.add('b'));

  test.each([
    ['overview', {}],
    ['groups', {}],
    ['group', { group: 'billing' }],
    ['topics', {}],
    ['topic', { topic: 'orders' }],
    ['messages', { topic: 'orders' }],
    ['brokers', {}],
    ['search', { text: 'ord' }],
  ])('%s shows the others, and names it', async (name, fields) => {
    const answer = await answerPage(sources, name, query(fields));
    expect(answer.failed).toMatchObject([{ brokerName: 'b', code: 'NO_ROUTE' }]);
  });

  test('the lists have the rows of the others', async () => {
    expect((await page<GroupsPage>('groups')).rows.map(({ group }) => group)).toEqual(['billing']);
    expect((await page<TopicsPage>('topics')).rows).toMatchObject([{ topic: 'orders', queues: 2, groups: 1 }]);
  });

  test('it is the first problem, once, with the replicas that are missing', async () => {
    cluster.views = cluster.views.map((view) => (view.brokerName === 'b' ? { ...view, status: null } : view));
    const { problems, brokerGroups } = await page<OverviewPage>('overview');
    expect(problems).toMatchObject([
      { kind: 'noLeader', object: 'b', remedy: expect.stringContaining('No replica answers') },
    ]);
    expect(brokerGroups).toMatchObject([
      { brokerName: 'a', leader: 1, votersUp: 3 },
      { brokerName: 'b', leader: null, votersUp: 0 },
    ]);
  });

  test('a topic says that its counts lack a part', async () => {
    expect((await page<TopicsPage>('topics')).rows).toMatchObject([{ isPartial: true }]);
    expect(await page('topic', { topic: 'orders' })).toMatchObject({ isPartial: true });
  });

  test('a search does not call it searched', async () => {
    expect((await page<MessagesPage>('messages', { topic: 'orders' })).searched).toEqual([
      { brokerName: 'a', complete: true },
      { brokerName: 'b', complete: false },
    ]);
  });

  test('a consumer group that only it knows is not shown as an empty stream', async () => {
    await expect(page('group', { group: 'mail' })).rejects.toMatchObject({ status: 503, code: 'NO_ROUTE' });
  });

  test('a trend does not take the missing part of the lag for progress', async () => {
    await page('groups');
    expect(sources.lists.history.trend('lag/billing', 0, cluster.clock.wallMs() + 30_000)).toBeNull();
  });
});

test('when a broker group fails, its missing part of the lag is no progress', async () => {
  const trends = async (): Promise<(string | null | undefined)[]> => [
    (await page<GroupsPage>('groups')).rows.find(({ group }) => group === 'billing')?.trend,
    (await page<GroupPage>('group', { group: 'billing' })).trend,
  ];
  await trends();
  cluster.clock.advance(30_000);
  expect(await trends()).toEqual(['steady', 'steady']);
  cluster.groups.away.add('b');
  cluster.clock.advance(30_000);
  expect(await trends()).toEqual([null, null]);
});

test('the pages of one refresh, and of several viewers, read each list once', async () => {
  let lists = 0;
  cluster.groups.before = (_brokerName, op) => {
    if (op === Op.groupList) lists++;
  };
  await Promise.all([page('groups'), page('groups'), page('overview'), page('topics')]);
  await page('search', { text: 'x' });
  expect(lists).toBe(2);
  cluster.clock.advance(5_000);
  await page('groups');
  expect(lists).toBe(4);
});

test('a group that commits nothing is noticed, although messages arrive', async () => {
  await page('group', { group: 'billing' });
  cluster.clock.advance(40_000);
  cluster.groups.store('a', 'orders', 0, 5);
  await page('group', { group: 'billing' });
  expect(sources.backlogs.idleMs('billing')).toBe(40_000);
  await cluster.commit('billing', 'orders', 'a', 0, 1);
  await page('group', { group: 'billing' });
  expect(sources.backlogs.idleMs('billing')).toBe(0);
});

test('a group that had nothing to do is not idle when a message arrives', async () => {
  for (const brokerName of ['a', 'b'])
    for (const queueId of [0, 1]) await cluster.commit('billing', 'orders', brokerName, queueId, 40);
  expect((await page<GroupPage>('group', { group: 'billing' })).lag).toBe(0);
  cluster.clock.advance(28_800_000);
  cluster.groups.store('a', 'orders', 0, 5);
  expect((await page<GroupPage>('group', { group: 'billing' })).lag).toBe(5);
  expect(sources.backlogs.idleMs('billing')).toBe(0);
  cluster.clock.advance(40_000);
  await page('group', { group: 'billing' });
  expect(sources.backlogs.idleMs('billing')).toBe(40_000);
});

test('a queue that does not move is noticed, although the others do', async () => {
  const unmovedMs = async (): Promise<number[]> =>
    (await sources.backlogs.fresh('billing')).queues.map((queue) => sources.backlogs.unmovedMs('billing', queue));
  expect(await unmovedMs()).toEqual([0, 0, 0, 0]);
  cluster.clock.advance(12_000);
  cluster.groups.store('a', 'orders', 0, 5);
  await cluster.commit('billing', 'orders', 'b', 0, 1);
  expect(await unmovedMs()).toEqual([12_000, 12_000, 0, 12_000]);
});

test('refused and slow sends are problems, but not those that are only sent again', () => {
  const group = (brokerName: string, p99Ms: number, code: string, count: number) => ({
    brokerName,
    body: { step: 0, values: [], sends: { count: 1_000, p99Ms, refused: [{ code, count }] } },
  });
  const older = { brokerName: 'e', body: { step: 0, values: [] } };
  const answers = [
    group('a', 1_000, 'NOT_LEADER', 500),
    group('b', 5, 'BUSY', 11),
    group('c', 2_000, 'BUSY', 10),
    group('d', -1, 'BUSY', 1),
    older,
    ...['UNKNOWN_PRODUCER', 'OUT_OF_SEQUENCE', 'FENCED'].map((code) => group(code, 5, code, 200)),
  ];
  const refusals = [
    { code: 'BUSY', operation: 'sendJobs', forMs: 90_000 },
    { code: 'BUSY', operation: 'pop', forMs: 400_000 },
    { code: 'QUOTA_EXCEEDED', operation: 'send', forMs: 500_000 },
  ];

  const problems = sendProblems(sendsOf(answers), { refusalsAt: new Map([['b', refusals]]) });
  expect(problems.map(({ kind, object }) => `${kind} ${object}`)).toEqual(['sendErrors b', 'sendSlow c', 'sendSlow d']);
  expect(problems[0]?.forMs).toBe(90_000);
});

test('a replica that went down keeps its address', async () => {
  await page('brokers');
  cluster.views = cluster.views.map((view) => (view.replicaId === 3 ? { ...view, endpoint: '', status: null } : view));
  cluster.clock.advance(5_000);
  expect((await page<BrokersPage>('brokers')).rows[0]).toMatchObject({ role: 'down', address: 'a-3:7460' });
});

test('a replica that went down first stays listed when its whole group is down', async () => {
  await page('brokers');
  cluster.views = cluster.views
    .filter(({ replicaId }) => replicaId !== 3)
    .map((view) => (view.brokerName === 'a' ? { ...view, status: null } : view));
  cluster.clock.advance(5_000);
  expect((await page<OverviewPage>('overview')).brokerGroups).toMatchObject([
    { votersUp: 0, voters: 3 },
    { votersUp: 2, voters: 2 },
  ]);
});

test('a search for names says that there are more than it lists', async () => {
  for (let at = 0; at < 20; at++) await cluster.withTopic(`orders-${at}`, 1);
  expect(await page('search', { text: 'orders' })).toMatchObject({ hits: { length: 20 }, hasMore: true });
  expect(await page('search', { text: 'orders-' })).not.toHaveProperty('hasMore');
});

test('the overview counts the problems of a kind that it does not list', async () => {
  cluster.views = Array.from({ length: 53 }, (_, at) => ({ ...replica(`g${at}`, 1), status: null }));
  expect(await page('overview')).toMatchObject({ problems: { length: 50 }, unlisted: 3 });
});

test('the overview does not call dead letters checked that it has not looked at', async () => {
  const list = await sources.lists.groups.get();
  const groups = new Map([...list.value.groups].map(([name, group]) => [name, { ...group, deadLetters: 1 }]));
  vi.spyOn(sources.lists.groups, 'get').mockResolvedValue({ ...list, value: { ...list.value, groups } });
  expect((await page<OverviewPage>('overview')).checked.at(-1)).toBe(
    'no new dead letters in 10 min, but 2 consumer groups are not checked',
  );
});

test('the overview has the sizes of the fullest disk', async () => {
  const disk = { freeBytes: 50, totalBytes: 200 };
  cluster.views = [
    replica('a', 1, { disk: { freeBytes: 40, totalBytes: 80 } }),
    replica('a', 2, { disk }),
    replica('a', 3),
    replica('b', 1),
  ];
  expect((await page<OverviewPage>('overview')).brokerGroups).toMatchObject([
    { diskUsed: 0.75, diskSpace: disk },
    { diskUsed: null, diskSpace: null },
  ]);
});

test('the brokers have the length of their log beside its size on disk, which older releases do not report', async () => {
  const log = { startPosition: 1000, endPosition: 5000 };
  cluster.views = [replica('a', 1, { ...log, logDiskBytes: 100 }), replica('a', 2, log)];
  expect((await page<BrokersPage>('brokers')).rows).toMatchObject([
    { logBytes: 4000, logDiskBytes: 100 },
    { logBytes: 4000, logDiskBytes: null },
  ]);
});

test('without problems, the overview says what was checked', async () => {
  const { problems, checked } = await page<OverviewPage>('overview');
  expect(problems).toEqual([]);
  expect(checked[0]).toBe('2 broker groups with a leader');
});

test('with many groups, the overview answers before their backlogs are read, and claims nothing about those', async () => {
  for (let number = 0; number < 298; number++) await cluster.commit(`g${number}`, 'orders', 'a', 0, 0);
  const port = cluster.port();
  let gate = Promise.withResolvers<void>();
  const intercept: Interceptor = async (request, send) => {
    if (request.op === Op.groupLag) await gate.promise;
    return send(request);
  };
  sources = sourcesOf(intercepted(port, intercept));
  const first = await page<OverviewPage>('overview');
  expect([first.isFilling, first.checked[2]]).toEqual([
    true,
    '0 of 300 consumer groups not behind for more than 5 min',
  ]);
  gate.resolve();
  await sources.backlogs.complete([...(await sources.lists.groups.get()).value.groups.values()]);
  const later = await page<OverviewPage>('overview');
  expect([later.isFilling, later.checked[2]]).toEqual([false, '300 consumer groups not behind for more than 5 min']);
  // What was read before a pause says nothing about now.
  gate = Promise.withResolvers();
  cluster.clock.advance(1_800_000);
  const afterPause = await page<OverviewPage>('overview');
  expect([afterPause.isFilling, afterPause.checked[2]]).toEqual([true, first.checked[2]]);
});

test('a broker group whose replicas cannot be verified is neither down nor without a leader', async () => {
  const unverified = 'its certificate has expired';
  cluster.views = [replica('a', 1), ...[1, 2].map((id) => ({ ...replica('b', id), status: null, unverified }))];
  const { problems, brokerGroups } = await page<OverviewPage>('overview');
  expect(problems.map(({ title, object, remedy }) => [title, object, remedy.includes(unverified)])).toEqual([
    ['Cannot verify', 'b-1', true],
    ['Cannot verify', 'b-2', true],
  ]);
  expect(brokerGroups.map(({ isLeaderUnknown }) => isLeaderUnknown)).toEqual([undefined, true]);
});

test('problems of replicas: one that is down, one that is behind, one with a full disk', async () => {
  const peers = [{ replicaId: 2, matchIndex: 30_000, silentMs: 3 }];
  cluster.views = [
    replica('a', 1, { peers } as never),
    replica('a', 2),
    { ...replica('a', 3), status: null },
    replica('b', 1, { belowReserve: true }),
  ];
  const { problems } = await page<OverviewPage>('overview');
  expect(problems.map(({ kind, object }) => [kind, object])).toEqual([
    ['diskReserve', 'b-1'],
    ['replicaBehind', 'a-2'],
    ['replicaDown', 'a-3'],
  ]);
  cluster.clock.advance(60_000);
  expect((await page<OverviewPage>('overview')).problems.map(({ forMs }) => forMs)).toEqual([60_000, 60_000, 60_000]);
});

test.each([
  ['has no space and is behind', 0, 49_990, 2, 'stores no new messages'],
  ['has no space, but all entries', 0, 50_000, 3, 'Only the reserve'],
  ['stores entries in its reserve', 1e9, 49_990, 3, 'Only the reserve'],
])('the count of voters, if one %s', async (_, freeBytes, matchIndex, votersUp, remedy) => {
  cluster.views = [
    replica('a', 1, { lastIndex: 50_000, peers: [{ replicaId: 3, matchIndex, silentMs: 3 }] } as never),
    replica('a', 2),
    replica('a', 3, { belowReserve: true, disk: { freeBytes, totalBytes: 1e10 } }),
  ];
  expect(await page<OverviewPage>('overview')).toMatchObject({
    brokerGroups: [{ votersUp, voters: 3 }],
    problems: [{ object: 'a-3', remedy: expect.stringContaining(remedy) }],
  });
});

test('a topic that was created twice is a problem that names the hidden part', async () => {
  for (const [brokerName, id] of Object.entries({ a: 7, b: 3 }))
    await cluster.groups
      .port()
      .askLeader(brokerName, Op.topicPut, planCreate('mails', [], DEFAULT_TOPIC, [brokerName], id));
  const { problems } = await page<OverviewPage>('overview');
  expect(problems.filter(({ kind }) => kind === 'topicConflict')).toMatchObject([
    { object: 'mails', remedy: expect.stringMatching(/in broker group a\. .*`ledgermq topic merge mails`/) },
  ]);
});

test('a copy that the replicas of a group refuse is one problem', async () => {
  const conflicts = ['replica 1 runs twice. Stop it'];
  cluster.views = [replica('a', 1, { conflicts }), replica('a', 2, { conflicts }), replica('b', 1, { conflicts: [] })];
  const { problems } = await page<OverviewPage>('overview');
  expect(problems.filter(({ kind }) => kind === 'replicaConflict')).toMatchObject([
    { object: 'a', remedy: 'Replica 1 runs twice. Stop it.' },
  ]);
});

describe('replicas in one place', () => {
  /** @param places `machine` or `machine/zone` of each replica; empty: it reports neither */
  async function shared(places: readonly string[], voters = places.map((_, at) => at + 1)): Promise<string[]> {
    cluster.views = places.map((place, at) => {
      const [machine, zone] = place.split('/');
      return replica('a', at + 1, { voters, ...(machine ? { machine } : {}), ...(zone ? { zone } : {}) });
    });
    const { problems } = await page<OverviewPage>('overview');
    return problems
      .filter(({ kind }) => kind.startsWith('shared'))
      .map(({ remedy }) => remedy.slice(0, remedy.indexOf(':')));
  }

  test.each([
    [['m1/x', 'm2/y', 'm3/x'], 'Replicas 1, 3 of its 3 voters share the zone x'],
    [['m1/x', 'm2/x', 'm3/x'], 'Replicas 1, 2, 3 of its 3 voters share the zone x'],
    [['m1/x', 'm2/y', 'm2/y'], 'Replicas 2, 3 of its 3 voters share the machine m2'],
    [['m1/x', 'm2/x', 'm3/y', 'm4/z'], 'Replicas 1, 2 of its 4 voters share the zone x'],
  ])('%j is a problem', async (places, expected) => {
    expect(await shared(places)).toEqual([expected]);
  });

  test.each([
    ['three zones', ['m1/x', 'm2/y', 'm3/z']],
    ['five replicas in three zones', ['m1/x', 'm2/x', 'm3/y', 'm4/y', 'm5/z']],
    ['replicas that report no zone', ['m1/x', 'm2', '']],
    ['a cluster on one machine', ['m1/x', 'm1/x', 'm1/x']],
    ['a group of two', ['m1/x', 'm2/x']],
  ])('no problem: %s', async (_title, places) => {
    expect(await shared(places)).toEqual([]);
  });

  test('a learner does not count', async () => {
    expect(await shared(['m1/x', 'm2/y', 'm3/z', 'm1/x'], [1, 2, 3])).toEqual([]);
  });
});

test.each([
  [30_000, 'It is not catching up'],
  [20_000, 'It falls further behind'],
  [35_000, 'It is catching up'],
])('a replica that matches its leader up to 30000, then up to %i: %s', async (later, expected) => {
  const remedy = async (matchIndex: number): Promise<string | undefined> => {
    cluster.views = [replica('a', 1, { peers: [{ replicaId: 2, matchIndex, silentMs: 3 }] } as never), replica('a', 2)];
    return (await page<OverviewPage>('overview')).problems[0]?.remedy;
  };
  expect(await remedy(30_000)).toContain('It lacks 20,000 entries of the log. Within half a minute');
  cluster.clock.advance(25_000);
  expect(await remedy(later)).toContain(expected);
});

test.each([
  ['groups', { sort: 'size' }, 'sort=size: use oldestMs, group'],
  ['groups', { order: 'up' }, 'order=up: use asc or desc'],
  ['groups', { page: 'two' }, 'page=two: use a whole number'],
  ['group', {}, 'the field group is missing'],
  ['messages', { id: 'o-17' }, '"o-17" is not a message id'],
  ['messages', { topic: 'orders', cursor: '{}x' }, 'cursor is not valid'],
])('%s with %o is refused with the reason', async (name, fields, reason) => {
  await expect(page(name, fields as Record<string, string>)).rejects.toThrow(reason);
});
