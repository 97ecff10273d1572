/** BullMQ on one Redis that syncs each write. It is no dependency of the project, so its types are declared here. */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { HANDLERS } from '../rivals/node/queue.ts';
import { bodyOf, drainRate, numberOf, times } from './work.ts';

const BULK_JOBS = 1_000;
const STATES = ['waiting', 'prioritized', 'active', 'delayed', 'failed'] as const;

interface Closable {
  close(): Promise<void>;
}

interface BullWorker extends Closable {
  waitUntilReady(): Promise<unknown>;
}

interface BullEvents extends Closable {
  on(event: string, listener: () => void): unknown;
  setMaxListeners(count: number): unknown;
}

export interface BullJob {
  readonly id: string;
  readonly data: string;
  readonly token: string;
  changePriority(options: object): Promise<void>;
  updateProgress(progress: number): Promise<void>;
  moveToDelayed(timeMs: number, token: string): Promise<void>;
  getChildrenValues(): Promise<Record<string, number>>;
  waitUntilFinished(events: Closable): Promise<unknown>;
}

export interface BullQueue extends Closable {
  readonly name: string;
  add(name: string, data: string, options: object): Promise<BullJob>;
  addBulk(jobs: readonly object[]): Promise<BullJob[]>;
  getJob(id: string): Promise<BullJob | undefined>;
  getJobLogs(id: string): Promise<unknown>;
  remove(id: string): Promise<number>;
  getJobCounts(...states: readonly string[]): Promise<Record<string, number>>;
  getJobs(states: readonly string[], first: number, last: number, isAscending: boolean): Promise<BullJob[]>;
  setGlobalConcurrency(jobs: number): Promise<unknown>;
  setMaxListeners(count: number): this;
  pause(): Promise<void>;
  resume(): Promise<void>;
  retryJobs(): Promise<void>;
  drain(): Promise<void>;
  waitUntilReady(): Promise<unknown>;
}

interface Library {
  readonly Queue: new (name: string, options: object) => BullQueue;
  readonly Worker: new (name: string, handler: (job: BullJob) => Promise<unknown>, options: object) => BullWorker;
  readonly QueueEvents: new (name: string, options: object) => BullEvents;
  readonly FlowProducer: new (options: object) => Closable & { add(flow: object): Promise<{ job: BullJob }> };
  readonly DelayedError: new () => Error;
}

/** The options of a job, and its body. */
type JobOf = (at: number) => { readonly data?: string; readonly [option: string]: unknown };

export class Bull implements AsyncDisposable {
  readonly library: Library;
  readonly connection: object;
  readonly #script: ChildProcess;
  readonly #opened: Closable[] = [];

  static async start(): Promise<Bull> {
    const script = spawn(join(import.meta.dirname, '../rivals/bullmq.sh'), ['serve'], {
      stdio: ['pipe', 'pipe', 'inherit'],
      env: { ...process.env, SYNCED: 'yes' },
    });
    for await (const line of createInterface(script.stdout)) {
      const [, port, modules] = /^(\d+) (.+)$/.exec(line) ?? [];
      if (modules !== undefined) return new Bull(script, Number(port), modules);
    }
    throw new Error('Redis has not started; --alone measures without BullMQ');
  }

  private constructor(script: ChildProcess, port: number, modules: string) {
    this.#script = script;
    this.library = createRequire(`${modules}/`)('bullmq') as Library;
    this.connection = { host: '127.0.0.1', port, maxRetriesPerRequest: null };
  }

  /** Closes it before Redis ends. */
  keep<T extends Closable>(opened: T): T {
    this.#opened.push(opened);
    return opened;
  }

  async newQueue(): Promise<BullQueue> {
    const options = { connection: this.connection, defaultJobOptions: { removeOnComplete: true } };
    const queue = this.keep(new this.library.Queue(`load-${this.#opened.length}`, options));
    await queue.waitUntilReady();
    return queue;
  }

  /** A new queue with numbered jobs. */
  async filled(jobs: number, jobOf?: JobOf): Promise<BullQueue> {
    const queue = await this.newQueue();
    await addInBulks(queue, bullJobs(jobs, jobOf));
    return queue;
  }

  work({ name }: BullQueue, handler: (job: BullJob) => unknown, concurrency: number = HANDLERS): BullWorker {
    const options = { connection: this.connection, concurrency };
    return this.keep(new this.library.Worker(name, async (job) => handler(job), options));
  }

  /** Works off numbered jobs. One is done when `handler` has resolved. @returns jobs a second */
  async drain(queue: BullQueue, jobs: number, handler?: (job: BullJob) => unknown): Promise<number> {
    const rate = await drainRate(jobs, async (done) =>
      this.work(queue, async (job) => {
        await handler?.(job);
        done.add(numberOf(job.data));
      }),
    );
    await checkBullCounts(queue);
    return rate;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.allSettled(this.#opened.map((opened) => opened.close()));
    const ended = this.#script.exitCode === null ? once(this.#script, 'exit') : null;
    this.#script.stdin?.end();
    await ended;
  }
}

export function bullJobs(jobs: number, jobOf?: JobOf): object[] {
  return times(jobs, (at) => {
    const { data = bodyOf(at), ...opts } = jobOf?.(at) ?? {};
    return { name: 'job', data, opts };
  });
}

export async function addInBulks(queue: BullQueue, jobs: readonly object[]): Promise<void> {
  for (let from = 0; from < jobs.length; from += BULK_JOBS) await queue.addBulk(jobs.slice(from, from + BULK_JOBS));
}

/** @throws unless the queue has these jobs, and no others */
export async function checkBullCounts(
  queue: BullQueue,
  expected: Partial<Record<(typeof STATES)[number], number>> = {},
): Promise<void> {
  const counts = await queue.getJobCounts(...STATES);
  for (const state of STATES) assert.equal(counts[state], expected[state] ?? 0, `BullMQ's ${state} jobs`);
}
