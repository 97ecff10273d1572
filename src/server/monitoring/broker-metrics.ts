import type { WatchedQueue } from '../../broker/jobs/health/watch.ts';
import { keptResultBytes } from '../../broker/jobs/kept-results/status.ts';
import type { Invisible } from '../../broker/jobs/pop/describe-pops.ts';
import { dedupUseOf } from '../../broker/sending/dedup/service.ts';
import type { Drops } from '../../broker/storage/retention/backlog/state/drops.ts';
import type { BucketCounts } from '../../metrics/bucket-counts.ts';
import type { MetricsRegistry } from '../../metrics/registry.ts';
import { errorCodeOf } from '../../protocol/errors.ts';
import { isReservedTopic, isRetryTopic, isSystemGroup, retryTopicOf } from '../../protocol/names.ts';
import { Perm } from '../../protocol/perm.ts';
import type { ServerView } from '../server-view.ts';
import type { BrokerCounters, TopicOut } from './broker-counters.ts';
import type { FlowTotal } from './flows.ts';
import type { BindGauge, Sampled } from './sampled.ts';

const PROTOCOL = 'native';
/** Client libraries that get series of their own; further ones are counted as `other`. */
const MAX_AGENTS = 32;
const OTHER_AGENT = ['other', 'other'] as const;

type OutMetric =
  | 'rocketmq_messages_out_total'
  | 'rocketmq_throughput_out_total'
  | 'ledgermq_messages_filtered_total'
  | 'ledgermq_filtered_out_bytes_total'
  | 'ledgermq_messages_expired_total';
type PopMetric =
  'rocketmq_consumer_ready_messages' | 'rocketmq_consumer_inflight_messages' | 'ledgermq_consumer_postponed_messages';
type AgentLabels = readonly [language: string, version: string];

const isSystem = (topic: string, group = ''): string => String(isReservedTopic(topic) || isSystemGroup(group));

export function bindBroker(
  registry: MetricsRegistry,
  gauge: BindGauge,
  view: ServerView,
  counters: BrokerCounters,
  sampled: Sampled,
): void {
  const state = () => view.stateMachine;
  gauge('rocketmq_broker_permission', () => permission(view));
  gauge('rocketmq_topic_number', () => state()?.topics.public().length);
  gauge('rocketmq_consumer_group_number', () => state()?.groups.size);
  gauge('rocketmq_half_messages', () => state()?.transactions.halfMessages.size);
  gauge('ledgermq_transaction_unanswered_seconds', () => {
    const nowMs = view.replica?.logTimeMs() ?? 0;
    return Math.max(0, nowMs - (state()?.transactions.halfMessages.oldestCheckedMs() ?? nowMs)) / 1_000;
  });
  counters.transactions.bind(registry);
  gauge('ledgermq_group_mark', () => state()?.setting('groupMark'));
  gauge('ledgermq_forced_removals_total', () => counters.forcedRemovals);
  gauge('ledgermq_broker_queues', () => state()?.topics.queueCount);
  gauge('ledgermq_broker_producers', () => state()?.producers.size);
  gauge('ledgermq_broker_duplicates_total', () => state()?.duplicateBatches);
  gauge('ledgermq_broker_feature_level', () => state()?.featureLevel);
  gauge('ledgermq_broker_newest_feature_level', () => state()?.newestFeatureLevel);
  gauge('ledgermq_broker_state_digest', () => state()?.digest());
  gauge('ledgermq_broker_digest_checkpoint_index', () => state()?.digestCheckpoint?.index);
  gauge('ledgermq_broker_digest_checkpoint', () => state()?.digestCheckpoint?.digest);
  gauge('ledgermq_retention_held_bytes', () => (view.broker?.ready === true ? view.broker.gauges.pinnedBytes : null));
  gauge('ledgermq_log_carried_bytes_total', () => view.broker?.gauges.relocatedBytes);
  gauge('ledgermq_log_carried_batches', () => state()?.relocated.size);
  gauge('ledgermq_log_kept_bytes', () => state()?.retained.bytes);
  gauge('ledgermq_transactions_discarded_total', () => counters.discardedTransactions);
  gauge('rocketmq_timing_messages', () => {
    const { levels, wheel } = state()?.timers ?? { levels: null, wheel: null };
    let waiting = (wheel?.pending ?? 0) + (wheel?.joinedRetries ?? 0);
    for (let level = 1; level <= (levels?.count ?? 0); level++) waiting += levels?.pending(level) ?? 0;
    return waiting;
  });
  gauge('ledgermq_timers_near', () => view.broker?.gauges.nearTimers);
  gauge('ledgermq_timers_near_bytes', () => view.broker?.gauges.nearTimerBytes);
  gauge('rocketmq_timer_dequeue_latency_milliseconds', () => timerLatencyMs(view));
  registry.source('rocketmq_timer_enqueue_total', function* (emit) {
    for (const [topic, { enqueued }] of counters.timers) yield emit(enqueued, topic);
  });
  registry.source('rocketmq_timer_dequeue_total', function* (emit) {
    for (const [topic, { dequeued }] of counters.timers) yield emit(dequeued, topic);
  });
  gauge('ledgermq_delayed_dropped_total', () => state()?.timers.droppedMessages);
  registry.source('ledgermq_broker_rebalances_total', function* (emit) {
    for (const [group, count] of counters.rebalances) yield emit(count, group);
  });
  registry.source('ledgermq_broker_quota_refused_total', (emit) => {
    for (const { kind, name, refused } of view.broker?.quotaUse() ?? []) emit(refused, kind, name);
  });
  registry.source('rocketmq_processor_watermark', (emit) => {
    const gauges = view.broker?.gauges;
    if (gauges === undefined) return;
    emit(gauges.pendingSends, 'send');
    emit(gauges.waiters, 'pull');
    emit(gauges.pendingCommands, 'admin');
  });
  bindTopics(registry, view, counters);
  bindLatencies(registry, counters);
  bindConnections(registry, view);
  bindLags(registry, view, sampled);
  bindPops(registry, view, sampled);
  bindPace(registry, view, counters, sampled);
  bindControls(registry, view);
  bindBacklogs(registry, view);
  bindResults(registry, view);
  bindDedup(registry, view);
  bindSchedules(registry, view);
  bindHealth(registry, view);
}

