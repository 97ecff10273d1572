import { expect } from 'vitest';
import type { LedgerClient, MessageQueue } from '../../../src/index.ts';
import { dense, drain, texts, until } from './test-cluster.ts';

/** Keeps a few sends per queue in flight, in order, and records the time of each acknowledgement. */
export class Load {
  readonly acknowledged = new Map<number, number[]>();
  readonly failures: unknown[] = [];
  readonly #lastAckMs = new Map<number, number>();
  readonly #gapsMs = new Map<number, number>();
  readonly #loops: Promise<void>[];
  #running = true;

  constructor(client: LedgerClient, queues: readonly MessageQueue[], inFlight = 4) {
    const producer = client.producer();
    this.#loops = queues.map(async (queue) => {
      const { queueId } = queue;
      const offsets: number[] = [];
      this.acknowledged.set(queueId, offsets);
      const window: Promise<void>[] = [];
      for (let number = 0; this.#running; number++) {
        const sending = producer.send({ topic: queue.topic, body: `m${number}`, queue }).then(
          ({ offset }) => {
            offsets[number] = offset as number;
            this.#acked(queueId);
          },
          (error: unknown) => void this.failures.push(error),
        );
        window.push(sending);
        if (window.length >= inFlight) await window.shift();
      }
      await Promise.all(window);
      await producer.close();
    });
  }

  #acked(queueId: number): void {
    const nowMs = performance.now();
    const last = this.#lastAckMs.get(queueId);
    if (last !== undefined) this.#gapsMs.set(queueId, Math.max(this.#gapsMs.get(queueId) ?? 0, nowMs - last));
    this.#lastAckMs.set(queueId, nowMs);
  }

  /**
   * @returns the longest time without an acknowledgement on any queue, from the fault until every queue has three more
   */
  async gapMs(fault: () => Promise<unknown>): Promise<number> {
    const counts = (): number[] => [...this.acknowledged.values()].map((offsets) => offsets.length);
    await this.progress();
    this.#gapsMs.clear();
    await fault();
    const before = counts();
    await until(
      'every queue goes on',
      () => counts().every((count, at) => count >= (before[at] as number) + 3),
      30_000,
    );
    return Math.max(...this.#gapsMs.values());
  }

  async progress(count = 20): Promise<void> {
    const before = [...this.acknowledged.values()].map(({ length }) => length);
    await until(
      'sends go on',
      () => [...this.acknowledged.values()].every(({ length }, at) => length >= (before[at] ?? 0) + count),
      30_000,
    );
  }

  async stop(): Promise<void> {
    this.#running = false;
    await Promise.all(this.#loops);
  }
}

/** Checks that every queue has exactly the sent messages, in the order of the calls, at the acknowledged offsets. */
export async function checkStored(client: LedgerClient, load: Load, queues: readonly MessageQueue[]): Promise<void> {
  expect(load.failures).toEqual([]);
  for (const queue of queues) {
    const stored = await drain(client, queue);
    const offsets = load.acknowledged.get(queue.queueId) as number[];
    expect(stored.map(({ offset }) => offset)).toEqual(dense(stored.length));
    expect(offsets).toEqual(dense(offsets.length));
    expect(texts(stored)).toEqual(dense(offsets.length).map((number) => `m${number}`));
  }
}
