import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import { StateLimits } from '../../../limits.ts';
import type { KeptOffsets } from '../backlog/state/backlogs.ts';
import type { Gaps } from './state/gaps.ts';

/**
 * The backlogs that are worth thinning. Each has the range of offsets in which thinning spares copies, and the gaps
 * that its queue then has.
 */
export type PlannedGaps = ReadonlyMap<QueueState, { readonly from: number; readonly to: number; readonly gaps: Gaps }>;
export const NO_PLANNED_GAPS: PlannedGaps = new Map();

/** The gaps that a queue has once the planned ones are made. */
export const gapsOf = (queue: QueueState, planned: PlannedGaps): Gaps => planned.get(queue)?.gaps ?? queue.gaps;

/**
 * Finds out, at the leader, which finished jobs a trim need not copy for a backlog, because they can become gaps
 * (`state/gap-table.ts`). The survey of backlogs calls it (`../backlog/copy-costs.ts`).
 *
 * The plan ignores extended retentions, although one may keep some of these finished jobs: which ones depends on the
 * trim point, and that is not chosen yet. `../trim-costs.ts` counts the copies for extended retentions separately, and
 * the relocation makes gaps only before the first job that such a retention keeps.
 */
export class GapPlanner {
  readonly #context: BrokerContext;

  constructor(context: BrokerContext) {
    this.#context = context;
  }

  /**
   * @param kept for each queue with a kept backlog, the first offset that must stay
   * @param upTo the last trim point before which messages may be deleted
   */
  async plan(kept: KeptOffsets, upTo: number): Promise<PlannedGaps> {
    const { scheduler, state } = this.#context;
    const ends = await scheduler.run(state.segments.offsetsAt(upTo, scheduler), { priority: 'background' });
    const byQueue = await scheduler.run(state.gaps.backlogsOf(kept.keys(), scheduler), { priority: 'background' });
    const planned = new Map(NO_PLANNED_GAPS);
    let room = StateLimits.maxGaps - state.gaps.size;

    for (const [queue, backlogs] of byQueue) {
      if (scheduler.shouldYield()) await scheduler.pause('background');

      const keptFrom = kept.get(queue) as number;
      const to = Math.max(queue.logMinOffset, ends.get(queue.topic.id)?.[queue.queueId] ?? 0);
      if (keptFrom >= to) continue;
      // Without popped messages, no job is finished out of order. Only removed ones can then become gaps.
      if (backlogs.every(({ popped }) => popped === null)) {
        const removing = state.gaps.removedIn(queue, backlogs, to, scheduler);
        if ((await scheduler.run(removing, { priority: 'background' })).length === 0) continue;
      }

      const gaps = await scheduler.run(state.gaps.after(queue, backlogs, to, scheduler), { priority: 'background' });
      // The range begins one offset before the backlog. The batch of the first unfinished job may begin with finished
      // jobs, so a gap there can spare copies, too.
      const from = Math.max(queue.minOffset, keptFrom - 1);
      const added = Math.max(0, gaps.length - queue.gaps.length);
      if (added > room) continue;
      const sparesCopies = gaps.countBetween(from, to) > queue.gaps.countBetween(from, to);
      if (!sparesCopies) continue;

      room -= added;
      planned.set(queue, { from, to, gaps });
    }
    return planned;
  }
}
