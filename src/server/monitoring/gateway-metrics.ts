import { missingProtection } from '../../config/security-settings.ts';
import type { BrokerConfig } from '../../config.ts';
import type { MetricsRegistry } from '../../metrics/registry.ts';
import type { Refused } from '../../protocol/operations/diagnosis.ts';
import type { ServerView } from '../server-view.ts';
import type { BindGauge, Sampled } from './sampled.ts';

export function bindGateway(
  registry: MetricsRegistry,
  gauge: BindGauge,
  view: ServerView,
  config: BrokerConfig,
  sampled: Pick<Sampled, 'rocketmq'>,
): void {
  const traffic = () => view.gateway?.traffic;
  gauge('ledgermq_gateway_connections', () => view.gateway?.counts().connections);
  gauge('ledgermq_gateway_paused_connections', () => view.gateway?.pausedConnections);
  gauge('ledgermq_gateway_frames_in_total', () => traffic()?.framesIn);
  gauge('ledgermq_gateway_frames_postponed_total', () => traffic()?.framesPostponed);
  gauge('ledgermq_gateway_frames_out_total', () => traffic()?.framesOut);
  gauge('ledgermq_gateway_bytes_in_total', () => traffic()?.bytesIn);
  gauge('ledgermq_gateway_bytes_out_total', () => traffic()?.bytesOut);
  gauge('ledgermq_gateway_waiters', () => view.broker?.gauges.waiters);
  gauge('ledgermq_gateway_relays', () => view.gateway?.relays?.count);
  registry.source('ledgermq_gateway_relayed_bytes_total', (emit) => {
    for (const [to, bytes] of Object.entries(view.gateway?.relays?.bytesTo ?? {})) emit(bytes, to);
  });
  registry.source('ledgermq_gateway_relay_failures_total', (emit) => {
    for (const [reason, count] of Object.entries(view.gateway?.relays?.failures ?? {})) emit(count, reason);
  });
  registry.source('ledgermq_gateway_connections_refused_total', (emit) => {
    for (const [reason, count] of traffic()?.refused ?? []) emit(count, reason);
  });
  registry.source('ledgermq_gateway_errors_total', (emit) => {
    for (const [code, count] of traffic()?.errors() ?? []) emit(count, code);
  });
  registry.source('ledgermq_gateway_refusing', (emit) => {
    for (const { code, topic, group } of ongoingRefusals(view)) emit(1, code, topic, group);
  });
  registry.source('ledgermq_rocketmq_clients', (emit) => {
    for (const { kind, language, count } of sampled.rocketmq?.clients ?? []) emit(count, kind, language);
  });
  registry.histogram('ledgermq_rocketmq_call_milliseconds', (emit) => {
    for (const { method, code, times } of sampled.rocketmq?.calls ?? []) emit(times, method, code);
  });
  gauge('ledgermq_connections_without_login', () => view.gateway?.anonymousConnections);
  registry.source('ledgermq_logins_total', (emit) => {
    for (const [result, count] of Object.entries(view.broker?.logins?.counts ?? {})) emit(count, result);
  });
  registry.source('ledgermq_access_refused_total', (emit) => {
    if (view.broker !== null) emit(view.broker.access.refusals, view.broker.access.mode);
  });
  registry.source('ledgermq_unprotected', (emit) => {
    const missing = missingProtection(config);
    for (const what of ['logins', 'encryption'] as const) emit(Number(missing.includes(what)), what);
  });
  gauge('ledgermq_certificate_expiry_timestamp_seconds', () =>
    view.tls?.certificate ? view.tls.certificate.expiresMs / 1000 : undefined,
  );
  registry.source('ledgermq_plaintext_connections', (emit) => {
    for (const [port, { open }] of view.tls?.plainCounts ?? []) emit(open, port);
  });
  registry.source('ledgermq_plaintext_connections_accepted_total', (emit) => {
    for (const [port, { accepted }] of view.tls?.plainCounts ?? []) emit(accepted, port);
  });
}

/** Clients choose the names of missing topics, and each series raises an alert. */
const MAX_REFUSAL_SERIES = 20;

/**
 * One row for each code, topic and consumer group. Refused connections name neither, and have a metric of their own.
 */
function ongoingRefusals({ broker }: ServerView): Iterable<Refused> {
  const rows = broker?.refusals.rows() ?? [];
  const ongoing = rows.filter(
    ({ isOngoing, isTraffic, topic, group }) => isOngoing && isTraffic && topic + group !== '',
  );
  const oldestFirst = ongoing.toSorted((a, b) => (b.forMs ?? 0) - (a.forMs ?? 0));
  const distinct = new Map(oldestFirst.map((row) => [JSON.stringify([row.code, row.topic, row.group]), row]));
  return [...distinct.values()].slice(0, MAX_REFUSAL_SERIES);
}