function bindHealth(registry: MetricsRegistry, view: ServerView): void {
  const watched = (): WatchedQueue[] => [...(view.broker?.watchedQueues() ?? [])];
  const jobQueues = (): WatchedQueue[] => watched().filter(({ isStream }) => !isStream);
  registry.source('ledgermq_job_queue_trouble_seconds', function* (emit) {
    for (const { group, topic, trouble } of jobQueues()) yield emit((trouble?.forMs ?? 0) / 1_000, group, topic);
  });
  registry.source('ledgermq_job_queue_trouble', function* (emit) {
    for (const { group, topic, trouble } of jobQueues()) yield trouble && emit(1, group, topic, trouble.kind);
  });
  registry.source('ledgermq_job_queue_runnable_jobs', function* (emit) {
    for (const { group, topic, samples } of jobQueues()) yield emit(samples.at(-1)?.ready ?? 0, group, topic);
  });
  registry.source('ledgermq_stream_trouble_seconds', function* (emit) {
    for (const { group, topic, trouble, isStream } of watched())
      if (isStream && trouble !== undefined) yield emit(trouble.forMs / 1_000, group, topic, trouble.kind);
  });
}

function bindSchedules(registry: MetricsRegistry, view: ServerView): void {
  registry.source('ledgermq_schedules', (emit) => {
    const summary = view.broker?.scheduleSummary();
    if (summary) for (const state of ['active', 'paused'] as const) emit(summary[state], state);
  });
  registry.source('ledgermq_schedule_overdue_seconds', (emit) => {
    const summary = view.broker?.scheduleSummary();
    if (summary) emit(summary.longestOverdueMs / 1_000);
  });
}

function bindDedup(registry: MetricsRegistry, view: ServerView): void {
  const metrics = [
    ['ledgermq_dedup_keys', 'keys'],
    ['ledgermq_dedup_keys_limit', 'maxKeys'],
    ['ledgermq_dedup_duplicates_total', 'duplicates'],
  ] as const;
  for (const [name, field] of metrics) {
    registry.source(name, function* (emit) {
      const { stateMachine, replica, broker } = view;
      if (broker?.ready !== true || stateMachine === null || replica === null) return;
      for (const topicId of new Set([...stateMachine.dedupKeys.topicIds(), ...stateMachine.jobKeys.topicIds()])) {
        const topic = stateMachine.topics.withId(topicId);
        const use = dedupUseOf(stateMachine, topicId, replica.logTimeMs());
        if (topic !== undefined && use !== null) yield emit(use[field], topic.name);
      }
    });
  }
}

