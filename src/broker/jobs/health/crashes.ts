/*
 * Finds the job that probably kills its workers, for the health report of a job queue. `reading.ts` adds each
 * checkpoint of the queue. Such a job is no trouble by itself: it ends as a dead letter.
 */

import type { Crashes } from '../../../protocol/operations/job-health.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { ConsumerRegistry } from '../pop/consumers/consumer-registry.ts';
import { isSuspect } from '../pop/serving/redelivery.ts';
import type { Checkpoint } from '../pop/state/checkpoints.ts';

export class CrashSummary {
  readonly #registry: Pick<ConsumerRegistry, 'hasDied'>;
  #worst: Omit<Crashes, 'jobs'> | undefined;
  #jobs = 0;

  constructor(registry: Pick<ConsumerRegistry, 'hasDied'>) {
    this.#registry = registry;
  }

  add(checkpoint: Checkpoint, { queueId, minOffset }: QueueState, logTimeMs: number): void {
    // A job that was returned keeps its count, although its last worker has survived it.
    if (!checkpoint.isHeld || checkpoint.delivery.deaths === 0) return;

    // The state counts a death only at the next delivery, and no worker may be left to ask for that.
    const hasJustDied = checkpoint.invisibleUntilMs <= logTimeMs && this.#registry.hasDied(checkpoint);
    const deaths = checkpoint.delivery.deaths + Number(hasJustDied);
    const offset = checkpoint.firstLeft();
    // All jobs of a worker become suspects together. Only the next death tells them apart.
    if (!isSuspect(deaths - 1) || offset < minOffset) return;

    this.#jobs++;
    if (deaths > (this.#worst?.deaths ?? 0)) this.#worst = { queueId, offset, deaths };
  }

  description(): Crashes | undefined {
    return this.#worst && { ...this.#worst, jobs: this.#jobs };
  }
}
