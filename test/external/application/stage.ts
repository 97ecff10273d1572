import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { type AddOptions, type JobQueue, type JobState, type LedgerClient, LedgerError, type NewJob } from '../../../src/index.ts';
import type { Prng } from '../../sim/prng.ts';
import { type Account, countOf, describeJob, type Job } from './account.ts';
import { nowMs, type Outcome } from './journal.ts';
import { QUEUES, type Queue } from './queues.ts';
import type { Setup } from './setup.ts';

/** Longer than an outage and a reservation together, also on overloaded cores. Only a fault makes the test wait for so long. */
export const PATIENCE_MS = 180_000;
/** A send waits for a broker group that is away, so each one must succeed. */
export const PRODUCER = { deliveryTimeoutMs: PATIENCE_MS };
const TENANTS = 20;
let names = 0;

/** The same for all jobs of a bulk, or by their position in it. */
type ForEach<T> = T | ((at: number) => T);
const valueAt = <T extends object>(given: ForEach<T>, at: number): T => (typeof given === 'function' ? given(at) : given);

/** What all stages share. */
export interface Application {
  readonly setup: Setup;
  readonly account: Account;
  readonly web: LedgerClient;
  readonly operator: LedgerClient;
  /** Runs `work` between two incidents. */
  calmly<T>(work: () => Promise<T>): Promise<T>;
}

/** One feature in one queue. It adds jobs through the account, and waits for what the workers do with them. */
export class Stage<Data extends object = object> {
  readonly application: Application;
  readonly queue: Queue;
  readonly tag: string;
  readonly random: Prng;
  /** The queue as the web server sees it. */
  readonly web: JobQueue<object>;
  readonly #operator: JobQueue;

  constructor(application: Application, queue: Queue, tag: string, random: Prng) {
    this.application = application;
    this.queue = queue;
    this.tag = tag;
    this.random = random;
    this.web = application.web.jobs(queue.topic, { producer: PRODUCER }) as JobQueue<object>;
    this.#operator = application.operator.jobs(queue.name, { producer: PRODUCER });
  }

  /** The same feature in the other queue of this kind. */
  twin(): Stage<Data> {
    const twin = QUEUES.find((queue) => queue.kind === this.queue.kind && queue !== this.queue) as Queue;
    return new Stage(this.application, twin, this.tag, this.random);
  }

  /** A name that no other job, key or flag has. */
  unique(): string {
    return `${this.queue.name}.${this.tag}.${++names}`;
  }

  /** Enters a job into the account before it is sent. By default it belongs to one of this feature's tenants. */
  prepare(data: Data, given: AddOptions = {}): { readonly job: Job; readonly message: NewJob<object> } {
    const tenant = this.queue.priorities === undefined ? { orderingKey: `${this.tag}-${this.random.between(1, TENANTS)}` } : {};
    const options: AddOptions = { tag: this.tag, ...tenant, ...given };
    const job = this.application.account.open({ id: this.unique(), queue: this.queue.name, tag: this.tag, key: options.orderingKey });
    return { job, message: { ...options, body: { ...data, id: job.id } } };
  }

  /** For a duplicate, the fate is `unstored`, and `msgId` is that of the job that has the key. */
  async add(data: Data, given: AddOptions = {}): Promise<Job> {
    const { job, message } = this.prepare(data, given);
    const { body, ...options } = message;
    const { msgId, brokerName, duplicate } = await this.web.add(body, options);
    return Object.assign(job, { msgId, brokerName }, duplicate === true && { fate: 'unstored' });
  }

  async addMany(count: number, data: ForEach<Data>, options: ForEach<AddOptions> = {}): Promise<Job[]> {
    const all = Array.from({ length: count }, (_, at) => this.prepare(valueAt(data, at), valueAt(options, at)));
    const results = await this.web.addMany(all.map(({ message }) => message));
    return all.map(({ job }, at) => Object.assign(job, { msgId: results[at]?.msgId, brokerName: results[at]?.brokerName }));
  }

  /**
   * Makes a call as the operator, and repeats it while brokers do not answer. A refusal is a fault.
   * @param call gets whether an earlier call may have done the work
   */
  async operate<T>(call: (queue: JobQueue, isRepeated: boolean) => Promise<T>): Promise<T> {
    const beganMs = nowMs();
    for (let isRepeated = false; ; isRepeated = true) {
      try {
        const result = await call(this.#operator, isRepeated);
        const [missed] = (result as { failed?: readonly { error: LedgerError }[] } | null)?.failed ?? [];
        if (missed !== undefined) throw missed.error;
        return result;
      } catch (error) {
        if (!isOutage(error) || this.#isOverdue(beganMs)) throw error;
        await sleep(500);
      }
    }
  }

  /** @param what says what is missing */
  async until(what: () => string | Promise<string>, holds: () => boolean | Promise<boolean>, pollMs = 100): Promise<void> {
    const beganMs = nowMs();
    for (this.application.account.update(); !(await holds()); this.application.account.update()) {
      if (this.#isOverdue(beganMs)) assert.fail(`waited in vain for ${await what()}`);
      await sleep(pollMs);
    }
  }

  /**
   * Each outage renews the patience. A call about a spread queue needs all broker groups, and on overloaded cores the clients may not have
   * connected to all of them before the next incident begins.
   */
  #isOverdue(beganMs: number): boolean {
    return nowMs() > Math.max(beganMs, this.application.account.outages.at(-1)?.beganMs ?? 0) + PATIENCE_MS;
  }

  /** Waits until a handler has ended in this way for each of the jobs. */
  async untilRun(outcome: Outcome, ...jobs: readonly Job[]): Promise<void> {
    let open = jobs;
    await this.until(
      () => `${open.length} jobs to be ${outcome}, such as ${describeJob(open[0] as Job)}`,
      () => {
        open = open.filter((job) => countOf(job, outcome) === 0);
        return open.length === 0;
      },
    );
  }

  /** Waits until the cluster reports one of these states. It hears of a handler's end a moment after the account. */
  async untilState(job: Job, ...states: readonly JobState['state'][]): Promise<JobState> {
    let found: JobState | null = null;
    await this.until(
      () => `${states.join(' or ')}, but ${describeJob(job)} is ${JSON.stringify(found)}`,
      async () => {
        found = await this.operate((queue) => queue.state(job.msgId as string));
        return found !== null && states.includes(found.state);
      },
      500,
    );
    return found as unknown as JobState;
  }
}

const isOutage = (error: unknown): boolean => error instanceof LedgerError && (error.retry !== 'no' || error.code === 'RETRIES_EXHAUSTED');
