/** Every page opens with the most queues, and with many topics and groups. Quadratic work would take minutes. */
import { beforeAll, expect, test } from 'vitest';
import { StateLimits } from '../../../src/broker/limits.ts';
import type { Interceptor } from '../../../src/client/admin/group-port.ts';
import { answerPage, PAGE_NAMES } from '../../../src/dashboard/answers/dispatch.ts';
import { Refusal } from '../../../src/dashboard/refusal.ts';
import { type Sources, sourcesOf } from '../../../src/dashboard/sources.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { FakeCluster, intercepted, query } from '../../tools/support/dashboard/fake-cluster.ts';

const QUEUES = StateLimits.maxQueuesPerTopic;
const TOPICS = StateLimits.maxTopics;
const GROUPS = StateLimits.maxGroupsSinceV7;

type Row = Readonly<Record<string, unknown>>;

const copiesOf = (row: Row | undefined, length: number, change: (at: number) => Row): Row[] =>
  Array.from({ length }, (_, at) => ({ ...row, ...change(at) }));

const widened = (row: Row): Row => ({
  ...row,
  queues: copiesOf((row['queues'] as Row[])[0], QUEUES, (queueId) => ({ queueId })),
});

/** Multiplies the rows of real answers, because the brokers would need long to build such a state. */
const multiply: Interceptor = async (request, send) => {
  const reply = await send(request);
  const body = reply.body as unknown as Record<string, Row[]>;
  const answer = (change: Row) => ({ ...reply, body: { ...body, ...change } }) as typeof reply;
  const [topic] = body['topics'] ?? [];

  if (request.op === Op.topicList && topic?.['topic'] === 'orders')
    return answer({ topics: [widened(topic), ...copiesOf(topic, TOPICS - 1, (at) => ({ topic: `t${at}` }))] });
  if (request.op === Op.groupList) {
    const others = copiesOf(body['groups']?.[0], GROUPS - 1, (at) => ({ group: `g${at}`, lag: 0 }));
    return answer({ groups: [...(body['groups'] ?? []), ...others] });
  }
  return request.op === Op.groupLag || request.op === Op.groupDescribe ? answer(widened(body)) : reply;
};

let sources: Sources;
beforeAll(async () => {
  const cluster = new FakeCluster();
  await cluster.withTopic('orders', 1);
  for (const brokerName of ['a', 'b']) await cluster.commit('billing', 'orders', brokerName, 0, 0);
  sources = sourcesOf(intercepted(cluster.port(), multiply));

  // Rates need two lists.
  await sources.lists.topics.fresh();
  cluster.clock.advance(2_000);
  await sources.lists.topics.fresh();
  await sources.backlogs.complete((await sources.lists.groups.get()).value.groups.values());
}, 60_000);

const FIELDS = { topic: 'orders', group: 'billing', text: 'g', brokerName: 'a', queueId: '0', offset: '0' };

test.each(PAGE_NAMES)('%s answers', async (name) => {
  // Without a group, this page lists all groups.
  const fields = name === 'deadLetters' ? {} : FIELDS;
  const outcome = await answerPage(sources, name, query(fields)).catch((error: unknown) => error);

  // A page may refuse, such as for a message that does not exist. A long list is sent in pages.
  if (outcome instanceof Refusal || outcome instanceof LedgerError) return;
  if (outcome instanceof Error) throw outcome;
  expect(JSON.stringify(outcome).length).toBeLessThan(100_000);
});

test('the pages have met all the rows', async () => {
  const page = (name: string) => answerPage(sources, name, query(FIELDS));
  const queues = { total: 2 * QUEUES };

  expect(await page('topic')).toMatchObject({ queues: { ...queues, rows: { 0: { messagesPerS: 0 } } } });
  expect(await page('group')).toMatchObject({ queues });
  expect(await page('overview')).toMatchObject({ topics: TOPICS, groups: GROUPS });
});
