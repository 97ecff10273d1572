import { dirname } from 'node:path';
import type { BrokerConfig } from '../../../../src/config.ts';
import type { Disk } from '../../../../src/io/disk.ts';
import type { Io } from '../../../../src/io/io.ts';
import { LARGEST_GROUP_BYTES } from '../../../../src/log/group-codec.ts';
import type { EventFields, ReportEvent } from '../../../../src/metrics/events.ts';
import { isReady } from '../../../../src/server/monitoring/health.ts';
import { RecentHistory } from '../../../../src/server/monitoring/recent-history.ts';
import { ServerMetrics } from '../../../../src/server/monitoring/server-metrics.ts';
import { BrokerTls } from '../../../../src/server/security/broker-tls.ts';
import { StopMark } from '../../../../src/server/storage/stop-mark.ts';
import { Server } from '../../../../src/server.ts';
import type { SimDisk } from '../../../sim/disk.ts';
import { accessWithLogins, SUPER_USER } from '../../../sim/logins.ts';
import type { Death, SimProcess } from '../../../sim/process.ts';
import { KEYS, type SimStore } from '../../../sim/store.ts';

interface Running {
  readonly server: Server;
  readonly metrics: ServerMetrics;
  readonly startedMs: number;
}

/** A machine that runs `ledgermq broker` in simulated time. */
export class Replica {
  readonly machine: SimProcess;
  /** For the next start. */
  config: BrokerConfig;
  /** The events of all its processes. */
  readonly log: { readonly event: string; readonly fields: EventFields }[] = [];
  /** Counts its planned stops. On Kubernetes, each ends a pod, and the next pod is another target. */
  pod = 0;
  /** `unreachable`: its scrapes fail. `unknown`: Prometheus does not have it as a target. */
  target: 'reachable' | 'unreachable' | 'unknown' = 'reachable';
  /** Called when its process has ended by itself. */
  onFailure: (error: unknown) => void;
  readonly #store: SimStore | null;
  #running: Running | null = null;

  /** @param store null: it has no archive */
  constructor(machine: SimProcess, config: BrokerConfig, store: SimStore | null, onFailure: (error: unknown) => void) {
    this.machine = machine;
    this.config = config;
    this.#store = store;
    this.onFailure = onFailure;
  }

  get disk(): SimDisk {
    return this.machine.disk;
  }

  get server(): Server | null {
    return this.#running?.server ?? null;
  }

  get isReady(): boolean {
    return this.server !== null && isReady(this.server);
  }

  start(): void {
    this.machine.start((io) => {
      void this.#run(io)
        .catch((error: unknown) => error)
        .then((error) => {
          this.kill();
          this.onFailure(error);
        });
    });
  }

  /** As after SIGTERM. */
  async stop(): Promise<void> {
    await this.server?.drain();
    await this.server?.stop();
    this.kill();
    this.pod++;
  }

  kill(death: Death = 'kill'): void {
    this.machine.kill(death);
    this.#running = null;
  }

  /** Changes the disk of a replica that is down. */
  async withDisk(change: (disk: Disk) => Promise<void>): Promise<void> {
    await change(this.machine.start(() => {}).disk);
    this.kill();
  }

  /** @param files contents by path */
  write(files: ReadonlyMap<string, Uint8Array>): Promise<void> {
    return this.withDisk(async (disk) => {
      for (const [path, bytes] of files) {
        await disk.mkdir(dirname(path));
        const file = await disk.open(path, { access: 'readwrite', create: true });
        await file.write(bytes, 0);
        await file.sync();
        await file.close();
        await disk.syncDirectory(dirname(path));
      }
    });
  }

  /** @returns its page of metrics; null if it does not answer */
  async scrape(): Promise<string | null> {
    if (this.#running === null || this.target !== 'reachable') return null;
    const { metrics, startedMs } = this.#running;
    const { clusterId, brokerName, replicaId } = this.config;

    // The metrics of the real process describe the test, so the simulated one adds its own start.
    const labels = `node_type="broker",cluster="${clusterId}",node_id="${brokerName}",replica_id="${replicaId}"`;
    return `${Buffer.concat(await metrics.scrape())}\nprocess_start_time_seconds{${labels}} ${startedMs / 1_000}\n`;
  }

  /** @returns the failure that has ended the server */
  async #run(io: Io): Promise<Error> {
    const { config } = this;
    const onEvent: ReportEvent = (event, fields) => {
      this.log.push({ event, fields });
      metrics.event(event, fields);
    };
    const metrics = new ServerMetrics(config, io, onEvent);
    const history = new RecentHistory(io, metrics.broker);
    const server = new Server(config, io, {
      metrics: metrics.broker,
      stopMark: new StopMark(io.disk, config.dataDir),
      history,
      onEvent,
      hotTail: { chunkBytes: LARGEST_GROUP_BYTES, maxChunks: 4 },
      indexFileSizes: { slots: 1024, capacity: 16_384 },
      ...(config.clientAccess === 'enforce' && { access: accessWithLogins(io, SUPER_USER) }),
      ...(this.#store !== null && { archiveStore: this.#store.of(io), archiveKeys: KEYS }),
    });
    server.tls = await BrokerTls.open(config, io, onEvent);
    metrics.watch(server);
    history.start(server);
    this.#running = { server, metrics, startedMs: io.clock.wallMs() };

    await server.start();
    return server.ended;
  }
}
