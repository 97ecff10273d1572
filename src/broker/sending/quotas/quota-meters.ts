import { counted } from '../../../base/counted.ts';
import { TokenBucket } from '../../../base/token-bucket.ts';
import type { Clock } from '../../../io/clock.ts';
import type { Quota, QuotaUse } from '../../../protocol/operations/quotas.ts';
import type { Topics } from '../../admin/topics/state/topics.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Session } from '../../requests/session.ts';
import { NO_LIMIT, namespaceOf, type Quotas } from './state.ts';

/** Burst that is allowed after a pause, in seconds of the rate: short, so that it does not disturb other clients. */
const BURST_SECONDS = 0.25;
/**
 * Maximum number of meters of disconnected clients. They are kept so that a client that reconnects at once still has
 * its debt. The oldest are dropped first.
 */
const MAX_IDLE_METERS = 10_000;

/** Use of one quota by the clients that share it, or by one client if the quota is for each. */
class Meter {
  readonly quota: Quota;
  readonly #bytes: TokenBucket | null;
  readonly #messages: TokenBucket | null;
  connections = 0;

  constructor(quota: Quota, nowMs: number) {
    this.quota = quota;
    this.#bytes =
      quota.bytesPerSecond === NO_LIMIT ? null : new TokenBucket(quota.bytesPerSecond, BURST_SECONDS, nowMs);
    this.#messages =
      quota.messagesPerSecond === NO_LIMIT ? null : new TokenBucket(quota.messagesPerSecond, BURST_SECONDS, nowMs);
  }

  get full(): boolean {
    return this.quota.connections !== NO_LIMIT && this.connections >= this.quota.connections;
  }

  waitMs(nowMs: number): number {
    return Math.max(this.#bytes?.waitMs(nowMs) ?? 0, this.#messages?.waitMs(nowMs) ?? 0);
  }

  take(messages: number, sizeBytes: number): void {
    this.#bytes?.take(sizeBytes);
    this.#messages?.take(messages);
  }
}

/** The agent of the command line, before its version. */
const COMMAND_LINE = 'ledgermq-cli/';

/**
 * Enforces the quotas that operators have set (state.ts). The broker asks at each new connection, the produce service
 * at each part of a send, and the topic service before it creates a topic.
 *
 * The use of quotas is only in the replica's memory, so a new leader begins with full buckets. Rates are enforced by
 * the leader of each broker group, limits on connections by each broker. Without quotas, a send costs one comparison.
 */
export class QuotaMeters implements Lifecycle {
  readonly #clock: Clock;
  readonly #quotas: Quotas;
  readonly #topics: Topics;
  /** Meters of connected sessions; null: no quota. */
  readonly #sessions = new Map<Session, Meter | null>();
  /** By quota, and also by client id if the quota is for each. #trim() removes idle meters, and #refresh() all. */
  readonly #meters = new Map<string, Meter>();
  /** How often each quota has refused something, for `quota list`. */
  readonly #refused = new Map<string, number>();
  /** The version of the quotas for which the meters were made. */
  #version = -1;

  constructor(clock: Clock, quotas: Quotas, topics: Topics) {
    this.#clock = clock;
    this.#quotas = quotas;
    this.#topics = topics;
  }

  /**
   * Counts a new connection. @returns false if the client's quota of connections is used up; then closed() is not
   * called
   */
  opened(session: Session): boolean {
    this.#refresh();
    const meter = this.#meterOf(session.clientId);
    // The command line is always admitted. Otherwise a quota of 0 connections for all clients could never be removed.
    if (meter?.full === true && !session.agent.startsWith(COMMAND_LINE)) {
      this.#count(meter);
      return false;
    }
    this.#sessions.set(session, meter);
    if (meter !== null) meter.connections++;
    return true;
  }

  closed(session: Session): void {
    const meter = this.#sessions.get(session);
    this.#sessions.delete(session);
    if (meter === null || meter === undefined) return;
    meter.connections--;
    this.#trim();
  }

