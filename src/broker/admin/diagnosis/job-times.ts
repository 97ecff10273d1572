/*
 * Feeds the metrics of how long jobs wait in their queue, and how long their handlers take. The pop service calls these
 * functions. Each delivery or range of acknowledgements costs one observation in a histogram, whatever its size.
 */

import type { BrokerContext } from '../../context.ts';
import type { Checkpoint } from '../../jobs/pop/state/checkpoints.ts';
import type { ReadResult } from '../../streams/pull/pull-result.ts';

type Context = Pick<BrokerContext, 'metrics' | 'replica'>;

/**
 * Records how long the jobs of a delivery have waited. The batch in the middle stands for all of them. A retry has
 * waited on purpose, so it is only counted. The wait of a job that a worker has returned was recorded at its first
 * delivery.
 */
export function noteDelivery(
  { metrics, replica }: Context,
  group: string,
  { attempts, left }: Checkpoint,
  { batches }: ReadResult,
  isRedelivery: boolean,
): void {
  const middle = batches[batches.length >> 1];
  if (attempts > 0) metrics.jobsRetried(group, left);
  else if (middle !== undefined && !isRedelivery)
    metrics.jobsStarted(group, left, Math.max(0, replica.logTimeMs() - middle.logTimeMs));
}

/**
 * Records the handling time of jobs that a worker has acknowledged or reported as failed. The time of their delivery
 * comes from the checkpoint, so it is also known after a change of leader.
 */
export function noteAttemptEnd(
  { metrics, replica }: Context,
  group: string,
  { delivery, isHeld }: Checkpoint,
  messages: number,
): void {
  if (isHeld && delivery.sinceMs !== 0)
    metrics.jobsHandled(group, messages, Math.max(0, replica.logTimeMs() - delivery.sinceMs));
}
