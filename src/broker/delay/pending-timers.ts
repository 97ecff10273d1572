import { UnitBatch } from '../../log/indexes/consume-queue-types.ts';
import type { TimerCursor } from '../../protocol/operations/moves.ts';
import type { BrokerContext } from '../context.ts';
import type { DeliveryReference } from '../references/state/delivery.ts';
import type { WaitingPlace } from './service.ts';
import type { WaitingReferences, WaitingUnit } from './waiting-references.ts';

const UNITS_PER_READ = 256;
/** A cursor names a level by its number, and a bucket by its number plus this. */
const FIRST_BUCKET_LIST = 0x1_0000;

export interface PendingTimer extends WaitingPlace {
  readonly reference: DeliveryReference;
  /** Its messages that are neither cancelled nor taken out. */
  readonly messages: number;
  /** A walk from here begins with this timer. */
  readonly cursor: TimerCursor;
}

/**
 * Walks over the timers of all levels and buckets, each in the order of the log. Retention moves a timer only to the
 * end of its bucket, so the walk misses none.
 * @throws as WaitingReferences.of()
 */
export async function* pendingTimers(
  { scheduler, state }: BrokerContext,
  references: WaitingReferences,
  from: TimerCursor = { list: 0, unit: 0 },
): AsyncGenerator<PendingTimer[]> {
  const { cancelled, levels, wheel } = state.timers;
  const listFrom = (first: number): number =>
    first <= levels.count ? first : FIRST_BUCKET_LIST + (wheel.firstFrom(first - FIRST_BUCKET_LIST) ?? Number.NaN);
  const read = new UnitBatch(UNITS_PER_READ);

  for (let list = listFrom(Math.max(1, from.list)); !Number.isNaN(list); list = listFrom(list + 1)) {
    const level = list < FIRST_BUCKET_LIST ? list : 0;
    const queue = level > 0 ? levels.known(level) : wheel.known(list - FIRST_BUCKET_LIST);
    let unit = Math.max(list === from.list ? from.unit : 0, level > 0 ? levels.delivered(level) : 0);

    while (queue !== undefined && unit < queue.nextOffset) {
      if (scheduler.shouldYield()) await scheduler.pause('background');
      const length = await queue.index.readUnits(Math.max(unit, queue.minOffset), UNITS_PER_READ, read);
      if (length === 0) break;

      const units: (WaitingUnit & Pick<PendingTimer, 'dueMs' | 'cursor'>)[] = [];
      for (let i = 0; i < length; i++) {
        const position = read.position[i] as number;
        const count = read.count[i] as number;
        const dueMs = (read.logTimeMs[i] as number) + (level > 0 ? levels.waitMs(level) : 0);
        const cursor = { list, unit: read.baseOffset[i] as number };
        unit = cursor.unit + count;
        if (level > 0 || state.timers.isWaiting(dueMs, position))
          units.push({ position, count, sizeBytes: read.sizeBytes[i] as number, tagBloom: 0, dueMs, cursor });
      }

      const found = await references.of(units);
      yield units.map(({ position, dueMs, cursor }, i) => {
        const reference = found[i] as DeliveryReference;
        const gone = reference.attempts === 0 ? (cancelled.of(reference.position)?.length ?? 0) : 0;
        return { level, dueMs, timerPosition: position, cursor, reference, messages: reference.count - gone };
      });
    }
  }
}