function bindBacklogs(registry: MetricsRegistry, view: ServerView): void {
  const drops = (): Drops | undefined => (view.broker?.ready === true ? view.stateMachine?.drops : undefined);
  registry.source('ledgermq_retention_dropped_messages_total', function* (emit) {
    const total = drops()?.total;
    if (total !== undefined) yield emit(total);
  });
  registry.source('ledgermq_consumer_lost_messages', function* (emit) {
    for (const { group, topic, messages } of drops()?.all() ?? []) yield emit(messages, group, topic);
  });
  registry.source('ledgermq_consumer_loss_age_seconds', function* (emit) {
    const nowMs = view.replica?.logTimeMs() ?? 0;
    for (const { group, topic, cause, logTimeMs } of drops()?.all() ?? [])
      yield emit((nowMs - logTimeMs) / 1_000, group, topic, cause);
  });
  registry.source('ledgermq_retention_waiting', function* (emit) {
    const reason = view.broker?.gauges.retentionWait ?? null;
    if (reason !== null) yield emit(1, reason);
  });
  registry.source('ledgermq_backlog_old_seconds', function* (emit) {
    for (const { group, topic, ageMs } of view.broker?.gauges.oldBacklogs ?? [])
      yield emit(ageMs / 1_000, group, topic);
  });
  registry.source('ledgermq_backlog_pins_disk', function* (emit) {
    for (const { group, topic, pinsDisk } of view.broker?.gauges.oldBacklogs ?? [])
      yield emit(Number(pinsDisk), group, topic);
  });
}

function bindResults(registry: MetricsRegistry, view: ServerView): void {
  registry.source('ledgermq_results_kept_bytes', (emit) => {
    if (view.stateMachine) emit(keptResultBytes(view.stateMachine.topics));
  });
  registry.source('ledgermq_results_quota_bytes', (emit) => {
    if (view.broker?.ready === true) emit(view.broker.gauges.resultQuotaBytes);
  });
  registry.source('ledgermq_results_lost_total', (emit) => {
    if (view.broker?.ready === true) emit(view.stateMachine?.keptResults.lost?.total ?? 0);
  });
}

function bindControls(registry: MetricsRegistry, view: ServerView): void {
  registry.source('ledgermq_consumer_group_paused', function* (emit) {
    for (const { group, pause } of view.broker?.groupControls() ?? []) yield emit(pause === undefined ? 0 : 1, group);
  });
  registry.source('ledgermq_consumer_group_limit_reached', function* (emit) {
    for (const { group, limits } of view.broker?.groupControls() ?? []) {
      for (const { topic, messages, concurrency, reached } of limits) {
        if (messages > 0) emit(Number(reached === 'rate'), group, topic, 'rate');
        if (concurrency > 0) emit(Number(reached === 'concurrency'), group, topic, 'concurrency');
      }
      yield;
    }
  });
}

/** Age of the oldest due message, by log time. Only the leader delivers delayed messages. */
function timerLatencyMs({ broker, replica }: ServerView): number | null {
  if (broker?.ready !== true || replica === null) return null;
  const { nextDueMs } = broker.gauges;
  return nextDueMs < 0 ? 0 : Math.max(0, replica.logTimeMs() - nextDueMs);
}

/** Operations that clients may currently perform here, in RocketMQ's permission bits. */
function permission({ state, broker, recovered }: ServerView): number {
  if (state !== 'running') return 0;
  const writable = broker?.ready === true && recovered?.log.diskFull === false;
  return writable ? Perm.readWrite : Perm.read;
}

function bindTopics(registry: MetricsRegistry, view: ServerView, counters: BrokerCounters): void {
  const typeOf = (topic: string): string => view.stateMachine?.topics.named(topic)?.messageType ?? 'normal';
  registry.source('rocketmq_messages_in_total', function* (emit) {
    for (const [topic, { messages }] of counters.topicsIn) yield emit(messages, topic, typeOf(topic), isSystem(topic));
  });
  registry.source('rocketmq_throughput_in_total', function* (emit) {
    for (const [topic, { bytes }] of counters.topicsIn) yield emit(bytes, topic, typeOf(topic), isSystem(topic));
  });
  registry.histogram('rocketmq_message_size', function* (emit) {
    for (const [topic, { messageBytes }] of counters.topicsIn)
      yield emit(messageBytes, topic, typeOf(topic), isSystem(topic));
  });
  const out = (name: OutMetric, value: keyof TopicOut): void => {
    registry.source(name, function* (emit) {
      for (const [topic, groups] of counters.topicsOut) {
        for (const [group, counts] of groups)
          yield emit(counts[value], topic, group, isSystem(topic, group), String(isRetryTopic(topic)));
      }
    });
  };
  registry.source('rocketmq_send_to_dlq_messages_total', (emit) => {
    for (const [group, topics] of counters.deadLettersOf) {
      for (const [topic, messages] of topics) emit(messages, group, topic, isSystem(topic, group));
    }
  });
  out('rocketmq_messages_out_total', 'messages');
  out('rocketmq_throughput_out_total', 'bytes');
  out('ledgermq_messages_filtered_total', 'filtered');
  out('ledgermq_filtered_out_bytes_total', 'filteredBytes');
  out('ledgermq_messages_expired_total', 'expired');
}

