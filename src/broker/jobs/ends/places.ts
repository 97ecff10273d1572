import { isUnfinished } from '../../../protocol/operations/jobs.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { DelayService } from '../../sending/delay/service.ts';
import { type JobStates, sightingsFor } from '../job-state.ts';
import { KeyIndex } from '../pop/by-key/key-index.ts';
import type { PopService } from '../pop/service.ts';
import type { Checkpoint } from '../pop/state/checkpoints.ts';
import type { Readership } from '../readership.ts';
import type { Sighting, Trace } from '../trace.ts';

/** Where an unfinished job is: in a queue, at a timer, or in an open transaction. */
export type JobLocation =
  Pick<Sighting, 'queue' | 'offset' | 'timer' | 'expiresAtMs'> | { readonly halfPosition: number };

/** The checkpoint that keeps a job from ending. */
export interface Blocker {
  readonly checkpoint: Checkpoint;
  /**
   * false: the checkpoint is the job's own. true: it is that of an earlier job, which the group's order lets end first.
   */
  readonly isAhead: boolean;
}

export interface PlaceParts {
  readonly context: BrokerContext;
  readonly delays: DelayService;
  readonly pops: PopService;
  readonly states: JobStates;
  readonly readership: Readership;
}

/**
 * The *place* of an unfinished job is its offset, timer or open transaction. Finding it needs reads of the log. This
 * class tells from the state alone whether a job is still at a known place, so that waiting costs no reads.
 */
export class Places {
  readonly #parts: PlaceParts;

  constructor(parts: PlaceParts) {
    this.#parts = parts;
  }

  /**
   * The place at which a traced job is unfinished.
   * @returns null if the job has moved on since the trace, or waits where isStillAt() cannot see it, as the retry of a
   * stream does
   */
  in(trace: Trace, group: string): JobLocation | null {
    const { halfPosition, topic } = trace;
    if (halfPosition !== undefined) return { halfPosition };
    return sightingsFor(group, trace).find((sighting) => this.isStillAt(sighting, topic, group)) ?? null;
  }

  /** true: the job is unfinished. false: it has ended or moved. */
  isStillAt(place: JobLocation, topic: TopicState, group: string): boolean {
    const { context, delays, states } = this.#parts;
    const { topics, transactions } = context.state;
    if (topics.withId(topic.id) !== topic) return false;
    if ('halfPosition' in place) return transactions.halfMessages.get(place.halfPosition) !== undefined;

    const { queue, offset, timer, expiresAtMs } = place;
    const isThere = offset === null ? timer !== undefined && delays.stillWaits(timer) : offset >= queue.minOffset;
    if (!isThere || topics.queue(queue.topic.id, queue.queueId) !== queue || !this.hasGroup(topic, group)) return false;
    return isUnfinished(states.at(group, { queue, offset, expiresAtMs, timeMs: 0, attempts: 0, isCancelled: false }));
  }

  /**
   * What keeps the job from ending, for the search for deadlocks in `../flows/sleepers.ts`.
   * @returns null if the job only waits for its time or for a worker
   */
  blockerOf(place: JobLocation, group: string): Blocker | null {
    if ('halfPosition' in place || place.offset === null) return null;
    const { context, pops } = this.#parts;
    const { queue, offset } = place;
    const popped = context.state.pop.queue(group, queue.topic.id, queue.queueId);
    if (popped === undefined) return null;

    const own = popped.checkpointWith(offset);
    // A job that runs is not blocked, even behind an earlier one: it may have begun before the group got its order.
    const isRunning = own?.isHeld === true && own.invisibleUntilMs > context.replica.logTimeMs();
    const first = pops.orders.isByQueue(group, queue.topic) ? popped.first() : KeyIndex.of(popped)?.aheadOf(offset);
    if (!isRunning && first && first.firstLeft() < offset) return { checkpoint: first, isAhead: true };
    return own === undefined ? null : { checkpoint: own, isAhead: false };
  }

  /**
   * Whether the group will get the topic's jobs. That includes a group for which a producer has sent `jobQueueMark`,
   * although no worker has started yet.
   */
  hasGroup(topic: TopicState, group: string): boolean {
    return this.#parts.context.state.notes.isMarked(group, topic.id) || this.#parts.readership.reads(group, topic);
  }
}
