import type { Clock, Timer } from '../../../io/clock.ts';
import type { ConsumerSettings } from '../consumer-settings.ts';
import type { ProcessQueue } from '../process-queue.ts';

export interface BatchWaitPorts {
  /** A prefetch limit has stopped the queue's pulls. */
  isFull(queue: ProcessQueue): boolean;
  offer(queue: ProcessQueue): void;
}

/**
 * The option batchWaitMs: holds a queue back until it has a full batch, or its first message has waited for that time.
 */
export class BatchWaits {
  readonly #clock: Clock;
  readonly #settings: Pick<ConsumerSettings, 'batchSize' | 'batchWaitMs'>;
  readonly #ports: BatchWaitPorts;
  /** One that was set for an earlier batch only causes another look. */
  readonly #timers = new Map<ProcessQueue, Timer>();

  constructor(clock: Clock, settings: ConsumerSettings, ports: BatchWaitPorts) {
    this.#clock = clock;
    this.#settings = settings;
    this.#ports = ports;
  }

  /** @returns whether the queue must wait. It is then offered again in time */
  holdsBack(queue: ProcessQueue): boolean {
    const { batchSize, batchWaitMs } = this.#settings;
    if (batchWaitMs === 0 || queue.readyCount >= Math.min(batchSize, queue.allowance) || this.#ports.isFull(queue))
      return false;

    const leftMs = (queue.next?.receivedMs ?? 0) + batchWaitMs - this.#clock.monotonicMs();
    if (leftMs < 1) return false;

    const offer = (): void => {
      this.#timers.delete(queue);
      this.#ports.offer(queue);
    };
    if (!this.#timers.has(queue)) this.#timers.set(queue, this.#clock.setTimer(leftMs, offer));
    return true;
  }

  close(): void {
    for (const timer of this.#timers.values()) this.#clock.clearTimer(timer);
    this.#timers.clear();
  }
}
