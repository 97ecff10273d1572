import { describe, expect, test } from 'vitest';
import type { QueueState } from '../../../../src/broker/admin/topics/state/topics.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import type { BucketCounts } from '../../../../src/metrics/bucket-counts.ts';
import { METRIC_NAMES, metricOf } from '../../../../src/metrics/definitions.ts';
import { MAX_SERIES_PER_METRIC } from '../../../../src/metrics/registry.ts';
import { BrokerCounters } from '../../../../src/server/monitoring/broker-counters.ts';
import { ServerMetrics } from '../../../../src/server/monitoring/server-metrics.ts';
import type { Server } from '../../../../src/server.ts';
import { pageText } from '../../../tools/support/page-text.ts';
import { metricValue, STEADY_LEADER, TestGroup } from '../../../tools/support/server/group.ts';

const NOTHING_YET = {
  state: 'recovering',
  missing: [],
  recovered: null,
  stateMachine: null,
  replica: null,
  broker: null,
  gateway: null,
} as const;

describe('metrics of a server', () => {
  test('metrics: every metric of the table has a source, and the page is there before anything else is', async () => {
    const group = await TestGroup.make();
    await using _ = group;
    const metrics = new ServerMetrics(group.config(1), nodeIo(), () => undefined);
    metrics.watch(NOTHING_YET);
    expect(metrics.withoutSource()).toEqual([]);
    const text = pageText(await metrics.scrape());
    for (const name of METRIC_NAMES) expect(text).toContain(`# TYPE ${name} ${metricOf(name).type}\n`);
    expect(metricValue(text, 'ledgermq_raft_is_leader')).toBe(0);
    expect(metricValue(text, 'ledgermq_raft_commit_index')).toBeNaN();
  });

  test('metrics: three replicas show what was produced and consumed, one leader, and no series of what was deleted', async () => {
    await using group = await TestGroup.make();
    group.flags = STEADY_LEADER;
    await group.start(1, 2, 3);
    await group.ready();
    await using client = new LedgerClient({ endpoints: group.endpoints() });
    await client.admin().createTopic('orders', { queues: 2 });
    await client.admin().createTopic('doomed', { queues: 1 });
    const producer = client.producer();
    const send = (topic: string, count: number) =>
      Promise.all(Array.from({ length: count }, (_, at) => producer.send({ topic, body: `message ${at}` })));
    await send('orders', 100);
    await Promise.all(
      [1, 2, 3, 4, 5, 5, 5].map((n) => producer.send({ topic: 'doomed', body: 'x', dedupKey: `key ${n}` })),
    );
    const consumer = client.consumer({ group: 'billing', topics: ['orders'], consumeFromWhere: 'first' });
    let consumed = 0;
    for await (const message of consumer) {
      if (++consumed === 100) break;
      await message.ack();
    }
    await consumer.close();

    const pages = await Promise.all([1, 2, 3].map((id) => group.get(id, '/metrics').then(({ text }) => text)));
    for (const page of pages) {
      const shown = [...page.matchAll(/^# TYPE ((?:rocketmq|ledgermq)_\w+) /gm)].map((match) => match[1]);
      expect(new Set(shown)).toEqual(new Set(METRIC_NAMES));
      expect(shown).toHaveLength(METRIC_NAMES.length);
      expect(page).toContain('nodejs_eventloop_lag_p99_seconds');
      expect(metricValue(page, 'ledgermq_raft_has_leader')).toBe(1);
      expect(metricValue(page, 'ledgermq_raft_commit_index')).toBeGreaterThan(3);
      expect(metricValue(page, 'ledgermq_log_written_bytes_total')).toBeGreaterThan(4096);
      expect(metricValue(page, 'ledgermq_log_write_seconds_count')).toBeGreaterThan(0);
      expect(metricValue(page, 'ledgermq_disk_free_bytes')).toBeGreaterThan(0);
      expect(metricValue(page, 'ledgermq_disk_poisoned')).toBe(0);
      expect(metricValue(page, 'ledgermq_log_recovery_seconds')).toBeGreaterThanOrEqual(0);
      expect(metricValue(page, 'rocketmq_topic_number')).toBe(2);
      expect(
        metricValue(page, 'ledgermq_log_size_bytes', { storage_type: 'local', storage_medium: 'disk' }),
      ).toBeGreaterThan(4096);
      expect(
        metricValue(page, 'rocketmq_storage_size_bytes', { storage_type: 'local', storage_medium: 'disk' }),
      ).toBeGreaterThan(4096);
    }
    expect(pages.reduce((sum, page) => sum + metricValue(page, 'ledgermq_raft_is_leader'), 0)).toBe(1);
    const leader = pages.findIndex((page) => metricValue(page, 'ledgermq_raft_is_leader') === 1) + 1;
    const page = pages[leader - 1] as string;
    expect(
      metricValue(page, 'rocketmq_messages_in_total', { topic: 'orders', message_type: 'normal', is_system: 'false' }),
    ).toBe(100);
    expect(metricValue(page, 'rocketmq_message_size_count', { topic: 'orders' })).toBe(100);
    expect(
      metricValue(page, 'rocketmq_messages_out_total', { topic: 'orders', consumer_group: 'billing' }),
    ).toBeGreaterThanOrEqual(100);
    // The loop ended while it handled the hundredth message. That one is not completed, so the group lags by it.
    expect(metricValue(page, 'rocketmq_consumer_lag_messages', { topic: 'orders', consumer_group: 'billing' })).toBe(1);
    expect(
      metricValue(page, 'rocketmq_consumer_lag_latency_milliseconds', { topic: 'orders', consumer_group: 'billing' }),
    ).toBeGreaterThanOrEqual(0);
    expect(
      metricValue(page, 'rocketmq_rpc_latency_milliseconds_count', { request_code: 'send', result: 'success' }),
    ).toBeGreaterThan(0);
    expect(metricValue(page, 'rocketmq_rpc_latency_milliseconds_count', { request_code: 'pull' })).toBeGreaterThan(0);
    expect(metricValue(page, 'rocketmq_topic_create_execution_time_milliseconds_count')).toBe(2);
    expect(metricValue(page, 'rocketmq_consumer_group_create_execution_time_milliseconds_count')).toBe(1);
    expect(
      metricValue(page, 'rocketmq_producer_connections', { language: 'ledgermq-node', protocol_type: 'native' }),
    ).toBe(1);
    expect(metricValue(page, 'rocketmq_broker_permission')).toBe(6);
    expect(metricValue(page, 'ledgermq_gateway_frames_in_total')).toBeGreaterThan(5);
    expect(metricValue(page, 'ledgermq_gateway_bytes_in_total')).toBeGreaterThan(100 * 'message 00'.length);
    expect(metricValue(page, 'ledgermq_raft_peer_match_index')).toBeGreaterThan(0);
    expect(metricValue(page, 'ledgermq_log_hot_reads_total')).toBeGreaterThan(0);
    expect(metricValue(page, 'ledgermq_broker_rebalances_total', { consumer_group: 'billing' })).toBeGreaterThan(0);
    expect(metricValue(page, 'rocketmq_messages_in_total', { topic: 'doomed' })).toBe(7);
    const dedup = ['keys', 'keys_limit', 'duplicates_total'].map((name) =>
      metricValue(page, `ledgermq_dedup_${name}`, { topic: 'doomed' }),
    );
    expect(dedup).toEqual([5, 800_000, 2]);
    // Followers received nothing from clients, and do not report metrics that only the leader knows.
    const follower = pages[leader % 3] as string;
    expect(metricValue(follower, 'rocketmq_messages_in_total')).toBeNaN();
    expect(metricValue(follower, 'rocketmq_consumer_lag_messages')).toBeNaN();

    await send('orders', 5);
    await client.admin().deleteTopic('doomed');
    await expect(producer.send({ topic: 'doomed', body: 'late' })).rejects.toThrow();
    const { text: after } = await group.get(leader, '/metrics');
    expect(metricValue(after, 'rocketmq_messages_in_total', { topic: 'orders' })).toBe(105);
    expect(metricValue(after, 'rocketmq_consumer_lag_messages', { topic: 'orders', consumer_group: 'billing' })).toBe(
      6,
    );
    expect(
      metricValue(after, 'rocketmq_consumer_lag_latency_milliseconds', { topic: 'orders' }),
    ).toBeGreaterThanOrEqual(0);
    expect(metricValue(after, 'ledgermq_raft_commit_index')).toBeGreaterThan(
      metricValue(page, 'ledgermq_raft_commit_index'),
    );
    expect(after).not.toContain('doomed');
  });

  test('metrics: a disk that does not answer how old a backlog is does not hold up the page that would say so', async () => {
    await using group = await TestGroup.make();
    group.flags = STEADY_LEADER;
    await group.start(1, 2, 3);
    await group.ready();
    await using client = new LedgerClient({ endpoints: group.endpoints() });
    await client.admin().createTopic('orders', { queues: 1 });
    const producer = client.producer();
    for (let at = 0; at < 3; at++) await producer.send({ topic: 'orders', body: `message ${at}` });
    const consumer = client.consumer({ group: 'billing', topics: ['orders'], consumeFromWhere: 'first' });
    for await (const _ of consumer) break;
    await consumer.close();
    await producer.send({ topic: 'orders', body: 'left' });
    const [id, server] = [...group.servers].find(([, { broker }]) => broker?.ready === true) as [number, Server];
    const lag = /^rocketmq_consumer_lag_messages\{.*"billing".*\} [1-9]/m;
    await group.until(id, '/metrics', ({ text }) => lag.test(text));
    const queue = server.stateMachine?.topics.named('orders')?.queues[0] as QueueState;
    queue.readUnits = () => new Promise(() => {});
    // Until the read returns, the last known lag is reported.
    for (let scrape = 0; scrape < 2; scrape++) expect((await group.get(id, '/metrics')).text).toMatch(lag);
  });

  test("metrics: a stream's waiting retries count for their first topic", async () => {
    await using group = await TestGroup.make();
    group.flags = STEADY_LEADER;
    await group.start(1, 2, 3);
    await group.ready();
    await using client = new LedgerClient({ endpoints: group.endpoints(), logger: false });
    await client.admin().createTopic('orders', { queues: 1 });
    for (const body of ['a', 'b']) await client.producer().send({ topic: 'orders', body });
    await client
      .consumer({ group: 'sms', topic: 'orders', consumeFromWhere: 'first', handler: () => 'RECONSUME_LATER' })
      .start();
    const [id] = [...group.servers].find(([, { broker }]) => broker?.ready === true) as [number, Server];
    const labels = { topic: 'orders', consumer_group: 'sms' };
    await group.until(
      id,
      '/metrics',
      ({ text }) => metricValue(text, 'ledgermq_consumer_retrying_messages', labels) === 2,
    );
  });

  test('metrics: the leader alone shows the quota of results, with its cap before the first packing', async () => {
    await using group = await TestGroup.make();
    group.flags = { ...STEADY_LEADER, segmentBytes: '16MiB', retentionBytes: '100MiB' };
    await group.start(1, 2, 3);
    await group.ready();
    const [id] = [...group.servers].find(([, { broker }]) => broker?.ready === true) as [number, Server];
    await group.until(id, '/metrics', ({ text }) => metricValue(text, 'ledgermq_results_quota_bytes') === 5 * 2 ** 20);
    expect(metricValue((await group.get((id % 3) + 1, '/metrics')).text, 'ledgermq_results_quota_bytes')).toBeNaN();
  });

  test('metrics: a client cannot make series by naming groups that do not exist', () => {
    const topics = new Set(['orders']);
    const counters = new BrokerCounters(
      { hasTopic: (topic) => topics.has(topic), hasGroup: (name) => name === 'billing' },
      () => undefined,
    );
    for (let at = 0; at < 1000; at++) counters.messagesOut('orders', `made-up-${at}`, 1, 10);
    counters.messagesOut('orders', 'billing', 2, 20);
    expect([...(counters.topicsOut.get('orders')?.keys() ?? [])]).toEqual(['', 'billing']);
    expect(counters.topicsOut.get('orders')?.get('')).toEqual({
      messages: 1000,
      bytes: 10_000,
      filtered: 0,
      filteredBytes: 0,
      expired: 0,
    });
  });

  test('metrics: counters of deleted topics and groups are dropped, also when nobody scrapes', () => {
    let live = 0;
    const counters = new BrokerCounters(
      { hasTopic: (topic) => topic === `t-${live}`, hasGroup: () => false },
      () => undefined,
    );
    for (; live < MAX_SERIES_PER_METRIC + 10; live++) counters.messagesIn(`t-${live}`, 1, 1);
    expect(counters.topicsIn.size).toBeLessThanOrEqual(MAX_SERIES_PER_METRIC);
    counters.groupChanged('gone');
    counters.forgetDeleted();
    expect([counters.topicsIn.size, counters.rebalances.size]).toEqual([0, 0]);
  });

  test('latencies are kept by outcome', () => {
    const counters = new BrokerCounters({ hasTopic: () => true, hasGroup: () => true }, () => undefined);
    counters.sendLatencyMs(2, 0);
    counters.sendLatencyMs(2, 22);
    counters.pullLatencyMs(4, true);
    expect([...counters.sendMs.keys()]).toEqual([0, 22]);
    expect((counters.sendMs.get(0) as BucketCounts).count).toBe(1);
    expect([counters.pullMs.count, counters.longPullMs.count]).toEqual([0, 1]);
  });
});
