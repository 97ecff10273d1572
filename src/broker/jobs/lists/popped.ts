import type { Task } from '../../../base/task.ts';
import { compareSortKeys, type SortKey } from '../../../protocol/operations/job-lists.ts';
import { stateOfCheckpoint } from '../job-state.ts';
import { type Candidate, type Candidates, Earliest, type Scope } from './candidates.ts';

/** Candidates that one pass over the checkpoints yields. */
const PER_PASS = 1_024;

type PoppedState = 'inProgress' | 'retrying';

/**
 * The source of two lists (`candidates.ts`), from the group's checkpoints: jobs in progress by the time of their
 * delivery, or retries by their due time. A sort key is [time, queue id, offset].
 */
export function poppedJobs(state: PoppedState): Candidates {
  return async function* (scope, after) {
    for (let from = after; ;) {
      const earliest = await scope.context.scheduler.run(earliestAfter(scope, state, from), { priority: 'request' });
      const { items, hasMore } = earliest.take();
      for (const item of items) {
        // A checkpoint that is renewed while the pass pauses moves to the end of its table, where the pass meets it
        // again.
        if (compareSortKeys(item.place, from) > 0) yield item;
        from = item.place;
      }
      if (!hasMore) return;
    }
  };
}

function* earliestAfter(
  { context, group, topic }: Scope,
  wanted: PoppedState,
  after: SortKey,
): Task<Earliest<Candidate>> {
  const { replica, scheduler, state } = context;
  const earliest = new Earliest<Candidate>(PER_PASS);
  const [fromMs = 0] = after;
  const logTimeMs = replica.logTimeMs();
  for (const queue of topic.queues) {
    const popped = state.pop.queue(group, topic.id, queue.queueId);
    for (const checkpoint of (wanted === 'retrying' ? popped?.byTimeFrom(fromMs) : popped?.checkpoints.values()) ??
      []) {
      const timeMs = wanted === 'retrying' ? checkpoint.invisibleUntilMs : checkpoint.delivery.sinceMs;
      if (wanted === 'retrying' && !earliest.mayKeep(timeMs)) break;
      const isWanted =
        timeMs >= fromMs && earliest.mayKeep(timeMs) && stateOfCheckpoint(checkpoint, logTimeMs) === wanted;
      if (isWanted) {
        const since = wanted === 'inProgress' && timeMs > 0 && { sinceMs: timeMs };
        for (const offset of checkpoint.offsetsLeft()) {
          const place = [timeMs, queue.queueId, offset];
          if (compareSortKeys(place, after) > 0) earliest.add({ place, queue, offset, ...since });
        }
      }
      if (scheduler.shouldYield(isWanted ? checkpoint.left : 1)) yield;
    }
  }
  return earliest;
}