function bindLatencies(registry: MetricsRegistry, counters: BrokerCounters): void {
  registry.histogram('rocketmq_rpc_latency_milliseconds', (emit) => {
    for (const [error, counts] of counters.sendMs) {
      emit(
        counts,
        PROTOCOL,
        'send',
        error === 0 ? 'OK' : errorCodeOf(error),
        'false',
        error === 0 ? 'success' : 'failed',
      );
    }
    const pulls: readonly (readonly [BucketCounts, string])[] = [
      [counters.pullMs, 'false'],
      [counters.longPullMs, 'true'],
    ];
    for (const [counts, isLongPolling] of pulls)
      if (counts.count > 0) emit(counts, PROTOCOL, 'pull', 'OK', isLongPolling, 'success');
  });
  registry.histogram('rocketmq_delay_message_latency_seconds', (emit) => {
    for (const [topic, { delaySeconds }] of counters.timers) if (delaySeconds.count > 0) emit(delaySeconds, topic);
  });
  registry.histogram('ledgermq_delayed_late_milliseconds', (emit) => emit(counters.delayedLateMs));
  registry.histogram('rocketmq_topic_create_execution_time_milliseconds', (emit) => emit(counters.topicCreateMs));
  registry.histogram('rocketmq_consumer_group_create_execution_time_milliseconds', (emit) =>
    emit(counters.groupCreateMs),
  );
}

function bindConnections(registry: MetricsRegistry, view: ServerView): void {
  registry.source('rocketmq_producer_connections', (emit) => {
    for (const [labels, count] of new Agents().count(view.gateway?.producerAgents() ?? []))
      emit(count, ...labels, PROTOCOL);
  });
  registry.source('rocketmq_consumer_connections', function* (emit) {
    const agents = new Agents();
    for (const { group, sessions } of view.broker?.connectedMembers() ?? []) {
      for (const [[language, version], count] of agents.count(sessions.map(({ agent }) => agent))) {
        emit(count, group, language, version, 'push', PROTOCOL, isSystem('', group));
      }
      yield;
    }
    const pops = view.broker?.popConsumers;
    for (const group of pops?.groups() ?? []) {
      for (const [protocol, consumers] of Map.groupBy(pops?.of(group) ?? [], ({ session }) =>
        session === null ? 'grpc_v2' : PROTOCOL,
      )) {
        for (const [[language, version], count] of agents.count(consumers.map(({ session }) => session?.agent ?? '')))
          emit(count, group, language, version, 'pop', protocol, isSystem('', group));
      }
      yield;
    }
  });
}

/**
 * Splits `name/version` of client libraries into label values. Their number is bounded, because clients can send any
 * name.
 */
class Agents {
  /** Equal labels are the same object. */
  readonly #known = new Map<string, AgentLabels>();

  count(agents: Iterable<string>): Map<AgentLabels, number> {
    const counts = new Map<AgentLabels, number>();
    for (const agent of agents) {
      const labels = this.#known.get(agent) ?? this.#add(agent);
      counts.set(labels, (counts.get(labels) ?? 0) + 1);
    }
    return counts;
  }

  #add(agent: string): AgentLabels {
    if (this.#known.size >= MAX_AGENTS) return OTHER_AGENT;
    const [, language, version] = /^([A-Za-z][A-Za-z0-9_-]{0,31})\/([0-9][0-9A-Za-z.-]{0,31})$/.exec(agent) ?? [];
    if (language === undefined || version === undefined) return OTHER_AGENT;
    const labels = [language, version] as const;
    this.#known.set(agent, labels);
    return labels;
  }
}

/** A stream gets its series with its first retry. */
const hasRetried = (view: ServerView, group: string): boolean =>
  view.stateMachine?.topics.named(retryTopicOf(group)) !== undefined;

