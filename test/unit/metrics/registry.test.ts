import { describe, expect, test, vi } from 'vitest';
import { NodeClock } from '../../../src/io/node/clock.ts';
import { nodeIo } from '../../../src/io/node/io.ts';
import { BucketCounts } from '../../../src/metrics/bucket-counts.ts';
import { METRIC_NAMES, metricOf } from '../../../src/metrics/definitions.ts';
import { MAX_SERIES_PER_METRIC, MetricsRegistry } from '../../../src/metrics/registry.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';
import { pageText } from '../../tools/support/page-text.ts';

const identity = { cluster: 'c', brokerName: 'a', replicaId: 2 };
const BASE = 'node_type="broker",cluster="c",node_id="a",replica_id="2"';

/**
 * RocketMQ 5.x names (its PopConsumerService, proxy and timers excluded) with the labels that its dashboards select by.
 */
const ROCKETMQ_LABELS: Readonly<Record<string, readonly string[]>> = {
  rocketmq_messages_in_total: ['topic', 'message_type', 'is_system'],
  rocketmq_throughput_in_total: ['topic', 'message_type', 'is_system'],
  rocketmq_messages_out_total: ['topic', 'consumer_group', 'is_system', 'is_retry'],
  rocketmq_send_to_dlq_messages_total: ['consumer_group', 'topic', 'is_system'],
  rocketmq_throughput_out_total: ['topic', 'consumer_group', 'is_system', 'is_retry'],
  rocketmq_message_size: ['topic', 'message_type', 'is_system'],
  rocketmq_rpc_latency_milliseconds: ['protocol_type', 'request_code', 'response_code', 'is_long_polling', 'result'],
  rocketmq_processor_watermark: ['processor'],
  rocketmq_broker_permission: [],
  rocketmq_topic_number: [],
  rocketmq_consumer_group_number: [],
  rocketmq_consumer_connections: [
    'consumer_group',
    'language',
    'version',
    'consume_mode',
    'protocol_type',
    'is_system',
  ],
  rocketmq_consumer_lag_messages: ['consumer_group', 'topic', 'is_retry', 'is_system'],
  rocketmq_consumer_lag_latency_milliseconds: ['consumer_group', 'topic', 'is_retry', 'is_system'],
  rocketmq_storage_size_bytes: ['storage_type', 'storage_medium'],
  rocketmq_delay_message_latency_seconds: ['topic'],
  rocketmq_finish_message_latency_milliseconds: ['topic'],
  rocketmq_topic_create_execution_time_milliseconds: [],
  rocketmq_timer_dequeue_latency_milliseconds: [],
  rocketmq_storage_flush_behind_bytes: ['storage_type', 'storage_medium'],
  rocketmq_storage_dispatch_behind_bytes: ['storage_type', 'storage_medium'],
};

