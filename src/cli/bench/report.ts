/**
 * `ledgermq bench report`. It probes the machine (limits.ts), then runs rows of load (load.ts) on one temporary cluster
 * while it reads the system's counters (usage.ts). judgement.ts names each row's bottleneck, and report-text.ts prints
 * the result.
 */
import { ensureTopic } from '../connection/client.ts';
import { inheritedSetting } from '../local/inherited-settings.ts';
import type { LocalCluster } from '../local/local-cluster.ts';
import { lagOf } from './backlog.ts';
import { type Ceilings, ceilingsOf, type Judgement, judge, type Work, writtenPerByte } from './judgement.ts';
import { type Limits, measureLimits } from './limits.ts';
import {
  type BenchResult,
  benchConsume,
  benchEndToEnd,
  benchProduce,
  type ProduceMode,
  type ProduceOptions,
  type Watch,
} from './load.ts';
import { describeMachine, type Machine } from './machine.ts';
import { Scratch } from './scratch.ts';
import { takeSample, type Usage, usageBetween } from './usage.ts';

export const MESSAGE_BYTES = 1024;
const QUEUES = 8;
const IN_FLIGHT = 1024;
/** At a fixed rate, a stall must show as latency, so the messages in flight are hardly limited. */
const PACED_IN_FLIGHT = 16_384;
/** Messages per second of an ordinary service: each message travels alone. */
export const LOW_RATE = 200;
/** Rates of the plot, as shares of the end-to-end peak. */
const CURVE = [0.1, 0.25, 0.5, 0.75, 0.9];
/** Each of the three logs, and each file of a probe, is kept to this share of the free space. */
const SPACE_SHARE = 1 / 6;
const MAX_PROBE_FILE_BYTES = 4 * 2 ** 30;
/** With a short --seconds, the first delivery alone may take longer. */
const MIN_CONSUME_S = 10;

/** From the client to the leader, and from there to two followers. */
const SENDING: Work = { writes: 'large_writes', hops: 3, passes: 4 };
const WAITING: Work = { ...SENDING, writes: 'small_writes' };
const CONSUMING: Work = { writes: null, hops: 1, passes: 2 };
const END_TO_END: Work = { writes: 'large_writes', hops: 4, passes: 5 };

/** A result, and what the machine did meanwhile. */
export interface Watched extends BenchResult {
  readonly usage: Usage;
}

export interface Row extends Watched, Judgement {
  readonly name: string;
  readonly limit_msgs_per_s: Ceilings;
  /** Bytes that a replica wrote to its disk for each acknowledged byte of a body. */
  readonly written_per_byte: number | null;
}

export interface Report {
  readonly machine: Machine;
  /** The variables of the settings apply to the temporary cluster, too. */
  readonly settings: { readonly flush: string; readonly replication: string };
  readonly limits: Limits;
  readonly rows: readonly Row[];
  /** End to end at LOW_RATE. */
  readonly low_rate: Watched;
  /** End to end at rising shares of the last row's rate. */
  readonly curve: readonly Watched[];
}

export interface ReportOptions {
  /** Where the temporary directory is made. */
  readonly parent: string;
  /** Duration of a row. All other durations are shares of it. */
  readonly seconds: number;
  readonly onProgress: (text: string) => void;
}

export async function measureReport({ parent, seconds, onProgress }: ReportOptions): Promise<Report> {
  using scratch = new Scratch(parent, 1);
  const spaceBytes = Math.floor(scratch.freeBytes * SPACE_SHARE);
  const machine = await describeMachine(scratch.dir);
  onProgress('measuring the disk, loopback and a core');
  const limits = await scratch.step(
    measureLimits(scratch.dir, seconds / 2, Math.min(spaceBytes, MAX_PROBE_FILE_BYTES)),
  );
  const settings = { flush: inheritedSetting('flush'), replication: inheritedSetting('replication') };
  return await scratch.withCluster({ retentionBytes: spaceBytes }, onProgress, async (cluster) => {
    const run = new Measurements(cluster, machine, limits, { seconds, onProgress });
    // This row runs first: few senders would need long to warm up the compiler.
    const manyWaiting = await run.produce('64 waiting', 'sync', 64, WAITING);
    const rows = [
      await run.produce('1 waiting', 'sync', 1, WAITING, seconds / 2),
      await run.produce('16 waiting', 'sync', 16, WAITING, seconds / 2),
      manyWaiting,
      await run.produce('1,024 in flight', 'async', IN_FLIGHT, SENDING),
      await run.produce('batches', 'batch', 64, SENDING),
      await run.consume('consuming', 'batch-64'),
    ];
    const peak = await run.peak('end to end');
    const curve: Watched[] = [];
    for (const share of CURVE)
      curve.push(await run.paced(Math.max(1, Math.round(share * peak.msgs_per_s)), seconds / 2));
    const lowRate = await run.paced(LOW_RATE, seconds);
    return { machine, settings, limits, rows: [...rows, peak], low_rate: lowRate, curve };
  });
}

