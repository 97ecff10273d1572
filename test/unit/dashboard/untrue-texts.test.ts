/** Pages and notices say only what is so. */
import { beforeEach, describe, expect, test } from 'vitest';
import { calmText } from '../../../src/cli/output/problems-text.ts';
import { answerAction } from '../../../src/dashboard/answers/dispatch.ts';
import { groupsPage } from '../../../src/dashboard/answers/groups.ts';
import { sendsOf } from '../../../src/dashboard/answers/overview.ts';
import { topicPage, topicsPage } from '../../../src/dashboard/answers/topics.ts';
import type { ActionName, Actions } from '../../../src/dashboard/api/actions.ts';
import type { GroupToWatch } from '../../../src/dashboard/api/overview.ts';
import type { QueueRow } from '../../../src/dashboard/api/queues.ts';
import { streamHealth } from '../../../src/dashboard/diagnosis/stream-health.ts';
import { type Sources, sourcesOf } from '../../../src/dashboard/sources.ts';
import { ATTEMPTS, CONCURRENCY, DELAYS, PAUSE, RATE } from '../../../src/dashboard/texts/control-fields.ts';
import { controlsCause } from '../../../src/dashboard/texts/control-texts.ts';
import { frequentErrorsTitle } from '../../../src/dashboard/texts/failure-texts.ts';
import { ageLabel, groupProblem } from '../../../src/dashboard/texts/group-problem.ts';
import { changedQueuesText, listedMoves } from '../../../src/dashboard/texts/reset-texts.ts';
import type { HistoryResponse } from '../../../src/protocol/operations/history.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { FakeCluster, intercepted, query } from '../../tools/support/dashboard/fake-cluster.ts';

const BILLING = { group: 'billing', topic: 'orders' };

let cluster: FakeCluster;
let sources: Sources;
beforeEach(async () => {
  cluster = new FakeCluster();
  await cluster.withTopic('orders', 1);
  await cluster.commit('billing', 'orders', 'a', 0, 40);
  await cluster.commit('billing', 'orders', 'b', 0, 0);
  sources = sourcesOf(cluster.port());
});

const act = <A extends ActionName>(name: A, request: Actions[A]['request']) =>
  answerAction(sources, { act: name, ...request }) as Promise<Actions[A]['answer']>;

test('a lag that was read during an outage is partial until it is read again', async () => {
  cluster.groups.away.add('b');
  await sources.backlogs.complete((await sources.lists.groups.get()).value.groups.values());
  cluster.groups.away.clear();
  expect(await topicPage(sources, query(BILLING))).toMatchObject({ isPartial: true, groups: [{ lag: 0 }] });
  expect((await topicsPage(sources, query())).rows).toMatchObject([{ isPartial: true }]);

  cluster.clock.advance(9_000);
  await sources.backlogs.complete((await sources.lists.groups.fresh()).value.groups.values());
  const page = await topicPage(sources, query(BILLING));
  expect([page.isPartial, page.groups?.[0]?.lag]).toEqual([undefined, 40]);
});

test('without a leader, a topic is not called missing', async () => {
  for (const brokerName of ['a', 'b']) cluster.groups.away.add(brokerName);
  await expect(topicPage(sources, query(BILLING))).rejects.toMatchObject({
    status: 503,
    code: 'NO_ROUTE',
    message: 'It is not known whether there is a topic "orders". No answer from a, b.',
  });
});

test('a new sequence of a producer is no refused send', () => {
  const refused = ['UNKNOWN_PRODUCER', 'QUOTA_EXCEEDED'].map((code) => ({ code, count: 1 }));
  const body = { sends: { count: 9, p99Ms: 1, refused } } as unknown as HistoryResponse;
  expect(sendsOf([{ brokerName: 'a', body }]).get('a')?.refused).toEqual([{ code: 'QUOTA_EXCEEDED', count: 1 }]);
});

test('cluster check does not say “no problems” while the page shows a trouble', () => {
  const row = { group: 'billing', trouble: { kind: 'noWorker', topic: 'orders', forMs: 40_000 } } as GroupToWatch;
  const overview = { checked: ['3 replicas'], toWatch: [row], watched: 1 };
  expect(calmText(overview)).toMatch(/^1 consumer group is behind or in trouble/);
  expect(calmText({ ...overview, toWatch: [{ ...row, trouble: null }] })).toBe('no problems: 3 replicas\n');
});

test('Skip all does not count the empty queues that get their first offset', async () => {
  await cluster.port().admin.updateTopic('orders', { queues: 5 });
  const { queues } = await act('previewReset', { ...BILLING, to: 'last' });

  expect([queues.length, changedQueuesText(queues)]).toEqual([10, '1 queue']);
  expect(await act('reset', { ...BILLING, queues })).toMatchObject({ moved: 1 });
});

test('a topic that exists is not reported as created', async () => {
  await expect(act('createTopic', { topic: 'orders', queues: 1 })).rejects.toMatchObject({ code: 'TOPIC_EXISTS' });
});