describe('metrics', () => {
  test('metrics: the names and labels of RocketMQ 5 are kept, ours start with ledgermq_', () => {
    for (const [name, labels] of Object.entries(ROCKETMQ_LABELS)) {
      expect(METRIC_NAMES, name).toContain(name);
      expect(metricOf(name as never).labels, name).toEqual(labels);
    }
    for (const name of METRIC_NAMES) expect(name).toMatch(/^(rocketmq|ledgermq)_[a-z_]+$/);
    for (const name of METRIC_NAMES.filter((known) => metricOf(known).type === 'counter'))
      expect(name).toMatch(/_total$/);
  });

  test('metrics: every name of the table is in the scrape with type and help', async () => {
    const text = pageText(await new MetricsRegistry(identity).scrape());
    for (const name of METRIC_NAMES) {
      expect(text).toContain(`# TYPE ${name} ${metricOf(name).type}\n`);
      expect(text).toContain(`# HELP ${name} `);
    }
  });

  test('metrics: memory, processor time and event loop come besides', async () => {
    const text = pageText(await new MetricsRegistry(identity, nodeIo()).scrape());
    expect(text).toContain('nodejs_eventloop_lag_p99_seconds');
    expect(text).toContain('process_resident_memory_bytes');
    expect(text).not.toMatch(/^# TYPE \w+_total gauge$/m);
  });

  test('metrics: a scrape that waited behind a stall of the event loop says it', async () => {
    const metrics = new MetricsRegistry(identity, nodeIo());
    const stalledUntil = performance.now() + 300;
    while (performance.now() < stalledUntil) Math.random();
    const text = pageText(await metrics.scrape());
    expect(Number(/^nodejs_eventloop_lag_max_seconds\{.*\} (.*)$/m.exec(text)?.[1])).toBeGreaterThan(0.25);
  });

  test('a metric that nothing reports has no series, and is known', async () => {
    const metrics = new MetricsRegistry(identity);
    metrics.value('ledgermq_raft_term', () => 7);
    const text = pageText(await metrics.scrape());
    expect(text).toContain(`ledgermq_raft_term{${BASE}} 7`);
    expect(text).not.toContain('ledgermq_raft_commit_index{');
    expect(metrics.withoutSource()).not.toContain('ledgermq_raft_term');
    expect(metrics.withoutSource()).toContain('ledgermq_raft_commit_index');
  });

  test('values are read at the scrape; series of a deleted topic end', async () => {
    const topics = new Map([
      ['keep', 1],
      ['drop', 2],
    ]);
    const metrics = new MetricsRegistry(identity);
    metrics.source('rocketmq_messages_in_total', (emit) => {
      for (const [topic, count] of topics) emit(count, topic, 'normal', 'false');
    });
    expect(pageText(await metrics.scrape())).toContain(
      `topic="drop",message_type="normal",is_system="false",${BASE}} 2`,
    );
    topics.delete('drop');
    topics.set('keep', 5);
    const text = pageText(await metrics.scrape());
    expect(text).not.toContain('topic="drop"');
    expect(text).toContain(`topic="keep",message_type="normal",is_system="false",${BASE}} 5`);
  });

  test('several sources of one metric add up to its series', async () => {
    const metrics = new MetricsRegistry(identity);
    metrics.source('ledgermq_raft_peer_match_index', (emit) => emit(1, '1'));
    metrics.source('ledgermq_raft_peer_match_index', (emit) => emit(3, '3'));
    const text = pageText(await metrics.scrape());
    expect(text).toContain('peer="1"');
    expect(text).toContain('peer="3"');
  });

  test('histograms show counts that others keep: cumulative, with sum and count', async () => {
    const counts = new BucketCounts([1, 10, 100]);
    counts.observe(1);
    counts.observe(5, 3);
    counts.observe(1000);
    const metrics = new MetricsRegistry(identity);
    metrics.histogram('ledgermq_log_write_bytes', (emit) => emit(counts));
    const text = pageText(await metrics.scrape());
    expect(text).toContain(`ledgermq_log_write_bytes_bucket{le="1",${BASE}} 1`);
    expect(text).toContain(`ledgermq_log_write_bytes_bucket{le="10",${BASE}} 4`);
    expect(text).toContain(`ledgermq_log_write_bytes_bucket{le="100",${BASE}} 4`);
    expect(text).toContain(`ledgermq_log_write_bytes_bucket{le="+Inf",${BASE}} 5`);
    expect(text).toContain(`ledgermq_log_write_bytes_sum{${BASE}} 1016`);
    expect(text).toContain(`ledgermq_log_write_bytes_count{${BASE}} 5`);
  });

  test('a metric has a bounded number of series', async () => {
    const metrics = new MetricsRegistry(identity);
    metrics.source('ledgermq_gateway_errors_total', (emit) => {
      for (let at = 0; at < MAX_SERIES_PER_METRIC + 10; at++) emit(1, String(at));
    });
    const text = pageText(await metrics.scrape());
    expect(text.match(/^ledgermq_gateway_errors_total\{/gm)).toHaveLength(MAX_SERIES_PER_METRIC);
    // What is not there is said, once a scrape.
    expect(text).toContain(`ledgermq_metrics_left_out_series{${BASE}} 10\n`);
    expect(pageText(await metrics.scrape())).toContain(`ledgermq_metrics_left_out_series{${BASE}} 10\n`);
  });

  test('label values are escaped, and counters with the same labels are added', async () => {
    const metrics = new MetricsRegistry(identity);
    for (const count of [2, 3]) metrics.source('ledgermq_gateway_errors_total', (emit) => emit(count, 'a"b\\c\nd'));
    metrics.value('ledgermq_raft_term', () => Number.POSITIVE_INFINITY);
    const text = pageText(await metrics.scrape());
    expect(text.match(/^ledgermq_gateway_errors_total\{\w+=(.*)$/m)?.[1]).toBe(`"a\\"b\\\\c\\nd",${BASE}} 5`);
    expect(text).toContain(`ledgermq_raft_term{${BASE}} +Inf\n`);
  });

  test('many series take many turns, but metrics without labels and each histogram show one moment', async () => {
    const clock = new NodeClock();
    const counts = new BucketCounts([1]);
    const defer = vi.spyOn(clock, 'defer').mockImplementation((resume) => {
      counts.observe(1);
      setImmediate(resume);
    });
    const metrics = new MetricsRegistry(identity, { scheduler: countingScheduler(clock, 4_000) });
    const gauges = METRIC_NAMES.filter((name) => metricOf(name).type === 'gauge' && metricOf(name).labels.length === 0);
    const plain = gauges.filter((name) => name !== 'ledgermq_metrics_left_out_series');
    for (const name of plain) metrics.value(name, () => counts.count);
    metrics.histogram('rocketmq_message_size', (emit) => {
      for (let at = 0; at < 5_000; at++) emit(counts, `t${at}`, 'normal', 'false');
    });
    const text = pageText(await metrics.scrape());
    expect(defer.mock.calls.length).toBeGreaterThan(5);
    const moments = plain.map((name) => new RegExp(`^${name}\\{.*\\} (\\d+)$`, 'm').exec(text)?.[1]);
    expect([...new Set(moments)]).toEqual([expect.any(String)]);
    const values = Array.from(text.matchAll(/^rocketmq_message_size_\w+\{.*\} (\d+)$/gm), ([, value]) => value);
    expect([values.length, new Set(values).size]).toEqual([20_000, 1]);
  });

  test('a source that yields is read over several turns', async () => {
    const clock = new NodeClock();
    const defer = vi.spyOn(clock, 'defer');
    const metrics = new MetricsRegistry(identity, { scheduler: countingScheduler(clock, 40_000) });
    const turns = new Set<number>();
    metrics.source('rocketmq_messages_in_total', function* (emit) {
      for (let at = 0; at < 10_000; at++) {
        turns.add(defer.mock.calls.length);
        yield emit(1, `t${at}`, 'normal', 'false');
      }
    });
    expect(pageText(await metrics.scrape()).match(/^rocketmq_messages_in_total\{/gm)).toHaveLength(10_000);
    expect([turns.size > 2, turns.size < 20]).toEqual([true, true]);
  });

  test('concurrent scrapes share a page, but none that was begun before their call', async () => {
    const metrics = new MetricsRegistry(identity, { scheduler: countingScheduler(new NodeClock(), 4_000) });
    const late: Promise<readonly Uint8Array[]>[] = [];
    const steps: string[] = [];
    let builds = 0;
    metrics.value('rocketmq_topic_number', () => {
      steps.push('begin');
      if (builds === 0) late.push(metrics.scrape(), metrics.scrape());
      return ++builds;
    });
    metrics.source('rocketmq_messages_in_total', function* (emit) {
      for (let at = 0; at < 20_000; at++) yield emit(1, `t${at}`, 'normal', 'false');
      steps.push('end');
    });
    const early = await Promise.all([metrics.scrape(), metrics.scrape()]);
    const pages = [...early, ...(await Promise.all(late))];
    expect(pages.map((page) => /^rocketmq_topic_number\{.*\} (\d)$/m.exec(pageText(page))?.[1])).toEqual([
      '1',
      '1',
      '2',
      '2',
    ]);
    expect(steps).toEqual(['begin', 'end', 'begin', 'end']);
  });

  test('a scrape that fails does not spoil the next', async () => {
    const metrics = new MetricsRegistry(identity);
    const read = vi
      .fn(() => 7)
      .mockImplementationOnce(() => {
        throw new Error('defect');
      });
    metrics.value('rocketmq_topic_number', read);
    await expect(metrics.scrape()).rejects.toThrow('defect');
    expect(pageText(await metrics.scrape())).toContain(`rocketmq_topic_number{${BASE}} 7\n`);
  });

  test('a large metric is encoded in small parts', async () => {
    const metrics = new MetricsRegistry(identity);
    metrics.source('rocketmq_messages_in_total', (emit) => {
      for (let at = 0; at < 10_000; at++) emit(1, `ü${at}`, 'normal', 'false');
    });
    const parts = await metrics.scrape();
    expect(Math.max(...parts.map(({ length }) => length))).toBeLessThan(100_000);
    expect(pageText(parts).match(/topic="ü\d+"/g)?.length).toBe(10_000);
  });

  test('a label too few is a broken program', async () => {
    const metrics = new MetricsRegistry(identity);
    metrics.source('rocketmq_messages_in_total', (emit) => emit(1, 'topic'));
    await expect(metrics.scrape()).rejects.toThrow('one value a label');
    expect(() => metrics.value('rocketmq_messages_in_total', () => 1)).toThrow('needs a source');
  });
});
