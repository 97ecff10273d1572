import type {
  AddedJob,
  AddOptions,
  JobQueue,
  JobRef,
  JobState,
  KeepResult,
  LedgerError,
  NewJob,
} from '../../src/index.ts';
import type { Prng } from '../sim/prng.ts';
import { describeJob, type Job } from './account.ts';
import type { Application } from './application.ts';
import type { Outcome } from './journal.ts';
import { QUEUES, type Queue } from './queues.ts';
import { PATIENCE_MS } from './times.ts';

const TENANTS = 20;

/** The same for all jobs of a bulk, or by their position in it. */
type ForEach<T> = T | ((at: number) => T);
const valueAt = <T extends object>(given: ForEach<T>, at: number): T =>
  typeof given === 'function' ? given(at) : given;

/** A job of the account, with what add() has returned for it. */
export type SentJob = Job & { readonly added: AddedJob };

/** One feature in one queue. It adds jobs through the account, and waits for what the workers do with them. */
export class Stage<Data extends object = object> {
  readonly application: Application;
  readonly queue: Queue;
  readonly tag: string;
  readonly random: Prng;
  /** The queue as the web server sees it. */
  readonly web: JobQueue<object>;
  readonly #isKeyless: boolean;
  readonly #operator: JobQueue;

  constructor(application: Application, queue: Queue, tag: string, random: Prng, isKeyless = false) {
    this.#isKeyless = isKeyless;
    this.application = application;
    this.queue = queue;
    this.tag = tag;
    this.random = random;
    const { timeouts } = application.setup;
    const options = timeouts && { producer: timeouts.producer };
    this.web = application.web.jobs(queue.topic, options) as JobQueue<object>;
    this.#operator = application.operator.jobs(queue.name, options);
  }

  /** All jobs of the queue, also those of other features. */
  get jobs(): Job[] {
    return this.application.account.jobsOf(this.queue.name);
  }

  /** The same feature in the other queue of this kind. */
  twin(): Stage<Data> {
    const twin = QUEUES.find((queue) => queue.kind === this.queue.kind && queue !== this.queue) as Queue;
    return new Stage(this.application, twin, this.tag, this.random, this.#isKeyless);
  }

  /** A name that no other job, key or flag has. */
  unique(): string {
    return this.application.unique(`${this.queue.name}-${this.tag}`);
  }

  /** Enters a job into the account, just before it is sent. By default it belongs to one of this feature's tenants. */
  prepare(
    data: Data,
    given: AddOptions<KeepResult> = {},
  ): { readonly job: Job; readonly message: NewJob<object, KeepResult> } {
    const { account, setup } = this.application;
    const hasTenant = this.queue.priorities === undefined && !this.#isKeyless;
    const tenant = hasTenant ? { orderingKey: `${this.tag}-${this.random.between(1, TENANTS)}` } : {};
    const options: AddOptions<KeepResult> = { tag: this.tag, ...tenant, ...given };
    const job = account.open({
      id: this.unique(),
      queue: this.queue.name,
      tag: this.tag,
      key: options.orderingKey,
      addedMs: setup.nowMs(),
    });
    return { job, message: { ...options, body: { ...data, id: job.id } } };
  }

  /** For a duplicate, the fate is `unstored`, and `msgId` is that of the job that has the key. */
  add(data: Data, given: AddOptions<KeepResult> = {}): Promise<SentJob> {
    return this.application.send(async () => {
      const { job, message } = this.prepare(data, given);
      const { body, ...options } = message;
      const added = await this.web.add(body, options);
      const { msgId, brokerName, duplicate } = added;
      return Object.assign(job, { added, msgId, brokerName }, duplicate === true && { fate: 'unstored' });
    });
  }

  addMany(count: number, data: ForEach<Data>, options: ForEach<AddOptions<KeepResult>> = {}): Promise<Job[]> {
    return this.application.send(async () => {
      const all = Array.from({ length: count }, (_, at) => this.prepare(valueAt(data, at), valueAt(options, at)));
      const results = await this.web.addMany(all.map(({ message }) => message));
      return all.map(({ job }, at) =>
        Object.assign(job, { msgId: results[at]?.msgId, brokerName: results[at]?.brokerName }),
      );
    });
  }

  /** Makes a call as the operator, and repeats it as Application.repeat() does. */
  operate<T>(call: (queue: JobQueue, isRepeated: boolean) => Promise<T>): Promise<T> {
    return this.application.repeat((isRepeated) => call(this.#operator, isRepeated));
  }

  /** Like operate(), for a call that an incident can also make fail with this refusal, which asks for a repetition. */
  async operateDespite(code: LedgerError['code'], call: (queue: JobQueue) => Promise<unknown>): Promise<void> {
    const { application } = this;
    const isAccepted = async (): Promise<boolean> => {
      const beganMs = application.setup.nowMs();
      try {
        await this.operate(call);
        return true;
      } catch (error) {
        if ((error as LedgerError).code === code && application.wasDisturbedSince(beganMs)) return false;
        throw error;
      }
    };
    await application.until(() => `the end of ${code}`, isAccepted);
  }

  /** Waits for the job, through any incident. */
  resultOf(job: JobRef): Promise<unknown> {
    return this.operate((queue) => queue.result(job, { timeoutMs: PATIENCE_MS }));
  }

  untilRun(outcome: Outcome, ...jobs: readonly Job[]): Promise<void> {
    return this.application.untilRun(outcome, jobs);
  }

  /** Waits until the cluster reports one of these states. It hears of a handler's end a moment after the account. */
  async untilState(job: Job, ...states: readonly JobState['state'][]): Promise<JobState> {
    let found: JobState | null = null;
    await this.application.until(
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
