import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { DeliveryReference } from '../references/state/delivery.ts';
import type { WaitingPlace } from './service.ts';
import type { WaitingReferences, WaitingUnit } from './waiting-references.ts';

const UNITS_PER_READ = 256;
/** The walk numbers levels and buckets in one series: a level by its number, and a bucket by its number plus this. */
const FIRST_BUCKET_LIST = 0x1_0000;

export interface PendingTimer extends WaitingPlace {
  readonly reference: DeliveryReference;
  /** The number of its messages that are neither cancelled, run early nor taken out for a parcel. */
  readonly messages: number;
}

/** How far the queue of each level and bucket was read. */
export type ReadOffsets = Map<QueueState, number>;

/**
 * Walks over the timers of all levels and buckets, each in the order of the log. The move of a job queue finds its
 * delayed messages in this way (rescaling/moves). Retention relocates a timer only to the end of its bucket, so the
 * walk misses none.
 * @param offsets are advanced, so a further call with them finds only the timers that this one has not yielded
 * @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE
 */
export async function* pendingTimers(
  { scheduler, state }: BrokerContext,
  references: WaitingReferences,
  offsets: ReadOffsets = new Map(),
): AsyncGenerator<PendingTimer[]> {
  const { cancelled, levels, wheel } = state.timers;
  const listFrom = (first: number): number =>
    first <= levels.count ? first : FIRST_BUCKET_LIST + (wheel.firstFrom(first - FIRST_BUCKET_LIST) ?? Number.NaN);
  const read = new UnitBatch(UNITS_PER_READ);

  for (let list = listFrom(1); !Number.isNaN(list); list = listFrom(list + 1)) {
    const level = list < FIRST_BUCKET_LIST ? list : 0;
    const queue = level > 0 ? levels.known(level) : wheel.known(list - FIRST_BUCKET_LIST);
    let unit = Math.max((queue && offsets.get(queue)) ?? 0, level > 0 ? levels.delivered(level) : 0);

    while (queue !== undefined && unit < queue.nextOffset) {
      if (scheduler.shouldYield()) await scheduler.pause('background');
      const length = await queue.index.readUnits(Math.max(unit, queue.minOffset), UNITS_PER_READ, read);
      if (length === 0) break;

      const units: (WaitingUnit & Pick<PendingTimer, 'dueMs'>)[] = [];
      for (let i = 0; i < length; i++) {
        const position = read.position[i] as number;
        const count = read.count[i] as number;
        const dueMs = (read.logTimeMs[i] as number) + (level > 0 ? levels.waitMs(level) : 0);
        unit = (read.baseOffset[i] as number) + count;
        if (level > 0 || state.timers.isWaiting(dueMs, position))
          units.push({ position, count, sizeBytes: read.sizeBytes[i] as number, tagBloom: 0, dueMs });
      }

      const found = await references.of(units);
      offsets.set(queue, unit);
      yield units.map(({ position, dueMs }, i) => {
        const reference = found[i] as DeliveryReference;
        const gone = reference.attempts === 0 ? (cancelled.of(reference.position)?.length ?? 0) : 0;
        return { level, dueMs, timerPosition: position, reference, messages: reference.count - gone };
      });
    }
  }
}
