import { UnitBatch } from '../../log/indexes/consume-queue-types.ts';
import type { BrokerContext } from '../context.ts';
import type { QueueState } from '../topics/state/topics.ts';
import { bucketOf } from './state/timer-wheel.ts';

const UNITS_PER_READ = 4_096;

/**
 * Counts the delayed messages and retries that are due and not delivered, including cancelled ones. It reads indexes,
 * not the log.
 */
export async function countOverdue(context: BrokerContext): Promise<number> {
  const { levels, wheel } = context.state.timers;
  const nowMs = Math.floor(context.replica.logTimeMs());
  let messages = 0;
  for (let level = 1; level <= levels.count; level++) {
    const notDueFrom = (await levels.known(level)?.index.offsetAtTime(nowMs - levels.waitMs(level) + 1)) ?? 0;
    messages += Math.max(0, notDueFrom - levels.delivered(level));
  }
  for (const bucket of wheel.buckets(0, bucketOf(nowMs))) {
    const queue = wheel.known(bucket);
    if (queue !== undefined) messages += await overdueIn(context, queue, nowMs);
  }
  return messages;
}

/** A bucket's units are in log order, so all of them are read. */
async function overdueIn({ scheduler, state }: BrokerContext, queue: QueueState, nowMs: number): Promise<number> {
  const units = new UnitBatch(UNITS_PER_READ);
  let messages = 0;
  for (let offset = queue.minOffset; offset < queue.nextOffset; ) {
    if (scheduler.shouldYield()) await scheduler.pause('request');
    const length = await queue.index.readUnits(offset, UNITS_PER_READ, units);
    if (length === 0) break;
    for (let i = 0; i < length; i++) {
      const dueMs = units.logTimeMs[i] as number;
      const position = units.position[i] as number;
      if (dueMs <= nowMs && state.timers.isWaiting(dueMs, position)) messages += units.count[i] as number;
    }
    offset = (units.baseOffset[length - 1] as number) + (units.count[length - 1] as number);
  }
  return messages;
}
