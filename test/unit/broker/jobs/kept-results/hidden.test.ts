import { expect, test } from 'vitest';
import { formatMessageId } from '../../../../../src/protocol/message-id.ts';
import { RESULTS_TOPICS } from '../../../../../src/protocol/names.ts';
import { isSend, Op, type RequestOp } from '../../../../../src/protocol/operations.ts';
import { batchIdHigh, batchIdLow } from '../../../../../src/protocol/record-batch.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { REQUESTS } from '../../../../tools/support/protocol/samples.ts';
import { deletedTopic, newTopic } from '../../../../tools/support/topic-requests.ts';
import { idOf, JOBS, LARGE, Results } from './results.ts';

/** The gateway answers these. All other protocols, the dashboard and exports consist of the remaining requests. */
const OF_GATEWAY: readonly number[] = [Op.hello, Op.authenticate, Op.relay];

/** Without logins, so that no permission hides a way in. */
async function withPacked(): Promise<Results> {
  const jobs = new Results();
  await jobs.finish(0, '"secret"');
  await jobs.finish(1, LARGE);
  await jobs.pass(4);
  expect(jobs.packed).toBe(2);
  return jobs;
}

/** The sample request for the first message of a topic. */
function aimedAt(topic: string, value: unknown, field = ''): unknown {
  if (value === 't') return topic;
  if (field === 'queueId' || field === 'offset') return 0;
  if (Array.isArray(value)) return value.map((each) => aimedAt(topic, each));
  if (value?.constructor !== Object) return value;
  return Object.fromEntries(Object.entries(value as object).map(([name, each]) => [name, aimedAt(topic, each, name)]));
}

async function answersFor(topic: string): Promise<Record<string, string>> {
  const jobs = await withPacked();
  const batch = makeBatch();
  const answers: Record<string, string> = {};
  for (const [name, op] of Object.entries(Op) as [string, RequestOp][]) {
    if (OF_GATEWAY.includes(op) || op === Op.retentionSet) continue;
    const session = jobs.broker.session();
    const body = isSend(op)
      ? { ...REQUESTS[op], oneWay: false, parts: [{ topic, queueId: 0, sizeBytes: batch.length }] }
      : aimedAt(topic, REQUESTS[op]);
    const id = jobs.broker.request(session, op, body as never, isSend(op) ? batch : undefined);
    await jobs.settle();
    answers[name] = JSON.stringify([session.answers.get(id), session.raws.get(id)?.length]).replaceAll(topic, 'TOPIC');
  }
  expect([jobs.packed, await jobs.results(0, 1)]).toEqual([2, ['"secret"', LARGE]]);
  return answers;
}

test.each(RESULTS_TOPICS)('every request takes %s for a topic that does not exist', async (topic) => {
  expect(await answersFor(topic)).toEqual(await answersFor(topic.replace('RESULTS', 'MISSING')));
});

test('no id, key, number or list leads to the topics, before or after retention has copied them', async () => {
  const jobs = await withPacked();
  const { topics } = jobs.state;
  const entries = jobs.broker.replica.positions.map((_, at) => jobs.broker.replica.entry(at + 1));
  const batches = entries.filter(({ topicId }) => topics.isHidden(topicId));
  expect(batches).toHaveLength(2);

  for (let trims = 0; trims < 2; trims++) {
    for (const { body, topicId } of batches) {
      const id = formatMessageId({ high: batchIdHigh(body, 0), low: batchIdLow(body, 0) });
      expect(await jobs.ask(Op.messageGet, { id, topic: '', queueId: 0, offset: 0 })).toBe('MESSAGE_NOT_FOUND');
      expect(await jobs.ask(Op.topicList, { topics: [], number: topicId })).toMatchObject({ topics: [] });
    }
    const search = {
      key: `1:g:${idOf(0).slice(0, -1)}`,
      isDedupKey: false,
      from: 0,
      fromTimeMs: 0,
      toTimeMs: Number.MAX_SAFE_INTEGER,
    };
    expect(await jobs.ask(Op.keyTopics, search)).toEqual({ topics: [] });
    const lists = [
      await jobs.ask(Op.topicList, { topics: [] }),
      await jobs.ask(Op.retentionList, {}),
      await jobs.ask(Op.diagnose, {}),
    ];
    expect(JSON.stringify(lists)).not.toContain('RESULTS');
    await jobs.pass(4);
  }
  expect([topics.count, topics.queueCount]).toEqual([2, 3]);
});

test('a result belongs to its topic and group, and not to a topic that is created again', async () => {
  const jobs = await withPacked();
  const read = (place: object) => jobs.ask(Op.jobNote, { ...JOBS, ...place, id: idOf(0), kind: 'result' });
  expect([await read({}), await read({ topic: 'clicks' }), await read({ group: 'h' })]).toEqual([
    { json: '"secret"' },
    {},
    {},
  ]);

  await jobs.finish(2, '2');
  await jobs.ask(Op.topicPut, deletedTopic(jobs.broker, 'jobs'));
  expect(await read({})).toBe('TOPIC_NOT_FOUND');
  await jobs.ask(Op.topicPut, newTopic(jobs.broker, 'jobs'));
  await jobs.pass(4);
  expect([await read({}), jobs.packed, jobs.state.keptResults.lost]).toEqual([{}, 2, null]);
});
