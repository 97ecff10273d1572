import assert from 'node:assert/strict';
import { type LedgerClient, LedgerError } from '../../src/index.ts';
import { sleep } from '../../src/io/waits.ts';
import { Account, countOf, describeJob, type Job } from './account.ts';
import type { Outcome } from './journal.ts';
import type { Setup } from './setup.ts';
import { READERS, type Reader } from './streams/readers.ts';
import { PATIENCE_MS } from './times.ts';

/** After an outage, a client may wait for 1 s before it connects, and a worker for 5 s before it asks for jobs. */
const RECOVERY_MS = 6_000;

/** The web server and the operator. They run in the test's own process, and all features share them. */
export class Application implements AsyncDisposable {
  readonly setup: Setup;
  /** Of the stream of orders. */
  readonly readers: readonly Reader[];
  readonly account: Account;
  readonly web: LedgerClient;
  readonly operator: LedgerClient;
  readonly #sends = new Set<Promise<unknown>>();
  #maintenance: Promise<void> | null = null;
  #lastAlone: Promise<unknown> = Promise.resolve();
  #recoveredMs = 0;
  #names = 0;
  #isClosed = false;

  constructor(setup: Setup, readers: readonly Reader[] = READERS) {
    this.setup = setup;
    this.readers = readers;
    this.account = new Account(setup.journal);
    this.web = setup.connect('web');
    this.operator = setup.connect('operator');
  }

  /** After a fault, an incident may still be starting a broker, which would outlive the test. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await this.#lastAlone;
    await Promise.all([this.web.close(), this.operator.close()]);
  }

  /** A name that no other job, key or flag has. */
  unique(prefix: string): string {
    return `${prefix}-${++this.#names}`;
  }

  async sleep(ms: number): Promise<void> {
    await sleep(this.setup.clock, ms);
    assert.ok(!this.#isClosed, 'the run has ended');
  }

  /** Incidents run in here, one at a time. */
  disturb(incident: () => Promise<void>): Promise<void> {
    return this.#alone(async () => {
      this.#recoveredMs = Infinity;
      await incident().finally(() => (this.#recoveredMs = this.setup.nowMs() + RECOVERY_MS));
    });
  }

  /** Runs `work` between two incidents, when all clients have recovered from the first. */
  calmly<T>(work: () => Promise<T>): Promise<T> {
    return this.#alone(() => this.sleep(Math.max(0, this.#recoveredMs - this.setup.nowMs())).then(work));
  }

  /**
   * Whether a call that began then had a reason to time out. Real processes always have one, because they wait for
   * cores.
   */
  wasDisturbedSince(beganMs: number): boolean {
    return beganMs < this.#recoveredMs || this.setup.timeouts !== undefined;
  }

  #alone<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#lastAlone.then(work);
    this.#lastAlone = result.catch(() => undefined);
    return result;
  }

  /** Each send of the web server runs in here, and must succeed. */
  async send<T>(work: () => Promise<T>): Promise<T> {
    if (this.#maintenance !== null) await this.#maintenance;
    const sending = work();
    this.#sends.add(sending);
    return sending.finally(() => this.#sends.delete(sending));
  }

  /** Holds the sends back during an outage that outlasts their timeout. Workers and the operator go on. */
  async withoutSends(outage: () => Promise<void>): Promise<void> {
    this.#maintenance = Promise.allSettled(this.#sends).then(outage);
    await this.#maintenance;
    this.#maintenance = null;
  }

  /**
   * Repeats a call that an incident has kept from the brokers. Any other error is a fault.
   * @param call gets whether an earlier call may have done the work
   */
  async repeat<T>(call: (isRepeated: boolean) => Promise<T>): Promise<T> {
    const untilMs = this.setup.nowMs() + PATIENCE_MS;
    for (let isRepeated = false; ; isRepeated = true) {
      const beganMs = this.setup.nowMs();
      try {
        const result = await call(isRepeated);
        const [missed] = (result as { failed?: readonly { error: LedgerError }[] } | null)?.failed ?? [];
        if (missed !== undefined) throw missed.error;
        return result;
      } catch (error) {
        if (!isOutage(error) || !this.wasDisturbedSince(beganMs) || beganMs > untilMs) throw error;
        await this.sleep(500);
      }
    }
  }

  /** @param what says what is missing */
  async until(
    what: () => string | Promise<string>,
    holds: () => boolean | Promise<boolean>,
    pollMs = 200,
  ): Promise<void> {
    const untilMs = this.setup.nowMs() + PATIENCE_MS;
    for (this.account.update(); !(await holds()); this.account.update()) {
      if (this.setup.nowMs() > untilMs) assert.fail(`waited in vain for ${await what()}`);
      await this.sleep(pollMs);
    }
  }

  /** Waits until a handler has ended in this way for each of the jobs. */
  async untilRun(outcome: Outcome, jobs: readonly Job[]): Promise<void> {
    let open = jobs;
    await this.until(
      () => `${open.length} jobs to be ${outcome}, such as ${describeJob(open[0] as Job)}`,
      () => {
        open = open.filter((job) => countOf(job, outcome) === 0);
        return open.length === 0;
      },
    );
  }
}

const isOutage = (error: unknown): boolean =>
  error instanceof LedgerError && (error.retry !== 'no' || error.code === 'RETRIES_EXHAUSTED');
