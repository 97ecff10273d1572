import type { Io } from '../../../src/io/io.ts';
import type { HttpWorker } from '../../tools/support/http-jobs.ts';
import type { Feature } from '../feature.ts';
import { workOverHttp } from '../features/http-workers.ts';
import type { Queue } from '../queues.ts';
import { type Reader, startReaders } from '../streams/readers.ts';
import { Worker } from '../worker.ts';
import type { Production } from './production.ts';

/** The workers' processes: two that are deployed again and again, and two lasting ones for long jobs. */
export class Workers {
  readonly #production: Production;
  readonly #features: readonly Feature[];
  readonly #queues: readonly Queue[];
  readonly #readers: readonly Reader[];
  /** By name, which is also their host. The oldest comes first. */
  readonly #running = new Map<string, Worker>();
  readonly #overHttp = new Map<string, HttpWorker[]>();
  #deployed = 0;

  constructor(
    production: Production,
    features: readonly Feature[],
    queues: readonly Queue[],
    readers: readonly Reader[],
  ) {
    this.#readers = readers;
    this.#queues = queues;
    this.#production = production;
    this.#features = features;
  }

  /** The oldest worker of a kind. */
  hostOf(kind: 'deployed' | 'lasting'): string {
    return [...this.#running.keys()].find((name) => name.startsWith(kind)) as string;
  }

  async start(): Promise<void> {
    await Promise.all(['lasting-1', 'lasting-2', this.#nextName(), this.#nextName()].map((name) => this.#start(name)));
  }

  /** Starts a process, and then stops the oldest, as a rolling deployment does. */
  async deploy(): Promise<void> {
    await this.#start(this.#nextName());
    await this.#stop(this.hostOf('deployed'));
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#running.keys()].map((name) => this.#stop(name)));
  }

  #nextName(): string {
    return `deployed-${++this.#deployed}`;
  }

  async #start(name: string): Promise<void> {
    const io = await new Promise<Io>((resolve) => this.#production.sites.machine(name).start(resolve));
    const worker = new Worker(this.#production.setupOf(io), name, this.#features);
    this.#running.set(name, worker);
    const queues = this.#queues.filter(({ hasLongJobs = false }) => hasLongJobs === name.startsWith('lasting'));
    const http = queues.filter(({ hasHttpWorkers }) => hasHttpWorkers);
    const node = queues.filter((queue) => !http.includes(queue) || queue.work !== undefined);
    this.#overHttp.set(
      name,
      http.map((queue) => workOverHttp(worker, queue.name)),
    );
    await Promise.all([startReaders(worker, this.#readers), ...node.map((queue) => worker.work(queue))]);
  }

  async #stop(name: string): Promise<void> {
    await Promise.all(this.#overHttp.get(name)?.map((worker) => worker.close()) ?? []);
    await this.#running.get(name)?.client.close();
    this.#running.delete(name);
    this.#production.sites.kill(name);
  }
}