/** The measurements on one cluster. Each has a topic of its own. */
class Measurements {
  readonly #cluster: LocalCluster;
  readonly #machine: Machine;
  readonly #limits: Limits;
  readonly #options: Omit<ReportOptions, 'parent'>;
  #topics = 0;

  constructor(cluster: LocalCluster, machine: Machine, limits: Limits, options: Omit<ReportOptions, 'parent'>) {
    this.#cluster = cluster;
    this.#machine = machine;
    this.#limits = limits;
    this.#options = options;
  }

  async produce(
    name: string,
    mode: ProduceMode,
    concurrency: number,
    work: Work,
    seconds: number = this.#options.seconds,
  ): Promise<Row> {
    const load = await this.#load(`${mode}-${concurrency}`, seconds);
    return this.#row(name, work, (watch) => benchProduce({ ...load, mode, concurrency, producers: 1, watch }));
  }

  /** Consumes what an earlier row has sent, until its end or a timeout. */
  async consume(name: string, topic: string): Promise<Row> {
    const { brokers } = this.#cluster;
    const load = {
      brokers,
      topic,
      group: topic,
      timeoutS: Math.max(MIN_CONSUME_S, this.#options.seconds),
      onProgress: this.#onDetail,
    };
    const backlog = await lagOf(brokers, topic, topic);
    return this.#row(name, CONSUMING, async (watch) => {
      const { consumed: _, ...result } = await benchConsume({ ...load, backlog, watch });
      return result;
    });
  }

  async peak(name: string): Promise<Row> {
    const load = await this.#load('peak', this.#options.seconds);
    return this.#row(name, END_TO_END, (watch) =>
      benchEndToEnd({ ...load, group: load.topic, rate: 0, inFlight: IN_FLIGHT, watch }),
    );
  }

  async paced(rate: number, seconds: number): Promise<Watched> {
    this.#options.onProgress(`end to end at ${rate} messages/s`);
    const load = await this.#load(`paced-${this.#topics++}`, seconds);
    return this.#watch((watch) =>
      benchEndToEnd({ ...load, warmupS: load.warmupS / 2, group: load.topic, rate, inFlight: PACED_IN_FLIGHT, watch }),
    );
  }

  /** Indents the progress of a measurement below its name. */
  readonly #onDetail = (text: string): void => this.#options.onProgress(`  ${text}`);

  async #load(topic: string, seconds: number): Promise<Omit<ProduceOptions, 'mode' | 'concurrency' | 'producers'>> {
    const { brokers } = this.#cluster;
    await ensureTopic(brokers, topic, QUEUES);
    return { brokers, topic, sizeBytes: MESSAGE_BYTES, warmupS: seconds * 0.4, seconds, onProgress: this.#onDetail };
  }

  async #watch(measure: (watch: Watch) => Promise<BenchResult>): Promise<Watched> {
    const pids = this.#cluster.pids.filter((pid) => pid !== null);
    const { promise: watched, resolve } = Promise.withResolvers<Usage>();
    const result = await measure(() => {
      const before = takeSample(pids);
      return () => resolve(usageBetween(before, takeSample(pids)));
    });
    return { ...result, usage: await watched };
  }

  async #row(name: string, work: Work, measure: (watch: Watch) => Promise<BenchResult>): Promise<Row> {
    this.#options.onProgress(name);
    const { usage, ...result } = await this.#watch(measure);
    const ceilings = ceilingsOf(work, this.#limits, this.#machine.cores, MESSAGE_BYTES);
    const acknowledgedBytes = work.writes === null ? 0 : result.msgs_per_s * result.seconds * MESSAGE_BYTES;
    return {
      name,
      ...result,
      limit_msgs_per_s: ceilings,
      usage,
      written_per_byte: writtenPerByte(usage, acknowledgedBytes),
      ...judge(result.msgs_per_s, ceilings, usage, this.#machine.host_cores),
    };
  }
}
