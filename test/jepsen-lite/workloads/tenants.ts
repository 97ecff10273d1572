import { setTimeout as sleep } from 'node:timers/promises';
import type { JobQueue, LedgerClient, PopConsumer } from '../../../src/index.ts';
import { CONCURRENCY, FLOOD, FLOOD_BACKLOG, INVISIBLE_MS } from '../checkers/tenants.ts';
import { codeOf, type Lane, Pace } from './lane.ts';
import { ensureTopic, type Stage, type Workload, waitFor } from './workload.ts';

const QUEUE = 'chaos-tenants';
const QUIET_TENANTS = 20;
const QUIET_PER_S = 5;
const FLOOD_PER_S = 100;
const FLOOD_BATCH = 500;
/** Together they ask for more jobs than one key may have. */
const POP_LANES = [100, 101, 102];
const WORK_MS = 30;
const DRAIN_TIMEOUT_MS = 60_000;

/**
 * One tenant keeps thousands of jobs waiting in a fair group. Quiet tenants add single jobs behind them, in the same
 * queue.
 */
export class TenantsWorkload implements Workload {
  readonly #stage: Stage;
  readonly #client: LedgerClient;
  readonly #queue: JobQueue;
  /** Quiet jobs that are being added, or are confirmed and were not popped. */
  readonly #owed = new Set<string>();
  #adding: Promise<void>[] = [];
  #popping: Promise<void>[] = [];
  #floodBacklog = 0;
  #isDrained = false;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#client = stage.client();
    this.#queue = this.#client.jobs(QUEUE);
  }

  async start(): Promise<void> {
    await ensureTopic(this.#client, QUEUE, { queues: 1 });
    await this.#queue.limit({ perKey: { concurrency: CONCURRENCY, messages: FLOOD_PER_S } });
    this.#adding = [this.#flood(), this.#addQuiet(this.#stage.lane(0))];
    this.#popping = POP_LANES.map((at) => this.#pop(this.#stage.lane(at)));
  }

  async drain(): Promise<void> {
    await Promise.all(this.#adding);
    await waitFor(() => this.#owed.size === 0, DRAIN_TIMEOUT_MS);
    this.#isDrained = true;
    await Promise.all(this.#popping);
  }

  async #flood(): Promise<void> {
    const jobs = Array.from({ length: FLOOD_BATCH }, () => ({ topic: QUEUE, body: FLOOD, orderingKey: FLOOD }));
    const producer = this.#client.producer();
    while (!this.#stage.stop.aborted) {
      if (this.#floodBacklog < FLOOD_BACKLOG)
        this.#floodBacklog += await producer.sendBatch(jobs).then(() => FLOOD_BATCH, none);
      await sleep(100);
    }
  }

  async #addQuiet(lane: Lane): Promise<void> {
    const { stop, prng } = this.#stage;
    const pace = new Pace(QUIET_PER_S);
    for (let n = 0; !stop.aborted; n++) {
      const job = { id: `w${this.#stage.id}:${n}`, key: `quiet-${prng.between(1, QUIET_TENANTS)}` };
      this.#owed.add(job.id);
      const { type } = await lane.change('tenant-add', job, () =>
        this.#queue.add(job.id, { orderingKey: job.key }).then(() => ({})),
      );
      if (type !== 'ok') this.#owed.delete(job.id);
      await pace.next();
    }
  }

  async #pop(lane: Lane): Promise<void> {
    await using consumer = this.#stage.client().popConsumer({
      group: QUEUE,
      topic: QUEUE,
      consumeFromWhere: 'first',
      invisibleMs: INVISIBLE_MS,
      maxAttempts: 0xffff,
    });
    while (!this.#isDrained) await this.#work(lane, consumer);
  }

  async #work(lane: Lane, consumer: PopConsumer): Promise<void> {
    let popped: Awaited<ReturnType<PopConsumer['pop']>> = [];
    const { value } = await lane.change('tenant-pop', { jobs: [] }, async () => {
      popped = await consumer.pop(CONCURRENCY, 200);
      return {
        jobs: popped.map((job) => ({
          id: job.orderingKey === FLOOD ? `${job.offset}` : job.text(),
          key: job.orderingKey,
        })),
      };
    });
    await sleep(WORK_MS);
    if (popped.length === 0) return;
    for (const job of popped) if (!this.#owed.delete(job.text()) && job.orderingKey === FLOOD) this.#floodBacklog--;
    await lane.change('tenant-ack', value as object, () =>
      Promise.all(popped.map(({ ack }) => ack())).then(() => ({})),
    );
  }
}

function none(error: unknown): number {
  codeOf(error);
  return 0;
}
