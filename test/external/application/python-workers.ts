import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import type { AddedJob, JobQueue, LedgerClient } from '../../../src/index.ts';
import type { Application } from '../../application/application.ts';
import { PATIENCE_MS } from '../../application/times.ts';
import type { Workload } from '../../application/workload.ts';
import type { RealSetup } from './setup.ts';

const PROGRAM = join(import.meta.dirname, 'python_worker.py');
const GUIDE = join(import.meta.dirname, '../../../docs/guide/http-workers.md');
const QUEUES = ['transcripts', 'transcripts-spread'];

interface Result {
  readonly msgId: string;
  /** Each run of a Python handler has its own. */
  readonly run: string;
}

/**
 * The guide's Python worker, beside a Node worker. Its jobs are not in the account: a killed broker can lose the answer
 * to a take, which uses an attempt.
 */
export class PythonWorkers implements AsyncDisposable {
  readonly #application: Application;
  readonly #onCrash: (text: string) => void;
  readonly #node: LedgerClient;
  /** By queue. */
  readonly #running = new Map<string, ChildProcess>();
  /** The ids of the endless jobs that have begun. */
  readonly #held = new Set<string>();
  /** The results whose `finish` got 204. */
  readonly #confirmed: Result[] = [];
  /** The results that the cluster has told. */
  readonly #stored = new Map<string, Result>();

  constructor(application: Application, onCrash: (text: string) => void) {
    this.#application = application;
    this.#onCrash = onCrash;
    this.#node = application.setup.connect('worker');
  }

  get workloads(): Workload[] {
    const promise = 'a job of a Python worker has one result, and each 204 is true';
    return QUEUES.map((where) => ({
      promise,
      where,
      pauseMs: 2_000,
      round: () => this.#round(where),
      audit: () => this.#audit(),
    }));
  }

  async start(): Promise<void> {
    const startIn = async (name: string): Promise<void> => {
      this.#start(name);
      await this.#checkAlone(name);
      const handler = ({ msgId }: { msgId: string }) =>
        this.#application.sleep(300).then(() => ({ msgId, run: 'node' }));
      await this.#node.jobs(name).work(handler, { concurrency: 1 });
    };
    await Promise.all(QUEUES.map(startIn));
  }

  async stop(): Promise<void> {
    await Promise.all(QUEUES.map((name) => this.#stop(name)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const worker of this.#running.values()) worker.kill('SIGKILL');
    await this.#node.close();
  }

  /** The worker has one handler, so each step also shows that the last job has left it. */
  async #checkAlone(name: string): Promise<void> {
    const application = this.#application;
    const queue = this.#queue(name);
    const addEndless = async (): Promise<AddedJob> => {
      const job = await queue.add({ minutes: 1, isEndless: true });
      await application.until(
        () => `Python to begin ${job.msgId}`,
        () => this.#held.has(job.msgId),
      );
      return job;
    };

    const removed = await addEndless();
    await application.repeat(() => queue.remove(removed, { force: true }));

    const returned = await addEndless();
    await this.#stop(name);
    this.#start(name);
    assert.partialDeepStrictEqual(await this.#resultOf(queue, returned), { attempt: 1, words: 150 });

    const broken = await queue.add({ isBroken: true });
    await application.until(
      () => `the error of ${broken.msgId}`,
      async () =>
        /^KeyError: 'no sound'.Traceback.*KeyError: 'no sound'$/s.test(
          (await application.repeat(() => queue.state(broken)))?.reason ?? '',
        ),
    );
    await application.repeat(() => queue.remove(broken, { force: true }));
  }

  async #round(name: string): Promise<void> {
    const queue = this.#queue(name);
    const jobs = Array.from({ length: 12 }, (_, at) => ({
      body: { minutes: Number(at % 4 === 0) },
      orderingKey: `video-${at}`,
    }));
    for (const job of await this.#application.send(() => queue.addMany(jobs))) await this.#resultOf(queue, job);
  }

  async #resultOf(queue: JobQueue, job: AddedJob): Promise<Result> {
    const result = (await queue.result(job, { timeoutMs: PATIENCE_MS })) as Result;
    assert.equal(result.msgId, job.msgId);
    this.#stored.set(job.msgId, result);
    return result;
  }

  #audit(): void {
    for (const result of this.#confirmed) assert.deepEqual(this.#stored.get(result.msgId), result);
    const byNode = [...this.#stored.values()].filter(({ run }) => run === 'node').length;
    assert.ok(
      byNode > 0 && this.#confirmed.length > QUEUES.length,
      `Node has finished ${byNode} jobs, and Python ${this.#confirmed.length}`,
    );
  }

  #queue(name: string): JobQueue {
    return this.#application.operator.jobs(name, { keepResult: true, producer: { deliveryTimeoutMs: PATIENCE_MS } });
  }

  #start(name: string): void {
    const setup = this.#application.setup as RealSetup;
    const env = {
      PATH: process.env['PATH'],
      SSL_CERT_FILE: setup.path('ca.crt'),
      QUEUE_URL: `${setup.endpoint.replace(/^wss/, 'https')}/v1/queues/${name}`,
      QUEUE_LOGIN: `worker:${readFileSync(setup.path('worker.password'), 'utf8')}`,
    };
    const worker = spawn('python3', [PROGRAM, GUIDE], { env });
    this.#running.set(name, worker);

    createInterface(worker.stdout).on('line', (line) => {
      const { holds, confirmed } = JSON.parse(line);
      if (holds === undefined) this.#confirmed.push(confirmed);
      else this.#held.add(holds);
    });
    void text(worker.stderr).then(
      (errors) => worker.killed || this.#onCrash(`the Python worker of ${name} has ended by itself: ${errors}`),
    );
  }

  async #stop(name: string): Promise<void> {
    const worker = this.#running.get(name) as ChildProcess;
    worker.kill('SIGTERM');
    assert.deepEqual(
      await once(worker, 'close', { signal: AbortSignal.timeout(PATIENCE_MS) }),
      [0, null],
      'the end of a Python worker',
    );
  }
}
