/**
 * Workers finish jobs in any order, so a backlog can be a few old jobs among millions of finished ones. Before the
 * leader copies it, the finished jobs become *gaps*: offsets that are deleted, although earlier ones are not.
 *
 *  - The leader measures a trim with the gaps that it expects (`../planner.ts`), proposes `thin`, and copies the jobs
 *    that are left.
 *  - Apply computes the gaps from its own tables. So a gap never takes a message that a group needs, whatever the
 *    leader knew.
 *  - No checkpoint and no waiting room has an offset of a gap, also after a reset (`../../../../jobs/pop/state/pop-table.ts`).
 *    So gaps never shrink. They end when the queue begins behind them.
 *  - Removed jobs, and removed or retried dead letters, become gaps, too (`removed-runs.ts`).
 *  - A batch may be copied whole, so readers leave out the gaps within it. Nothing would keep such a message for a
 *    stream's retry.
 */

import { assert } from '../../../../../base/assert.ts';
import { sortedInSteps } from '../../../../../base/sorted.ts';
import { atOnce, type Budget, NO_LIMIT, type Task } from '../../../../../base/task.ts';
import { DLQ_TOPIC_PREFIX, isDlqTopic } from '../../../../../protocol/names.ts';
import type { AppliedEntry } from '../../../../../replica/types.ts';
import { LevelOf } from '../../../../admin/settings/state/feature-level.ts';
import {
  type QueueState,
  queueIdOf,
  queueKey,
  type TopicState,
  type Topics,
  topicIdOf,
} from '../../../../admin/topics/state/topics.ts';
import type { EndTables } from '../../../../jobs/state/queue-ends.ts';
import { StateLimits } from '../../../../limits.ts';
import type { CommandsIn } from '../../../../state/command.ts';
import { CapturedTable } from '../../../../state/packed-writer.ts';
import {
  type CommandHandler,
  type CommandResult,
  type LargeStateTable,
  refused,
  resultOf,
} from '../../../../state/state-table.ts';
import type { Backlog, Backlogs, Moment } from '../../backlog/state/backlogs.ts';
import type { Drops } from '../../backlog/state/drops.ts';
import type { GAP_COMMANDS } from '../../state/commands.ts';
import { Gaps } from './gaps.ts';
import { type Bounds, removedRuns, withRuns } from './removed-runs.ts';
import { thinned } from './thinned.ts';

type Thin = CommandsIn<typeof GAP_COMMANDS>;

/**
 * Backlogs are found for a `Moment`, which decides only which dead letters are still kept. Gaps do not depend on that,
 * so any moment will do.
 */
const ANY_MOMENT: Moment = { logTimeMs: 0, upTo: 0 };

export interface GapSources extends EndTables {
  readonly topics: Topics;
  readonly backlogs: Backlogs;
  readonly drops: Drops;
  readonly featureLevel: number;
}

/** Applies `thin`, and saves the gaps of all queues in snapshots. Readers find them as `QueueState.gaps`. */
export class GapTable implements LargeStateTable, CommandHandler<typeof GAP_COMMANDS> {
  readonly name = 'gaps';
  readonly level = LevelOf.gaps;
  readonly #state: GapSources;
  /** Queues with gaps, by queueKey. */
  readonly #queues = new Map<number, QueueState>();
  #size = 0;
  /** Result of the last preparation, and the index of its entry. Not part of the state. */
  #prepared: { readonly index: number; readonly gaps: Gaps } | null = null;

  constructor(state: GapSources) {
    this.#state = state;
  }

  /** Number of gaps in all queues. */
  get size(): number {
    return this.#size;
  }

  /** The backlogs that gaps must spare. */
  backlogsIn(queue: QueueState): Backlog[] {
    return this.#state.backlogs.in(queue, ANY_MOMENT);
  }