  /** How long a send to the topic has to wait, ms; 0 = it may pass. */
  waitMs(session: Session, topic: string): number {
    if (this.#quotas.size === 0) return 0;
    this.#refresh();
    const nowMs = this.#clock.monotonicMs();
    const client = this.#sessions.get(session) ?? null;
    const namespace = this.#namespace(topic);
    const clientMs = client?.waitMs(nowMs) ?? 0;
    const namespaceMs = namespace?.waitMs(nowMs) ?? 0;
    if (clientMs > 0) this.#count(client as Meter);
    else if (namespaceMs > 0) this.#count(namespace as Meter);
    return Math.max(clientMs, namespaceMs);
  }

  /** Counts messages that were admitted. */
  take(session: Session, topic: string, messages: number, sizeBytes: number): void {
    if (this.#quotas.size === 0) return;
    this.#sessions.get(session)?.take(messages, sizeBytes);
    this.#namespace(topic)?.take(messages, sizeBytes);
  }

  /** Whether the topic's namespace has capacity for one more topic. */
  hasCapacityFor(topic: string): boolean {
    this.#refresh();
    const namespace = namespaceOf(topic);
    const quota = namespace === '' ? undefined : this.#quotas.ofNamespace(namespace);
    if (quota === undefined || quota.topics === NO_LIMIT) return true;
    const fits = (this.#topicsByNamespace().get(namespace) ?? 0) < quota.topics;
    if (!fits) this.#refused.set(keyOf(quota), (this.#refused.get(keyOf(quota)) ?? 0) + 1);
    return fits;
  }

  /** The text for a session that opened() has refused. */
  connectionsCause({ clientId }: Session): string {
    const quota = this.#quotas.ofClient(clientId) as Quota;
    return quotaCause(quota, `${quota.connections} connections to each broker`);
  }

  /** The text for a send that has to wait. */
  rateCause(session: Session, topic: string): string {
    const client = this.#sessions.get(session) ?? null;
    const namespace = this.#namespace(topic);
    const nowMs = this.#clock.monotonicMs();
    const { quota } = (
      client !== null && client.waitMs(nowMs) >= (namespace?.waitMs(nowMs) ?? 0) ? client : namespace
    ) as Meter;
    const rates = [
      ...(quota.messagesPerSecond === NO_LIMIT ? [] : [counted(quota.messagesPerSecond, 'message')]),
      ...(quota.bytesPerSecond === NO_LIMIT ? [] : [`${quota.bytesPerSecond} bytes`]),
    ];
    return quotaCause(quota, `${rates.join(' and ')} per second`);
  }

  /** The text for a topic that has no capacity in its namespace. */
  topicsCause(topic: string): string {
    const quota = this.#quotas.ofNamespace(namespaceOf(topic)) as Quota;
    return quotaCause(quota, `${quota.topics} topics`);
  }

  /** The quotas with their use, for `quota list`. */
  use(): QuotaUse[] {
    this.#refresh();
    if (this.#quotas.size === 0) return [];
    const topics = this.#topicsByNamespace();
    const connections = new Map<Quota, number>();
    for (const meter of this.#sessions.values())
      if (meter) connections.set(meter.quota, (connections.get(meter.quota) ?? 0) + 1);
    return this.#quotas.all().map((quota) => ({
      ...quota,
      used: (quota.kind === 'namespace' ? topics.get(quota.name) : connections.get(quota)) ?? 0,
      refused: this.#refused.get(keyOf(quota)) ?? 0,
    }));
  }

  #topicsByNamespace(): ReadonlyMap<string, number> {
    const counts = new Map<string, number>();
    for (const { name } of this.#topics.public()) {
      const namespace = namespaceOf(name);
      counts.set(namespace, (counts.get(namespace) ?? 0) + 1);
    }
    return counts;
  }

  #count({ quota }: Meter): void {
    const key = keyOf(quota);
    this.#refused.set(key, (this.#refused.get(key) ?? 0) + 1);
  }

  #namespace(topic: string): Meter | null {
    const namespace = namespaceOf(topic);
    const quota = namespace === '' ? undefined : this.#quotas.ofNamespace(namespace);
    return quota === undefined ? null : this.#meter(keyOf(quota), quota);
  }

  #meterOf(clientId: string): Meter | null {
    const quota = this.#quotas.ofClient(clientId);
    if (quota === undefined) return null;
    return this.#meter(quota.each ? `${keyOf(quota)} ${clientId}` : keyOf(quota), quota);
  }

  #meter(key: string, quota: Quota): Meter {
    let meter = this.#meters.get(key);
    if (meter === undefined) {
      meter = new Meter(quota, this.#clock.monotonicMs());
      this.#meters.set(key, meter);
    }
    return meter;
  }

  #trim(): void {
    let over = this.#meters.size - this.#sessions.size - this.#quotas.size - MAX_IDLE_METERS;
    for (const [key, meter] of this.#meters) {
      if (over <= 0) return;
      if (meter.connections > 0 || !meter.quota.each) continue;
      this.#meters.delete(key);
      over--;
    }
  }

  /** After a change of quotas, each session gets a meter with full buckets. Connected clients stay connected. */
  #refresh(): void {
    if (this.#version === this.#quotas.version) return;
    this.#version = this.#quotas.version;
    this.#meters.clear();
    const known = new Set(this.#quotas.all().map(keyOf));
    for (const key of this.#refused.keys()) if (!known.has(key)) this.#refused.delete(key);
    for (const session of this.#sessions.keys()) {
      const meter = this.#meterOf(session.clientId);
      this.#sessions.set(session, meter);
      if (meter !== null) meter.connections++;
    }
  }
}

function keyOf({ kind, name }: Quota): string {
  return `${kind} ${name}`;
}

function quotaCause({ kind, name }: Quota, limit: string): string {
  return `${kind} ${name} has reached its quota of ${limit}; \`ledgermq quota set --${kind} '${name}'\` changes it`;
}
