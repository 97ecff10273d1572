/**
 * # An empty answer must be true
 *
 * A program may stop at its first empty answer. But a search also finds nothing while another pop's attempt holds more
 * than it is going to deliver: a whole queue during a read, a checkpoint of which it takes a part, or places under a
 * limit. So a pop whose wait is over stays parked until those attempts have ended. It is then *overdue*, and is served
 * before the pops that may still wait (parked-pops.ts). A pop that cannot stay is refused.
 *
 * Attempts never cease in a busy queue, so an overdue pop waits only for those that concern messages which were stored
 * when its wait ended. For example, a queue ends at offset 900 then. The pop waits for a take from offset 880, whose
 * read may leave messages over. It does not wait for the look at the keys from 900 on, and does not begin such a look
 * itself: a steady sender to a blocked key would keep it busy for ever.
 */
import type { TopicState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import { type Park, type Refusal, refusal } from '../serving/outcome.ts';
import type { Reservations } from '../serving/reservations.ts';
import type { PopSearch } from '../serving/search.ts';
import type { OpenPop } from './open-pop.ts';

/** An overdue pop is refused after this time, so that the refusal reaches its client before that gives up. */
export const MAX_OVERDUE_MS = 2_000;

export const CANNOT_TELL: Refusal = refusal(
  'BUSY',
  'messages may be waiting, but the broker is still reading them or reserving them for other consumers; try again',
);

/** Fixes the messages that an overdue pop must not miss. Only its first call counts. */
export function noteQueueEnds(pop: OpenPop, { queues }: TopicState): readonly number[] {
  pop.queueEnds ??= queues.map(({ nextOffset }) => nextOffset);
  return pop.queueEnds;
}

/** Decides whether a pop that has found nothing may be told so. */
export class OverduePops {
  readonly #context: BrokerContext;
  readonly #reservations: Reservations;
  readonly #search: PopSearch;

  constructor(context: BrokerContext, reservations: Reservations, search: PopSearch) {
    this.#context = context;
    this.#reservations = reservations;
    this.#search = search;
  }

  /** Whether there may be a message for the pop that its search could not see. */
  mayMiss(pop: OpenPop, { topic, forMs, isHeld }: Park): boolean {
    const { group, queueId, consumer } = pop.request;
    // A worker pops again at once, and its program never sees an empty answer.
    if (consumer?.kind === 'handler' || pop.isSated()) return false;
    if (isHeld) return this.#reservations.mayHaveSpareLimit(group, topic, this.#context.state.appliedIndex);

    const hasStoppedEarly = forMs <= 0;
    if (hasStoppedEarly || this.#search.skipsAny(topic, pop.request)) return true;
    if (!this.#reservations.hasAny(group)) return false;

    return this.#reservations.concernOlder(group, topic, queueId, noteQueueEnds(pop, topic));
  }

  /** For leavesNothing(). The attempt may take a while, and messages that arrive meanwhile do not count. */
  attemptBegins(pop: OpenPop): void {
    const { clock, state } = this.#context;
    if (pop.request.consumer?.kind === 'handler' || clock.monotonicMs() < pop.endMs) return;

    const topic = state.topics.named(pop.request.topic);
    if (topic !== undefined) noteQueueEnds(pop, topic);
  }

  /**
   * Whether an overdue pop's delivery leaves no message waiting that was stored when its wait ended. A client that can
   * use none of the delivered messages must otherwise pop again, and a steady sender of such messages would never let
   * it stop.
   */
  leavesNothing({ request: { group, queueId: asked, consumer }, queueEnds }: OpenPop, topic: TopicState): boolean {
    if (queueEnds === null || consumer?.kind === 'handler') return false;

    const { replica, state } = this.#context;
    const logTimeMs = replica.logTimeMs();
    return topic.queues.every(({ queueId, minOffset }) => {
      if (asked >= 0 && asked !== queueId) return true;

      const popped = state.pop.queue(group, topic.id, queueId);
      if (popped !== undefined && (popped.waiting.size > 0 || popped.hasExpired(logTimeMs))) return false;
      return state.pop.cursor(group, topic.id, queueId, minOffset) >= (queueEnds[queueId] ?? 0);
    });
  }
}