  /** backlogsIn() for many queues, in one pass over the groups. Queues that cannot have gaps are left out. */
  *backlogsOf(queues: Iterable<QueueState>, budget: Budget): Task<ReadonlyMap<QueueState, readonly Backlog[]>> {
    const found = new Map<QueueState, Backlog[]>();
    for (const queue of queues) {
      if (this.#mayHaveGaps(queue)) found.set(queue, []);
      if (budget.shouldYield(1)) yield;
    }

    yield* this.#state.backlogs.each(ANY_MOMENT, budget, (backlog) => found.get(backlog.queue)?.push(backlog));
    return found;
  }

  /** The gaps that a queue has after a `thin`. */
  *after(queue: QueueState, backlogs: readonly Backlog[], to: number, budget: Budget): Task<Gaps> {
    const gaps = queue.topic.internal ? queue.gaps : yield* thinned(queue, backlogs, to, budget);
    const removed = yield* this.removedIn(queue, backlogs, to, budget);
    return yield* withRuns(gaps, removed, budget);
  }

  /** The runs of offsets that become gaps because their jobs or dead letters were removed. */
  *removedIn(queue: QueueState, backlogs: readonly Backlog[], to: number, budget: Budget): Task<Bounds> {
    if (this.#state.featureLevel < LevelOf.removedGaps) return [];
    return yield* removedRuns(this.#state, queue, backlogs, to, budget);
  }

  #mayHaveGaps({ topic }: QueueState): boolean {
    return !topic.internal || (isDlqTopic(topic.name) && this.#state.featureLevel >= LevelOf.removedGaps);
  }

  /** Computes the new gaps over several turns before the entry is applied, so that handle() is short. */
  *prepare({ topicId, queueId, to }: Thin, index: number, budget: Budget): Task {
    const queue = this.#state.topics.queue(topicId, queueId);
    if (queue === undefined) return;

    const gaps = yield* this.after(queue, this.backlogsIn(queue), to, budget);
    this.#prepared = { index, gaps };
  }

  handle({ topicId, queueId, to, wantedFrom, cause }: Thin, { index, logTimeMs }: AppliedEntry): CommandResult {
    const prepared = this.#prepared?.index === index ? this.#prepared.gaps : null;
    this.#prepared = null;

    const queue = this.#state.topics.queue(topicId, queueId);
    if (queue === undefined) return refused('QUEUE_NOT_FOUND');
    if (!this.#mayHaveGaps(queue)) return refused('BAD_REQUEST');

    const gaps = prepared ?? atOnce(this.after(queue, this.backlogsIn(queue), to, NO_LIMIT));
    const newSize = this.#size - queue.gaps.length + gaps.length;
    // The leader plans within the limit. If it is exceeded here, more jobs have been finished since the plan.
    if (newSize > StateLimits.maxGaps) return refused('FENCED');

    const losses = this.#state.drops.newLosses();
    const from = Math.max(wantedFrom, queue.minOffset);
    losses.addExtended(queue, gaps.countBetween(from, to) - queue.gaps.countBetween(from, to));
    this.#state.drops.record(losses, cause, logTimeMs);

    this.#set(queue, gaps);
    if (isDlqTopic(queue.topic.name)) this.#state.retries.thinned(queue.topic.name.slice(DLQ_TOPIC_PREFIX.length));
    return resultOf(null, [gaps.length, queue.messageCount]);
  }

  #set(queue: QueueState, gaps: Gaps): void {
    const key = queueKey(queue.topic.id, queue.queueId);
    this.#size += gaps.length - queue.gaps.length;
    queue.gaps = gaps;

    if (gaps.length === 0) this.#queues.delete(key);
    else this.#queues.set(key, queue);
  }

  /** Called after each trim. Forgets the gaps that end before their queue's new start. */
  trimmed(): void {
    for (const queue of this.#queues.values()) this.#set(queue, queue.gaps.after(queue.minOffset));
  }

  topicDropped({ queues }: TopicState): void {
    for (const queue of queues) {
      if (queue.gaps.length > 0) this.#set(queue, Gaps.NONE);
    }
  }

  clear(): void {
    for (const queue of this.#queues.values()) this.#set(queue, Gaps.NONE);
    this.#prepared = null;
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const keys = yield* sortedInSteps(this.#queues.keys(), budget);

    const rows: CapturedTable[] = [];
    for (const key of keys) {
      const { gaps } = this.#queues.get(key) as QueueState;
      rows.push(CapturedTable.ofList([CapturedTable.of(key), CapturedTable.ofBytes(gaps.bounds)]));
      if (budget.shouldYield(1)) yield;
    }
    return CapturedTable.ofList(rows);
  }

  unpack(packed: unknown): void {
    for (const [key, bytes] of packed as [number, Uint8Array][]) {
      const queue = this.#state.topics.queue(topicIdOf(key), queueIdOf(key));
      assert(queue !== undefined, 'gaps end with their topic');

      // Copies the bytes, since numbers have to begin at a multiple of 8.
      const bounds = new Float64Array(new Uint8Array(bytes).buffer);
      this.#set(queue, atOnce(Gaps.of(bounds, NO_LIMIT)));
    }
  }
}
