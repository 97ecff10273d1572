import { setTimeout as sleep } from 'node:timers/promises';
import {
  type JobQueue,
  type LedgerClient,
  NonRetryableError,
  type PopConsumer,
  type PoppedMessage,
} from '../../../src/index.ts';
import { Property } from '../../../src/protocol/properties.ts';
import { codeOf, type Lane, Pace } from './lane.ts';
import { ensureTopic, type Stage, type Workload, waitFor } from './workload.ts';

const QUEUE = 'chaos-job-keys';
const LANES = 3;
const RETRY_LANES = [50, 51];
const WORK_LANE = 100;
/** Of each kind. */
const KEYS = 8;
const DELAYS_MS = [0, 0, 0, 300];
const DEFAULT_RATE = 30;
const RETRY_EVERY_MS = 1_000;
const DRAIN_TIMEOUT_MS = 30_000;

/**
 * Jobs with few keys of both kinds. Some fail, some become dead letters, and two lanes retry all of those again and
 * again.
 */
export class JobKeysWorkload implements Workload {
  readonly #stage: Stage;
  readonly #client: LedgerClient;
  readonly #queue: JobQueue;
  readonly #running: Promise<void>[] = [];
  #worker: PopConsumer | null = null;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#client = stage.client();
    this.#queue = this.#client.jobs(QUEUE);
  }

  async start(): Promise<void> {
    await ensureTopic(this.#client, QUEUE, { queues: 2 });
    const lane = this.#stage.lane(WORK_LANE);
    const options = {
      invisibleMs: 3_000,
      maxAttempts: 0xffff,
      retryBackoffBaseMs: 200,
      retryBackoffCapMs: 1_000,
      onError: () => {},
    };
    this.#worker = await this.#queue.work((job) => this.#handle(lane, job), options);
    for (let at = 0; at < LANES; at++) this.#running.push(this.#add(at));
    for (const at of RETRY_LANES) this.#running.push(this.#retry(this.#stage.lane(at)));
  }

  async drain(): Promise<void> {
    await Promise.all(this.#running);
    const admin = this.#client.admin();
    // Delayed jobs are no lag yet.
    await sleep(2 * Math.max(...DELAYS_MS));
    await waitFor(async () => (await admin.lag(QUEUE).catch(() => -1)) === 0, DRAIN_TIMEOUT_MS, 200);
    await this.#worker?.close();
  }

  async #handle(lane: Lane, job: PoppedMessage): Promise<void> {
    const { stop, prng } = this.#stage;
    const value = {
      id: job.text(),
      letter: job.property(Property.retriedLetter),
      place: `${job.brokerName}/${job.queueId}@${job.offset}`,
    };
    lane.begin('job-begin', value)({ type: 'ok', value });
    await sleep(prng.exponential(100));
    if (!stop.aborted && prng.chance(0.2)) throw new Error('once more');
    lane.begin('job-end', value)({ type: 'ok', value });
    if (!stop.aborted && prng.chance(0.15)) throw new NonRetryableError('given up');
  }

  async #add(at: number): Promise<void> {
    const { stop, rate, prng } = this.#stage;
    const lane = this.#stage.lane(at);
    const pace = new Pace((Number.isFinite(rate) ? rate : DEFAULT_RATE) / LANES);
    for (let n = 0; !stop.aborted; n++) {
      const until = prng.pick(['finished', 'started'] as const);
      const value = { id: `w${this.#stage.id}.${at}:${n}`, key: `${until}-${prng.between(1, KEYS)}`, until };
      await lane.change('job-add', value, async () => {
        const { duplicate } = await this.#queue.add(value.id, {
          dedupKey: value.key,
          dedupUntil: until,
          delayMs: prng.pick(DELAYS_MS),
        });
        return { duplicate };
      });
      await pace.next();
    }
  }

  async #retry(lane: Lane): Promise<void> {
    while (!this.#stage.stop.aborted) {
      await lane.change('job-retry', {}, async () => {
        const { retried, refused } = await this.#queue.retryAll();
        return { retried, refused: refused.map(({ error }) => codeOf(error)) };
      });
      await sleep(RETRY_EVERY_MS - (performance.now() % RETRY_EVERY_MS));
    }
  }
}
