import type { Scheduler } from '../../../io/scheduler.ts';
import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { WaitingUnit } from './waiting-references.ts';

export interface TimerUnit extends WaitingUnit {
  /** In a bucket of the wheel its due time; in a level the time at which it was stored. */
  readonly timeMs: number;
}

/**
 * Reads the timers of a level or a bucket from an offset on, in the order of the log, for a recount or a list of
 * delayed jobs. It also gets the timers that are added meanwhile.
 */
export async function* timersIn(
  { scheduler, unitsPerRead }: { readonly scheduler: Scheduler; readonly unitsPerRead: number },
  queue: QueueState | undefined,
  from: number,
  isWanted: (timeMs: number, position: number) => boolean,
): AsyncGenerator<TimerUnit[]> {
  if (queue === undefined || from >= queue.nextOffset) return;
  const batch = new UnitBatch(unitsPerRead);
  for (let offset = from; offset < queue.nextOffset;) {
    if (scheduler.shouldYield()) await scheduler.pause('background');
    const length = await queue.index.readUnits(Math.max(offset, queue.minOffset), unitsPerRead, batch);
    if (length === 0) return;
    const units: TimerUnit[] = [];
    for (let i = 0; i < length; i++) {
      const timeMs = batch.logTimeMs[i] as number;
      const position = batch.position[i] as number;
      const count = batch.count[i] as number;
      if (isWanted(timeMs, position))
        units.push({ timeMs, position, count, sizeBytes: batch.sizeBytes[i] as number, tagBloom: 0 });
      offset = (batch.baseOffset[i] as number) + count;
    }
    yield units;
  }
}
