import { setTimeout as sleep } from 'node:timers/promises';
import type { JobContext, LedgerClient, PopConsumer, PoppedMessage } from '../../../src/index.ts';
import { PROBE_EVERY_MS } from '../../sim/checkers/live-workers.ts';
import { INVISIBLE_MS } from '../checkers/reservations.ts';
import { codeOf, type Lane, Pace } from './lane.ts';
import { ensureTopic, queueName, type Stage, type Workload, waitFor } from './workload.ts';

const QUEUE = 'chaos-reservations';
const PROBES = 'chaos-probes';
const WORKERS = 2;
const JOBS_PER_S = 5;
const CONCURRENCY = 40;
const DRAIN_TIMEOUT_MS = 60_000;

/**
 * Two workers run short jobs, and jobs that outlast their first reservation. Each keeps writing, to show when it is not
 * cut off.
 */
export class ReservationsWorkload implements Workload {
  readonly #stage: Stage;
  readonly #client: LedgerClient;
  readonly #workers: PopConsumer[] = [];
  readonly #probing: Promise<void>[] = [];
  #adding: Promise<void> | null = null;
  #isDrained = false;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#client = stage.client();
  }

  async start(): Promise<void> {
    await ensureTopic(this.#client, QUEUE, { queues: 2 });
    await ensureTopic(this.#client, PROBES, { queues: 1 });
    const options = {
      invisibleMs: INVISIBLE_MS,
      concurrency: CONCURRENCY,
      maxAttempts: 0xffff,
      retryBackoffCapMs: 1_000,
      onError: () => {},
    };
    for (let at = 0; at < WORKERS; at++) {
      const [client, lane, worker] = [this.#stage.client(), this.#stage.lane(at), `w${this.#stage.id}.${at}`];
      record(lane, 'worker-start', { worker });
      this.#probing.push(this.#probe(client, this.#stage.lane(WORKERS + at), worker));
      this.#workers.push(
        await client.jobs(QUEUE).work((job, context) => this.#handle(lane, worker, job, context), options),
      );
    }
    this.#adding = this.#add();
  }

  async drain(): Promise<void> {
    await this.#adding;
    const admin = this.#client.admin();
    await waitFor(async () => (await admin.lag(QUEUE).catch(() => -1)) === 0, DRAIN_TIMEOUT_MS, 200);
    await Promise.all(this.#workers.map((worker) => worker.close()));
    this.#isDrained = true;
    await Promise.all(this.#probing);
  }

  async #handle(lane: Lane, worker: string, job: PoppedMessage, { fencingToken: token }: JobContext): Promise<void> {
    const { stop, prng } = this.#stage;
    const run = { worker, job: `${queueName(job.queue)}@${job.offset}`, token };
    record(lane, 'run-begin', run);
    const workMs = prng.chance(0.3) ? prng.between(0, 2 * INVISIBLE_MS) : prng.exponential(500);
    await sleep(workMs, null, { signal: stop }).catch(() => {});
    if (stop.aborted || !prng.chance(0.1)) return;
    record(lane, 'run-fail', run);
    throw new Error('once more');
  }

  async #probe(client: LedgerClient, lane: Lane, worker: string): Promise<void> {
    const producer = client.producer();
    while (!this.#isDrained) {
      await lane.change('worker-probe', { worker }, () =>
        producer.send({ topic: PROBES, body: worker }).then(() => ({})),
      );
      await sleep(PROBE_EVERY_MS);
    }
  }

  async #add(): Promise<void> {
    const [queue, pace] = [this.#client.jobs(QUEUE), new Pace(JOBS_PER_S)];
    while (!this.#stage.stop.aborted) {
      await queue.add('x').catch(codeOf);
      await pace.next();
    }
  }
}

function record(lane: Lane, f: string, value: object): void {
  lane.begin(f, value)({ type: 'ok', value });
}
