import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LedgerClient } from '../../../../src/index.ts';
import { metricValue, STEADY_LEADER, TestGroup } from '../../../tools/support/server/group.ts';

/** Metrics beyond plain sends: transactions, delays, members and the digest, on three replicas. */
let group: TestGroup;
let client: LedgerClient;
let leader = 0;
beforeAll(async () => {
  group = await TestGroup.make();
  group.flags = STEADY_LEADER;
  await group.start(1, 2, 3);
  await group.ready();
  client = new LedgerClient({ endpoints: group.endpoints() });
  for (const id of [1, 2, 3]) {
    const page = await group.until(
      id,
      '/metrics',
      ({ text }) => metricValue(text, 'ledgermq_broker_feature_level') >= 3,
    );
    if (metricValue(page, 'ledgermq_raft_is_leader') === 1) leader = id;
  }
});
afterAll(async () => {
  await client.close();
  await group[Symbol.asyncDispose]();
});

const page = async (replicaId = leader): Promise<string> => (await group.get(replicaId, '/metrics')).text;

/** A page is collected over several turns, so the first one that shows a change may have older values, too. */
async function pageAfter(isReached: (text: string) => boolean): Promise<string> {
  await group.until(leader, '/metrics', ({ text }) => isReached(text));
  return page();
}