test.each([true, false])('a send tells whether its message can be shown: %s', async (isReadable) => {
  const port = intercepted(cluster.port(), async (request, send) =>
    request.op === Op.topicReadable ? { ...(await send(request)), body: { isReadable } } : send(request),
  );
  sources = sourcesOf(port);
  expect(await act('sendMessage', { topic: 'orders', body: 'x' })).toMatchObject({ isReadable });
});

test.each([
  [PAUSE, '1s', ['0', '0s', '366d']],
  [ATTEMPTS, '1', ['0', '65536']],
  [CONCURRENCY, '1', ['0', '100001']],
  [DELAYS, '0,12h', ['13h', '1s,'.repeat(32).concat('1s')]],
  [RATE, '1/d', ['0', '5/0s', '1/2d', '10000001']],
])('a field of a control refuses what the brokers would: %#', (field, good, bad) => {
  expect(field.read(good)).not.toBeNull();
  expect(bad.map((text) => field.read(text))).toEqual(bad.map(() => null));
});

test('a limit of one job is in the singular', () => {
  const limits = [{ topic: 'orders', concurrency: 1, inProgress: 1, reached: 'concurrency' }] as const;
  const controls = { group: 'billing', settings: {}, pause: null, limits, isUneven: false };
  expect(controlsCause(controls, () => 5, true)?.text).toContain('limited to 1 job at once');
});

describe('skipping one message of a consumer', () => {
  const message = { ...BILLING, brokerName: 'b', queueId: 0, offset: 0 };
  const committed = async () => (await cluster.groups.port().ask('b', Op.groupLag, BILLING)).queues[0]?.committedOffset;
  const join = (canSkip: boolean) => {
    const member = { group: 'billing', member: 'web-1', topics: ['orders'], sessionTimeoutMs: 60_000, canSkip };
    return cluster.groups.port().ask('b', Op.groupJoin, { ...member, strategy: 'sticky' });
  };

  test('that cannot do it says what may come again, and needs consent', async () => {
    await join(false);
    expect(await act('previewSkip', message)).toEqual({ hasOwner: true, mayRepeat: 39 });
    await expect(act('skipMessage', message)).rejects.toMatchObject({ code: 'CHANGED' });
    expect(await committed()).toBe(0);

    await act('skipMessage', { ...message, acceptsRepeats: true });
    expect(await committed()).toBe(1);
  });

  test('whose process is blocked leaves the offset, and says that the skip is not confirmed', async () => {
    await join(true);
    await expect(act('skipMessage', message)).rejects.toThrow(/not confirmed.*may be blocked/);
    expect(await committed()).toBe(0);
  });
});

test('the list of groups marks a broadcasting one, whose lag the brokers do not know', async () => {
  const member = { group: 'caches', member: 'web-1', topics: ['orders'], sessionTimeoutMs: 60_000 };
  for (const brokerName of ['a', 'b'])
    await cluster.groups.port().ask(brokerName, Op.groupJoin, { ...member, strategy: 'broadcasting' });

  const { rows } = await groupsPage(sources, query());
  expect(rows.filter(({ isBroadcasting }) => isBroadcasting).map(({ group }) => group)).toEqual(['caches']);
});

test('the age of a stream’s oldest message is not called the time of its trouble', () => {
  const trouble = { kind: 'noWorker', isStream: true, topic: 'orders', forMs: 40_000 } as const;
  const stream = streamHealth({ trouble, topics: ['orders'] } as unknown as QueueRow, 3 * 86_400_000);

  expect(stream?.trouble && ageLabel(stream.trouble)).toBe('oldest message');
  expect(ageLabel(trouble)).toBe('in trouble for');

  const row = { group: 'billing', lag: 1, oldestMs: 600_000, trend: null, members: 0, deadLetters: 0 };
  expect(ageLabel(groupProblem(row, null))).toBe('oldest message');
});

test('frequent errors that were counted a while ago say so', () => {
  const counts = { searched: 1_400, isComplete: true, nowMs: 0 };

  expect(frequentErrorsTitle(counts, 1_400, 4_000)).toBe('Most frequent errors');
  expect(frequentErrorsTitle(counts, 1_400, 45_000)).toMatch(/^Most frequent errors, counted 45\ss ago$/);
  expect(frequentErrorsTitle(counts, 1_500, 4_000)).toBe('Most frequent errors when there were 1,400');
});

test('the dialog of a reset lists a bounded number of queues, and those that move first', () => {
  const still = { brokerName: 'a', from: 0, to: 0, repeats: 0, skips: 0 };
  const moves = Array.from({ length: 65_535 }, (_, queueId) => ({ ...still, queueId }));
  const moving = { ...still, queueId: 65_534, to: 7, skips: 7 };

  const listed = listedMoves(moves.with(-1, moving));
  expect([listed.length, listed[0]]).toEqual([100, moving]);
  expect(listedMoves([moves[0], moving] as typeof moves)).toEqual([moves[0], moving]);
});
