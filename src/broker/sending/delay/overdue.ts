import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import type { BrokerContext } from '../../context.ts';
import { bucketOf } from './state/timer-wheel.ts';

const UNITS_PER_READ = 4_096;

/**
 * Counts the delayed messages and retries that are due and not delivered, including cancelled ones. `cluster resume`
 * reports that number for a restored broker group. It reads indexes, not the log.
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
    await visitTimers(context, bucket, (dueMs, count) => {
      if (dueMs <= nowMs) messages += count;
    });
  }
  return messages;
}

/**
 * The earliest due time of the delayed messages and retries that are not delivered; infinite if there is none. Users'
 * tests let time jump there (src/testing/advance.ts).
 */
export async function firstDueMs(context: BrokerContext): Promise<number> {
  const { levels, wheel } = context.state.timers;
  const units = new UnitBatch(1);
  let firstMs = Number.POSITIVE_INFINITY;
  for (let level = 1; level <= levels.count; level++) {
    if (levels.pending(level) === 0) continue;
    const length = await levels.known(level)?.index.readUnits(levels.delivered(level), 1, units);
    if (length === 1) firstMs = Math.min(firstMs, (units.logTimeMs[0] as number) + levels.waitMs(level));
  }

  const bucket = wheel.buckets().find((number) => wheel.pendingIn(number) > 0);
  if (bucket === undefined) return firstMs;
  await visitTimers(context, bucket, (dueMs) => {
    firstMs = Math.min(firstMs, dueMs);
  });
  return firstMs;
}

/** Visits the waiting timers of a bucket. Its units are in log order, so all of them are read. */
async function visitTimers(
  { scheduler, state }: BrokerContext,
  bucket: number,
  visit: (dueMs: number, messages: number) => void,
): Promise<void> {
  const queue = state.timers.wheel.known(bucket);
  if (queue === undefined) return;

  const units = new UnitBatch(UNITS_PER_READ);
  for (let offset = queue.minOffset; offset < queue.nextOffset;) {
    if (scheduler.shouldYield()) await scheduler.pause('request');
    const length = await queue.index.readUnits(offset, UNITS_PER_READ, units);
    if (length === 0) break;
    for (let i = 0; i < length; i++) {
      const dueMs = units.logTimeMs[i] as number;
      const position = units.position[i] as number;
      if (state.timers.isWaiting(dueMs, position)) visit(dueMs, units.count[i] as number);
    }
    offset = (units.baseOffset[length - 1] as number) + (units.count[length - 1] as number);
  }
}
