/** The list of a topic's readers is complete, or says that it is not. */
import { beforeEach, expect, test } from 'vitest';
import type { Interceptor } from '../../../src/client/admin/group-port.ts';
import { deleteTopic, previewDeleteTopic } from '../../../src/dashboard/actions/topics.ts';
import { topicPage, topicsPage } from '../../../src/dashboard/answers/topics.ts';
import { type Sources, sourcesOf } from '../../../src/dashboard/sources.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { FakeCluster, intercepted, query } from '../../tools/support/dashboard/fake-cluster.ts';

const ORDERS = { topic: 'orders' };

let cluster: FakeCluster;
let sources: Sources;
beforeEach(async () => {
  cluster = new FakeCluster();
  await cluster.withTopic('orders', 1);
  await cluster.withTopic('other', 1);
  sources = sourcesOf(cluster.port());
});

async function addGroupsWithLag(count: number, topic: string): Promise<void> {
  for (let at = 0; at < count; at++) await cluster.commit(`${topic}-${at}`, topic, 'a', 0, 0);
}

/** `mail` has a consumer of orders, and no lag. */
async function joinMail(): Promise<void> {
  for (const brokerName of ['a', 'b']) await cluster.commit('mail', 'orders', brokerName, 0, 40);
  const member = { group: 'mail', member: 'web-1', topics: ['orders'], sessionTimeoutMs: 30_000 };
  await cluster.groups.port().askLeader('a', Op.groupJoin, { ...member, strategy: 'averagely' });
}

async function expectMailToStopDeletion(): Promise<void> {
  const { stamp } = await previewDeleteTopic(sources, ORDERS);
  const deletion = deleteTopic(sources, { ...ORDERS, typed: 'orders', readers: [], stamp });
  await expect(deletion).rejects.toThrow('mail began to read orders');
  expect(cluster.done).toEqual([]);
}

test('beyond 2,000 groups, pages say that they may lack readers, and a deletion finds them', async () => {
  await addGroupsWithLag(1, 'orders');
  await addGroupsWithLag(2_000, 'other');
  await joinMail();
  await sources.backlogs.complete((await sources.lists.groups.get()).value.groups.values());

  await expectMailToStopDeletion();
  expect(await topicPage(sources, query(ORDERS))).toMatchObject({ mayHaveMoreGroups: true });
  expect((await topicsPage(sources, query())).rows).toMatchObject(Array(2).fill({ mayHaveMoreGroups: true }));
});

test('a deletion names a reader with consumers, although 200 others have more lag', async () => {
  await addGroupsWithLag(201, 'orders');
  await joinMail();

  await expectMailToStopDeletion();
  expect(await previewDeleteTopic(sources, ORDERS)).toMatchObject({ groups: { length: 201 }, mayHaveMoreGroups: true });
});

test('a deletion is refused if a consumer group cannot be asked what it reads', async () => {
  await joinMail();
  expect(await previewDeleteTopic(sources, ORDERS)).not.toHaveProperty('mayHaveMoreGroups');

  const port = cluster.port();
  const intercept: Interceptor = (request, send) =>
    request.op === Op.groupLag ? Promise.reject(new LedgerError('DEADLINE_EXCEEDED')) : send(request);
  const preview = previewDeleteTopic(sourcesOf(intercepted(port, intercept)), ORDERS);
  await expect(preview).rejects.toMatchObject({ code: 'NOT_COUNTED' });
});
