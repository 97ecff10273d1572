import type { BrokerMetrics } from '../../broker/ports.ts';
import type { BrokerConfig } from '../../config.ts';
import type { Io } from '../../io/io.ts';
import { within } from '../../io/waits.ts';
import type { MetricName } from '../../metrics/definitions.ts';
import type { EventFields, EventName } from '../../metrics/events.ts';
import { MetricsRegistry } from '../../metrics/registry.ts';
import type { ServerView } from '../server-view.ts';
import { bindArchive } from './archive-metrics.ts';
import { BrokerCounters } from './broker-counters.ts';
import { bindBroker } from './broker-metrics.ts';
import { consumerLags } from './consumer-lag.ts';
import { addFlows } from './flows.ts';
import { bindGateway } from './gateway-metrics.ts';
import { bindGossip } from './gossip-metrics.ts';
import { bindLog } from './log-metrics.ts';
import { bindRaft } from './raft-metrics.ts';
import type { BindGauge, Sampled } from './sampled.ts';

/** A scrape waits this long for the disk. A disk that hangs must not block the page that reports it. */
const DISK_SPACE_WAIT_MS = 500;
/** A scrape waits this long for the consumer lags, which may have to read thousands of queues. */
const LAGS_WAIT_MS = 2_000;
/** A scrape waits this long for the gateway's thread. */
const ROCKETMQ_WAIT_MS = 500;

/** Connects the counters of one replica to its metrics page. */
export class ServerMetrics {
  /** Counters that the broker updates. */
  readonly broker: BrokerCounters;
  readonly #registry: MetricsRegistry;
  readonly #config: BrokerConfig;
  readonly #io: Pick<Io, 'clock' | 'scheduler' | 'disk' | 'output'>;
  readonly #sampled: Sampled = {
    lags: [],
    flows: new Map(),
    space: null,
    rocketmq: null,
    recoverySeconds: null,
    damagedFiles: 0,
  };
  #view: ServerView | null = null;
  /** Running queries; at most one of each kind. */
  readonly #asked = new Map<'space' | 'lags' | 'rocketmq', Promise<void>>();

  /** @param onEvent receives the events that the broker logs */
  constructor(
    config: BrokerConfig,
    io: Pick<Io, 'clock' | 'scheduler' | 'disk' | 'output'>,
    onEvent: BrokerMetrics['event'],
  ) {
    this.#config = config;
    this.#io = io;
    const { clusterId: cluster, brokerName, replicaId } = config;
    this.#registry = new MetricsRegistry({ cluster, brokerName, replicaId }, io);
    const known = {
      hasTopic: (topic: string) => this.#view?.stateMachine?.topics.named(topic) !== undefined,
      hasGroup: (group: string) => this.#view?.stateMachine?.groups.named(group) !== undefined,
    };
    this.broker = new BrokerCounters(known, onEvent);
  }

  get contentType(): MetricsRegistry['contentType'] {
    return this.#registry.contentType;
  }

  close(): void {
    this.#registry.close();
  }

  /** Defined metrics that have no source. */
  withoutSource(): MetricName[] {
    return this.#registry.withoutSource();
  }

  async scrape(): Promise<readonly Uint8Array[]> {
    this.broker.forgetDeleted();
    // With 10,000 topics, that step and the first one of the lags are too long for one turn.
    await this.#io.scheduler.pause('monitoring');
    await this.#ask('lags', LAGS_WAIT_MS, () => this.#askLags());
    // The query may have been started while this replica was still the leader.
    if (this.#view?.broker?.ready !== true) this.#sampled.lags = [];
    this.#sampled.flows = await this.#io.scheduler.run(
      addFlows(this.#sampled.flows, this.#sampled.lags, this.#io.scheduler),
      {
        priority: 'monitoring',
      },
    );
    await this.#ask('space', DISK_SPACE_WAIT_MS, () => this.#askSpace());
    await this.#ask('rocketmq', ROCKETMQ_WAIT_MS, () => this.#askRocketMq());
    return this.#registry.scrape();
  }

  /** Takes metrics from events of the server that have no counter of their own. */
  event(name: EventName, fields: EventFields): void {
    if (name === 'recovered') this.#sampled.recoverySeconds = Number(fields['recoveryMs']) / 1000;
    if (name === 'derived file damaged') this.#sampled.damagedFiles++;
  }

  /** Binds all metrics to the server. Call it once. */
  watch(view: ServerView): void {
    this.#view = view;
    const registry = this.#registry;
    const gauge: BindGauge = (name, read) => {
      registry.source(name, (emit) => {
        const value = read();
        if (value !== null && value !== undefined) emit(value);
      });
    };
    bindRaft(registry, gauge, view);
    bindLog(registry, gauge, view, this.broker, this.#sampled);
    bindBroker(registry, gauge, view, this.broker, this.#sampled);
    bindGateway(registry, gauge, view, this.#config, this.#sampled);
    bindGossip(registry, gauge, view);
    bindArchive(registry, gauge, view);
    gauge('ledgermq_output_lost_lines_total', () => this.#io.output?.lostLines ?? 0);
  }

  async #askLags(): Promise<void> {
    const view = this.#view;
    const leads = view?.broker?.ready === true && view.stateMachine !== null;
    if (leads) await view.broker.retryCounts.whenCounted(() => {});
    this.#sampled.lags = leads
      ? await consumerLags(view.stateMachine, this.#io.scheduler, view.replica?.logTimeMs() ?? 0)
      : [];
  }

  async #askSpace(): Promise<void> {
    const { disk } = this.#io;
    this.#sampled.space = await disk.space(this.#config.dataDir).catch(() => null);
  }

  async #askRocketMq(): Promise<void> {
    this.#sampled.rocketmq = (await this.#view?.rocketmq?.counts()) ?? null;
  }

  /**
   * Starts a query unless one is running, and waits for it for at most `waitMs`. Until it is answered, the previous
   * values remain.
   */
  async #ask(kind: 'space' | 'lags' | 'rocketmq', waitMs: number, question: () => Promise<void>): Promise<void> {
    const { clock } = this.#io;
    const asked = this.#asked.getOrInsertComputed(kind, () => question().finally(() => this.#asked.delete(kind)));
    await within(clock, waitMs, asked);
  }
}
