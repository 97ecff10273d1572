import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type { LedgerClient, PopConsumer } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';

/** Pause between two jobs of a client: the load is steady, not maximal. */
const PAUSE_MS = 20;
const DELAY_MS = 500;
/** A job whose delivery was lost with its leader comes again after this time. */
const INVISIBLE_MS = 5_000;

/** Each client adds jobs and has a worker. Every third job is delayed, and every fourth fails once. */
export class JobLoad {
  readonly #failures: unknown[] = [];
  readonly #unfinished = new Set<number>();
  readonly #loops: readonly Promise<void>[];
  readonly #workers: readonly PopConsumer[];
  #added = 0;
  #running = true;

  constructor(topic: string, clients: readonly LedgerClient[]) {
    this.#loops = clients.map((client) => this.#keepAdding(client, topic));
    this.#workers = clients.map((client) =>
      client.popConsumer({
        group: topic,
        topic,
        consumeFromWhere: 'first',
        invisibleMs: INVISIBLE_MS,
        retryBackoffCapMs: DELAY_MS,
        handler: (job) => {
          const number = Number(job.text());
          if (number % 4 === 0 && job.attempts === 0) throw new Error('on purpose');
          this.#unfinished.delete(number);
        },
        onError: () => undefined,
      }),
    );
  }

  async start(): Promise<void> {
    for (const worker of this.#workers) await worker.start();
  }

  /** Stops the load, and checks that each job was added and has finished. */
  async check(): Promise<void> {
    this.#running = false;
    await Promise.all(this.#loops);
    expect(this.#failures).toEqual([]);
    expect(this.#added).toBeGreaterThan(0);
    await until('every job has finished', () => this.#unfinished.size === 0, 60_000);
    await Promise.all(this.#workers.map((worker) => worker.close()));
  }

  async #keepAdding(client: LedgerClient, topic: string): Promise<void> {
    const producer = client.producer();
    while (this.#running) {
      const number = this.#added++;
      this.#unfinished.add(number);
      await producer
        .send({ topic, body: `${number}`, ...(number % 3 === 0 && { delayMs: DELAY_MS }) })
        .catch((error: unknown) => this.#failures.push(error));
      await sleep(PAUSE_MS);
    }
  }
}
