import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LocalCluster } from '../../src/cli/local/local-cluster.ts';
import type { LocalReplica } from '../../src/cli/local/local-replica.ts';
import type { CreateOptions } from '../../src/client/jobs/queue-creation.ts';
import { type AddOptions, type JobCounts, type JobQueue, LedgerClient, type WorkOptions } from '../../src/index.ts';
import { bodyOf, drainRate, numberOf, times } from './work.ts';

type Counts = Partial<Omit<JobCounts, 'isComplete' | 'failed'>>;
type Job = AddOptions & { readonly body?: string };

const NO_JOBS = { waiting: 0, inProgress: 0, retrying: 0, delayed: 0, deadLetter: 0 };

/** Three replicas in a temporary directory, and a client. */
export class Ours implements AsyncDisposable {
  readonly dir: string;
  readonly cluster: LocalCluster;
  readonly client: LedgerClient;
  #names = 0;

  static async start(): Promise<Ours> {
    const dir = mkdtempSync(join(tmpdir(), 'ledgermq-job-features-'));
    try {
      return new Ours(dir, await LocalCluster.start({ dir, basePort: 0, settings: { autoCreateTopics: 'on' } }));
    } catch (error) {
      rmSync(dir, { recursive: true, force: true });
      throw error;
    }
  }

  private constructor(dir: string, cluster: LocalCluster) {
    this.dir = dir;
    this.cluster = cluster;
    this.client = new LedgerClient({ endpoints: cluster.endpoints });
  }

  async leader(): Promise<LocalReplica> {
    return this.cluster.replica(await this.cluster.waitLeader());
  }

  newName(): string {
    return `load-${this.#names++}`;
  }

  async newQueue(options: CreateOptions = {}): Promise<JobQueue> {
    const queue = this.client.jobs(this.newName());
    await queue.create(options);
    return queue;
  }

  /** A new queue with numbered jobs. */
  async filled(jobs: number, jobOf?: (at: number) => Job, options?: CreateOptions): Promise<JobQueue> {
    const queue = await this.newQueue(options);
    await queue.addMany(times(jobs, (at) => ({ body: bodyOf(at), ...jobOf?.(at) })));
    return queue;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await this.client.close();
    } finally {
      await this.cluster.kill();
      rmSync(this.dir, { recursive: true, force: true });
    }
  }
}

/** @throws unless the queue has these jobs, and no others */
export async function checkCounts(queue: JobQueue, expected: Counts = {}): Promise<void> {
  const { isComplete: _, failed: __, ...counts } = await queue.counts();
  assert.deepEqual(counts, { ...NO_JOBS, ...expected });
}

/** Works off numbered jobs with an empty handler. @returns jobs a second */
export async function drain(queue: JobQueue, jobs: number, options: WorkOptions = {}): Promise<number> {
  const rate = await drainRate(jobs, (done) => queue.work((job) => done.add(numberOf(job.text())), options));
  await checkCounts(queue);
  return rate;
}
