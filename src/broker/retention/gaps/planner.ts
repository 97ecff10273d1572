import type { LongerRetention } from '../../../protocol/operations/retentions.ts';
import type { BrokerContext } from '../../context.ts';
import type { WaitingReferences } from '../../delay/waiting-references.ts';
import { StateLimits } from '../../limits.ts';
import { LevelOf } from '../../settings/feature-level.ts';
import type { QueueState } from '../../topics/state.ts';
import type { KeptOffsets } from '../backlog/backlogs.ts';
import { RetentionPlanner } from '../extended/retention-planner.ts';
import type { Gaps } from './gaps.ts';
import { thinned } from './thinned.ts';

/** The backlogs that are worth thinning: up to which offset each may be, and the gaps that its queue then has. */
export type PlannedGaps = ReadonlyMap<QueueState, { readonly to: number; readonly gaps: Gaps }>;
export const NO_PLANNED_GAPS: PlannedGaps = new Map();

export const gapsOf = (queue: QueueState, planned: PlannedGaps): Gaps => planned.get(queue)?.gaps ?? queue.gaps;

/** Finds out, at the leader, which finished jobs a trim need not copy. */
export class GapPlanner {
  readonly #context: BrokerContext;
  readonly #references: WaitingReferences;
  /** By retention, then by place. Each result takes a read of the topic's indexes, and a pinned log is surveyed at each check. */
  #sinceMs = new WeakMap<LongerRetention, Map<number, number>>();
  #startPosition = 0;

  constructor(context: BrokerContext, references: WaitingReferences) {
    this.#context = context;
    this.#references = references;
  }

  /** @param upTo the last place before which messages may be deleted */
  async plan(kept: KeptOffsets, upTo: number): Promise<PlannedGaps> {
    const { scheduler, state } = this.#context;
    if (state.featureLevel < LevelOf.gaps) return NO_PLANNED_GAPS;
    const ends = await scheduler.run(state.segments.offsetsAt(upTo, scheduler), { priority: 'background' });
    const byQueue = await scheduler.run(state.gaps.backlogsOf(kept.keys(), scheduler), { priority: 'background' });
    const planned = new Map(NO_PLANNED_GAPS);
    let room = StateLimits.maxGaps - state.gaps.size;

    for (const [queue, backlogs] of byQueue) {
      if (scheduler.shouldYield()) await scheduler.pause('background');
      const from = kept.get(queue) as number;
      const end = Math.max(queue.logMinOffset, ends.get(queue.topic.id)?.[queue.queueId] ?? 0);
      if (from >= end || backlogs.every(({ popped }) => popped === null)) continue;

      const to = Math.min(end, await this.#extendedFrom(queue, upTo));
      const gaps = await scheduler.run(thinned(queue, backlogs, to, scheduler), { priority: 'background' });
      const added = Math.max(0, gaps.length - queue.gaps.length);
      if (added > room || gaps.countBetween(from, to) <= queue.gaps.countBetween(from, to)) continue;
      room -= added;
      planned.set(queue, { to, gaps });
    }
    return planned;
  }

  /**
   * The first offset that is within the time and the quota of the queue's extended retention; Infinity without one. It is a forecast: a
   * shorter trim leaves more within the quota, so the relocation decides again.
   */
  async #extendedFrom(queue: QueueState, upTo: number): Promise<number> {
    const { replica, state } = this.#context;
    const retention = state.retentions.of(queue.topic);
    if (retention === undefined) return Number.POSITIVE_INFINITY;
    if (this.#startPosition !== state.startPosition()) this.#sinceMs = new WeakMap();
    this.#startPosition = state.startPosition();

    const known = this.#sinceMs.get(retention) ?? new Map<number, number>();
    this.#sinceMs.set(retention, known);
    // Two surveys can run at once, and a planner has one buffer.
    const sinceMs = known.get(upTo) ?? (await new RetentionPlanner(this.#context, this.#references).sinceMs(retention, upTo));
    known.set(upTo, sinceMs);
    return Number.isFinite(sinceMs) ? queue.offsetAtTime(Math.max(sinceMs, replica.logTimeMs() - retention.retentionMs)) : sinceMs;
  }
}