describe('metrics of features', () => {
  test('transactions: committed, rolled back and their time, by topic, at the leader alone', async () => {
    await client.admin().createTopic('pay', { queues: 1 });
    const producer = client.transactionProducer({ group: 'payers', checkLocalTransaction: async () => 'unknown' });
    for (const outcome of ['commit', 'commit', 'rollback'] as const) {
      await producer.sendInTransaction({ topic: 'pay', body: outcome }, async () => outcome);
    }
    const open = await producer.begin({ topic: 'pay', body: 'open' });
    const text = await page();
    expect(metricValue(text, 'rocketmq_commit_messages_total', { topic: 'pay' })).toBe(2);
    expect(metricValue(text, 'rocketmq_rollback_messages_total', { topic: 'pay' })).toBe(1);
    expect(metricValue(text, 'ledgermq_transaction_milliseconds_count', { topic: 'pay' })).toBe(3);
    // RocketMQ reports commits alone, in seconds.
    expect(metricValue(text, 'rocketmq_finish_message_latency_milliseconds_count', { topic: 'pay' })).toBe(2);
    expect(metricValue(text, 'rocketmq_half_messages')).toBe(1);
    expect(metricValue(text, 'ledgermq_transactions_discarded_total')).toBe(0);
    expect(metricValue(await page((leader % 3) + 1), 'rocketmq_commit_messages_total')).toBeNaN();
    expect(metricValue(text, 'ledgermq_transaction_unanswered_seconds')).toBe(0);
    const checked = await producer.begin({ topic: 'pay', body: 'checked' }, { checkImmunityTimeInSeconds: 0 });
    await pageAfter((later) => metricValue(later, 'ledgermq_transaction_unanswered_seconds') > 0);
    await checked.rollback();
    await open.rollback();
    expect(metricValue(await page(), 'rocketmq_rollback_messages_total', { topic: 'pay' })).toBe(3);
    await producer.close();
    await client.admin().deleteTopic('pay');
    expect(await page()).not.toContain('topic="pay"');
  });

  test('pops: consumers, and messages that wait, are in progress, wait for a retry, are postponed or dead', async () => {
    await client.admin().createTopic('jobs', { queues: 1 });
    await client.producer().sendBatch(Array.from({ length: 10 }, () => ({ topic: 'jobs', body: 'x' })));
    await using consumer = client.popConsumer({
      group: 'workers',
      topic: 'jobs',
      consumeFromWhere: 'first',
      invisibleMs: 600_000,
    });
    const [, , done, dead, failed, postponed] = await consumer.pop(6);
    await Promise.all([
      done?.ack(),
      dead?.deadLetter(),
      failed?.changeInvisibleTime(300_000),
      postponed?.giveBack(300_000),
    ]);
    const text = await page();
    const gauge = (name: string, more = {}): number => metricValue(text, name, { consumer_group: 'workers', ...more });
    const parts = [
      'rocketmq_consumer_ready',
      'rocketmq_consumer_inflight',
      'ledgermq_consumer_retrying',
      'rocketmq_consumer_lag',
    ];
    expect(parts.map((name) => gauge(`${name}_messages`))).toEqual([4, 2, 1, 8]);
    expect(gauge('ledgermq_consumer_postponed_messages')).toBe(1);
    expect([
      gauge('ledgermq_consumer_dead_letters'),
      gauge('rocketmq_consumer_connections', { consume_mode: 'pop' }),
    ]).toEqual([1, 1]);
    expect([gauge('ledgermq_consumer_wait_seconds_count'), gauge('ledgermq_consumer_handling_seconds_count')]).toEqual([
      6, 3,
    ]);
    await client.producer().send({ topic: 'jobs', body: 'x' });
    const later = await page();
    const flows = ['arrived', 'ended', 'finished'].map((name) =>
      metricValue(later, `ledgermq_consumer_${name}_messages_total`, { topic: 'jobs' }),
    );
    // The first two count from the first scrape on. The dead letter is not finished.
    expect(flows).toEqual([1, 0, 1]);
    await client.admin().deleteTopic('jobs');
  });

  test('priorities and expiry: the lag of each priority, and skipped messages', async () => {
    const topic = 'ranked';
    await client.admin().createTopic(topic, { priorities: 3 });
    await client.producer().sendBatch([0, 1, 2].map(() => ({ topic, body: 'x' })));
    await client.producer().send({ topic, body: 'x', priority: 1 });
    await client.producer().send({ topic, body: 'x', priority: 2, expiresAt: Date.now() - 3_600_000 });
    await using consumer = client.popConsumer({ group: topic, topic, consumeFromWhere: 'first', invisibleMs: 600_000 });
    expect(await consumer.pop(1)).toMatchObject([{ priority: 1 }]);
    const lagOf = (text: string, priority: string): number =>
      metricValue(text, 'ledgermq_priority_lag_messages', { topic, priority });
    const text = await pageAfter(
      (now) => metricValue(now, 'ledgermq_messages_expired_total', { topic }) === 1 && lagOf(now, '2') === 0,
    );
    expect(['0', '1', '2'].map((priority) => lagOf(text, priority))).toEqual([3, 1, 0]);
    const ageOf = (priority: string): number =>
      metricValue(text, 'ledgermq_priority_lag_latency_milliseconds', { topic, priority });
    expect([ageOf('0') > 0, ageOf('2')]).toEqual([true, 0]);
    await client.admin().deleteTopic(topic);
  });

  test('order by key: blocked keys and their messages', async () => {
    await client.admin().createTopic('keyed', { queues: 1 });
    await client.producer().sendMany([...'aaabb'].map((orderingKey) => ({ topic: 'keyed', body: 'x', orderingKey })));
    await using consumer = client.popConsumer({ group: 'sync', topic: 'keyed', ordered: 'key', invisibleMs: 600_000 });
    const [failed, done] = await consumer.pop();
    await Promise.all([failed?.changeInvisibleTime(300_000), done?.ack()]);
    const text = await page();
    const gauge = (name: string): number =>
      metricValue(text, `ledgermq_consumer_blocked_${name}`, { consumer_group: 'sync' });
    expect([gauge('keys'), gauge('messages')]).toEqual([1, 2]);
    await client.admin().deleteTopic('keyed');
  });

  test('delays: what waits and what got its place, by topic; nothing of it is left when the topic is gone', async () => {
    await client.admin().createTopic('later', { queues: 1 });
    const producer = client.producer();
    for (let at = 0; at < 5; at++) await producer.send({ topic: 'later', body: `${at}`, delayMs: 200 });
    await producer.send({ topic: 'later', body: 'far', delayMs: 3_600_000 });
    const text = await pageAfter((text) => metricValue(text, 'rocketmq_timer_dequeue_total', { topic: 'later' }) === 5);
    expect(metricValue(text, 'rocketmq_timer_enqueue_total', { topic: 'later' })).toBe(6);
    expect(metricValue(text, 'rocketmq_timing_messages')).toBe(1);
    expect(metricValue(text, 'rocketmq_timer_dequeue_latency_milliseconds')).toBe(0);
    expect(metricValue(text, 'ledgermq_delayed_late_milliseconds_count')).toBe(5);
    expect(metricValue(text, 'rocketmq_delay_message_latency_seconds_count', { topic: 'later' })).toBe(6);
    expect(metricValue(text, 'rocketmq_delay_message_latency_seconds_sum', { topic: 'later' })).toBe(3600);
    expect(metricValue(text, 'ledgermq_retention_held_bytes')).toBe(0);
    const follower = await page((leader % 3) + 1);
    expect(metricValue(follower, 'rocketmq_timer_enqueue_total')).toBeNaN();
    expect(metricValue(follower, 'rocketmq_timer_dequeue_latency_milliseconds')).toBeNaN();
    await client.admin().deleteTopic('later');
    expect(await page()).not.toContain('topic="later"');
  });

  test('retries that share a timer count one by one', async () => {
    await client.admin().createTopic('failing', { queues: 1 });
    const waiting = (text: string): number => metricValue(text, 'rocketmq_timing_messages') ?? 0;
    const before = waiting(await group.until(leader, '/metrics', () => true));
    const producer = client.producer();
    await Promise.all(Array.from({ length: 20 }, () => producer.send({ topic: 'failing', body: 'x' })));
    await using consumer = client.consumer({
      group: 'failing',
      topics: ['failing'],
      reconsumeBackoff: 'exponential',
      reconsumeBackoffBaseMs: 3_600_000,
      handler: () => Promise.reject(new Error('down')),
      onError: () => {},
    });
    await consumer.start();
    const enqueued = (text: string): unknown =>
      metricValue(text, 'rocketmq_timer_enqueue_total', { topic: '%RETRY%failing' });
    expect(waiting(await pageAfter((text) => enqueued(text) === 20))).toBe(before + 20);
  });

  test('a topic that goes takes every series with its name along, those of its consumer groups too', async () => {
    await client.admin().createTopic('gone', { queues: 1 });
    await client.producer().send({ topic: 'gone', body: 'x' });
    const consumer = client.consumer({ group: 'gone-readers', topics: ['gone'], consumeFromWhere: 'first' });
    for await (const _ of consumer) break;
    await consumer.close();
    const named = (text: string): Set<string> =>
      new Set([...text.matchAll(/^(\w+?)\{[^\n]*topic="gone"/gm)].map(([, name]) => name ?? ''));
    expect([...named(await page())]).toEqual(
      expect.arrayContaining([
        'rocketmq_messages_in_total',
        'rocketmq_messages_out_total',
        'rocketmq_consumer_lag_messages',
      ]),
    );
    await client.admin().deleteTopic('gone');
    for (const id of [1, 2, 3]) expect([...named(await page(id))]).toEqual([]);
  });

  test('what the replica is, who belongs to the group, and one digest at one index', async () => {
    const pages = await Promise.all([1, 2, 3].map((id) => page(id)));
    for (const text of pages) {
      expect(metricValue(text, 'ledgermq_server_state', { state: 'running' })).toBe(1);
      expect(metricValue(text, 'ledgermq_server_state')).toBe(1);
      expect(metricValue(text, 'ledgermq_raft_members', { role: 'voter' })).toBe(3);
      expect(metricValue(text, 'ledgermq_raft_members', { role: 'learner' })).toBe(0);
      expect(metricValue(text, 'ledgermq_raft_lost_voters')).toBe(0);
      expect(metricValue(text, 'ledgermq_raft_vote_floor_index')).toBe(0);
      expect(metricValue(text, 'ledgermq_disk_below_reserve')).toBe(0);
      expect(metricValue(text, 'ledgermq_metrics_left_out_series')).toBe(0);
      expect(Math.abs(metricValue(text, 'ledgermq_clock_skew_seconds'))).toBeLessThan(1);
    }
    const checkpoints = new Map<number, Set<number>>();
    for (const text of pages) {
      const index = metricValue(text, 'ledgermq_broker_digest_checkpoint_index');
      checkpoints.set(
        index,
        (checkpoints.get(index) ?? new Set()).add(metricValue(text, 'ledgermq_broker_digest_checkpoint')),
      );
    }
    for (const [index, digests] of checkpoints) {
      expect(index).toBeGreaterThanOrEqual(0);
      expect(digests.size).toBe(1);
    }
  });
});
