/*
 * How long popped messages wait and take. Each delivery or range of acknowledgements costs one observation, whatever
 * its size.
 */

import type { BrokerContext } from '../../context.ts';
import type { Checkpoint } from '../../jobs/pop/state/checkpoints.ts';
import type { ReadResult } from '../../streams/pull/pull-result.ts';

type Context = Pick<BrokerContext, 'metrics' | 'replica'>;

/**
 * The batch in the middle stands for all messages of the delivery. A retry has waited by intent, so it is only counted.
 * The wait of a returned message was noted at its first delivery.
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
 * A consumer has acknowledged messages, or reported their failure. The checkpoint knows its start, also after a change
 * of leader.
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
