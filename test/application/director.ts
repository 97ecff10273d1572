/**
 * The whole application, in simulated time or with real processes. Every feature repeats its round in its queues, all
 * at the same time, while incidents happen. Workers write a journal, from which the account of all jobs is judged. The
 * first broken promise ends the run. test/README.md says how to add a feature.
 */
import { within } from '../../src/io/waits.ts';
import type { Prng } from '../sim/prng.ts';
import type { Application } from './application.ts';
import { eachJobMeetsItsFate, noJobIsRepeated, onlyFailuresUseAttempts, workersAreNotRefused } from './audits.ts';
import { statesAgree, untilEmpty } from './cluster-checks.ts';
import type { AfterDays } from './feature.ts';
import { QUEUES, type Queue } from './queues.ts';
import { Stage } from './stage.ts';
import { checkPromise, type Workload } from './workload.ts';

/** The promises that belong to no feature. */
export const GENERAL = {
  once: 'each job ends once',
  attempts: 'only a failure uses an attempt',
  agrees: 'the cluster says of each job what the account says',
  healthy: 'no worker is refused',
  recovers: 'the cluster recovers from each incident',
};

export interface Incident {
  readonly title: string;
  /** Resolves when the brokers serve again. */
  happen(): Promise<void>;
}

export class Director {
  readonly #application: Application;
  readonly #workloads: readonly Workload[];
  readonly #queues: readonly Queue[];
  readonly #random: Prng;
  readonly #log: (text: string) => void;

  constructor(
    application: Application,
    workloads: readonly Workload[],
    random: Prng,
    log: (text: string) => void,
    queues: readonly Queue[] = QUEUES,
  ) {
    this.#queues = queues;
    this.#application = application;
    this.#workloads = workloads;
    this.#random = random;
    this.#log = log;
  }

  /**
   * All workloads repeat their rounds until the incidents are over. The seed decides their order, and the pauses
   * between them.
   */
  async workThrough(incidents: readonly Incident[]): Promise<void> {
    const happening = this.#cause(incidents, this.#random.fork());
    await Promise.all([
      happening,
      this.#eachWorkload((workload) => this.#repeatRounds(workload, happening, this.#random.fork())),
    ]);
    await this.#auditRuns();
  }

  async whileGroupIsAway(brokerName: string): Promise<void> {
    await this.#eachWorkload(async (workload) => await workload.whileGroupIsAway?.(brokerName));
  }

  /** Begins the work that lasts for days. @returns its end */
  async begin(work: 'beforeDays' | 'throughout'): Promise<AfterDays> {
    const afterwards = new Map(
      await this.#eachWorkload(async (workload) => [workload, await workload[work]?.()] as const),
    );
    return async () => void (await this.#eachWorkload((workload) => afterwards.get(workload)?.()));
  }

  untilQueuesAreEmpty(): Promise<void> {
    return this.#eachQueue(GENERAL.agrees, untilEmpty);
  }

  /** Compares the cluster's answers with the account, for the jobs that were added after this time. */
  lookUpJobs(sinceMs = 0): Promise<void> {
    return this.#eachQueue(GENERAL.agrees, (stage) => {
      const recent = stage.jobs.filter(({ addedMs }) => addedMs > sinceMs);
      return statesAgree(stage, recent);
    });
  }

  /** Call it when the queues are empty, and the workers have stopped. */
  async audit(): Promise<void> {
    const { account } = this.#application;
    await this.#auditRuns();
    await this.#eachQueue(GENERAL.once, ({ jobs }) => eachJobMeetsItsFate(jobs));
    await this.#eachWorkload((workload) => workload.audit?.());
    await checkPromise({ promise: GENERAL.healthy, where: 'workers' }, () => workersAreNotRefused(account));
    this.#log(`${this.#queues.flatMap(({ name }) => account.jobsOf(name)).length} jobs have ended`);
  }

  /** These promises hold at every moment. */
  async #auditRuns(): Promise<void> {
    this.#application.account.update();
    await this.#eachQueue(GENERAL.once, ({ jobs }) => noJobIsRepeated(jobs));
    await this.#eachQueue(GENERAL.attempts, ({ jobs }) => onlyFailuresUseAttempts(jobs));
  }

  async #cause(incidents: readonly Incident[], random: Prng): Promise<void> {
    const application = this.#application;
    for (const { title, happen } of random.shuffle(incidents)) {
      await application.sleep(random.between(3_000, 9_000));
      await application.disturb(async () => {
        this.#log(title);
        await checkPromise({ promise: GENERAL.recovers, where: title }, happen);
        this.#log('that is over');
      });
      await this.#auditRuns();
    }
  }

  /** There is at least one round, and each is completed. */
  async #repeatRounds(workload: Workload, happening: Promise<void>, random: Prng): Promise<void> {
    const over = happening.then(() => true);
    const isOverWithin = (mostMs: number) => within(this.#application.setup.clock, random.between(0, mostMs), over);
    await isOverWithin(workload.pauseMs);
    do await workload.round();
    while (!(await isOverWithin(2 * workload.pauseMs)));
  }

  #eachWorkload<T>(work: (workload: Workload) => T | Promise<T>): Promise<T[]> {
    return Promise.all(this.#workloads.map((workload) => checkPromise(workload, () => work(workload))));
  }

  async #eachQueue(promise: string, check: (stage: Stage) => unknown): Promise<void> {
    const stages = this.#queues.map((queue) => new Stage(this.#application, queue, '', this.#random.fork()));
    await Promise.all(stages.map((stage) => checkPromise({ promise, where: stage.queue.name }, () => check(stage))));
  }
}