function bindPops(registry: MetricsRegistry, view: ServerView, sampled: Sampled): void {
  const part = (name: PopMetric, count: (invisible: Invisible, lag: number) => number): void => {
    registry.source(name, function* (emit) {
      for (const { group, topic, messages, invisible } of sampled.lags) {
        if (invisible !== null)
          yield emit(count(invisible, messages), group, topic, String(isRetryTopic(topic)), isSystem(topic, group));
      }
    });
  };
  part(
    'rocketmq_consumer_ready_messages',
    ({ inProgress, retrying, postponed }, lag) => lag - inProgress - retrying - postponed,
  );
  part('rocketmq_consumer_inflight_messages', ({ inProgress }) => inProgress);
  registry.source('ledgermq_consumer_retrying_messages', function* (emit) {
    for (const { group, topic, invisible } of sampled.lags) {
      const ofStream = view.broker?.retryCounts.of(group, topic) ?? null;
      if (invisible === null && (ofStream === null || !hasRetried(view, group) || isRetryTopic(topic))) yield;
      else
        yield emit(
          (invisible?.retrying ?? 0) + (ofStream ?? 0),
          group,
          topic,
          String(isRetryTopic(topic)),
          isSystem(topic, group),
        );
    }
  });
  part('ledgermq_consumer_postponed_messages', ({ postponed }) => postponed);
  for (const count of ['keys', 'messages'] as const) {
    registry.source(`ledgermq_consumer_blocked_${count}`, function* (emit) {
      for (const { group, topic, blocked } of sampled.lags)
        if (blocked !== undefined)
          yield emit(blocked[count], group, topic, String(isRetryTopic(topic)), isSystem(topic, group));
    });
  }
  registry.source('ledgermq_consumer_dead_letters', function* (emit) {
    const state = view.broker?.ready === true ? view.stateMachine : null;
    if (state === null) return;
    for (const { name } of state.groups.all()) {
      const count = state.retries.countDead(name);
      yield count === null ? undefined : emit(count, name);
    }
  });
}

function bindPace(
  registry: MetricsRegistry,
  view: ServerView,
  { jobs, notes }: BrokerCounters,
  sampled: Sampled,
): void {
  const bindFlow = (name: 'arrived' | 'ended' | 'finished', countOf: (flow: FlowTotal) => number): void => {
    registry.source(`ledgermq_consumer_${name}_messages_total`, function* (emit) {
      for (const flow of sampled.flows.values()) {
        const { group, topic } = flow;
        yield emit(countOf(flow), group, topic, String(isRetryTopic(topic)), isSystem(topic, group));
      }
    });
  };
  bindFlow('arrived', ({ arrived }) => arrived);
  bindFlow('ended', ({ ended }) => ended);
  bindFlow('finished', ({ group, topic, ended }) => view.broker?.finishedJobs(group, topic) ?? ended);

  for (const time of ['wait', 'handling'] as const) {
    registry.histogram(`ledgermq_consumer_${time}_seconds`, function* (emit) {
      for (const [group, counts] of jobs) yield emit(counts[`${time}Seconds`], group);
    });
  }
  registry.source('ledgermq_consumer_retries_total', function* (emit) {
    for (const [group, { retries }] of jobs) yield emit(retries, group);
  });
  registry.source('ledgermq_job_notes_total', function* (emit) {
    for (const [kind, count] of Object.entries(notes)) yield emit(count, kind);
  });
}

function bindLags(registry: MetricsRegistry, view: ServerView, sampled: Sampled): void {
  registry.source('ledgermq_priority_lag_messages', function* (emit) {
    for (const { group, topic, priorities = [] } of sampled.lags)
      for (const { priority, messages } of priorities) yield emit(messages, group, topic, String(priority));
  });
  registry.source('ledgermq_priority_lag_latency_milliseconds', function* (emit) {
    const nowMs = view.replica?.logTimeMs() ?? 0;
    for (const { group, topic, priorities = [] } of sampled.lags)
      for (const { priority, oldestTimeMs } of priorities)
        if (!Number.isNaN(oldestTimeMs)) yield emit(Math.max(0, nowMs - oldestTimeMs), group, topic, String(priority));
  });
  registry.source('rocketmq_consumer_lag_messages', function* (emit) {
    for (const { group, topic, messages } of sampled.lags) {
      yield emit(messages, group, topic, String(isRetryTopic(topic)), isSystem(topic, group));
    }
  });
  registry.source('rocketmq_consumer_lag_latency_milliseconds', function* (emit) {
    const nowMs = view.replica?.logTimeMs() ?? 0;
    for (const { group, topic, oldestTimeMs } of sampled.lags) {
      if (Number.isNaN(oldestTimeMs)) continue;
      yield emit(
        Math.max(0, nowMs - Math.min(oldestTimeMs, nowMs)),
        group,
        topic,
        String(isRetryTopic(topic)),
        isSystem(topic, group),
      );
    }
  });
}
