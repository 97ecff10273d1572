import type { ErrorCode } from '../../../protocol/errors.ts';
import { retriedLetterOf } from '../../../protocol/letter-retry.ts';
import { ANY_QUEUE, type SendPart } from '../../../protocol/operations/send.ts';
import { Perm } from '../../../protocol/perm.ts';
import {
  batchCount,
  batchFirstSequence,
  batchHasSequence,
  batchProducerEpoch,
  batchProducerId,
} from '../../../protocol/record-batch.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';

type RouteRefusal = 'QUEUES_CLOSED' | 'ROUTE_CHANGED';

/**
 * Decides whether a batch may still enter the queue that its producer has chosen. The producer's route may be outdated,
 * because the topic's keys have moved or its queues here are closed. The produce service asks before each proposal.
 *
 * QUEUES_CLOSED speaks only of this attempt. ROUTE_CHANGED promises that no attempt of the batch is stored, so its
 * producer may send the messages elsewhere even if it has lost an earlier answer. A wrong promise would store them
 * twice.
 */
export class RouteCheck {
  readonly #context: BrokerContext;
  readonly #isIntact: (batch: Uint8Array) => boolean;
  /** For each topic, the last batch that may have been proposed before this version of the topic was applied. */
  #lastBefore = new WeakMap<TopicState, { readonly version: number; readonly index: number }>();
  /** Index of the last batch that this leader has proposed, for any topic. */
  #lastIndex = 0;

  constructor(context: BrokerContext, isIntact: (batch: Uint8Array) => boolean) {
    this.#context = context;
    this.#isIntact = isIntact;
  }

  proposed(index: number): void {
    this.#lastIndex = index;
  }

  /** Called when the leadership ends. The next leader may truncate the proposed entries. */
  clear(): void {
    this.#lastBefore = new WeakMap();
    this.#lastIndex = 0;
  }

  /**
   * @returns null if the batch may be proposed. A repetition of a stored batch always may, and so gets its first answer
   */
  refusal(topic: TopicState, { queueId, routeVersion }: SendPart, batch: Uint8Array): ErrorCode | null {
    const refusal = this.#byRoute(topic, routeVersion);
    if (refusal === null) return null;
    const queue = topic.queues[queueId];
    if (queue === undefined || !this.#isIntact(batch) || !batchHasSequence(batch, 0)) return 'QUEUES_CLOSED';

    const { duplicate, error } = this.#context.state.producers.check(
      queue,
      batchProducerId(batch, 0),
      batchProducerEpoch(batch, 0),
      batchFirstSequence(batch, 0),
      batchCount(batch, 0),
    );
    if (duplicate || error === 'DUPLICATE_FORGOTTEN') return null;
    if (refusal === 'QUEUES_CLOSED' || this.#mayHaveUnapplied(topic)) return 'QUEUES_CLOSED';
    // The table cannot tell what a forgotten or fenced producer has stored.
    return error === 'UNKNOWN_PRODUCER' || error === 'FENCED' ? error : refusal;
  }

  /**
   * Whether a batch is the retry of a dead letter, which needs no route check. One entry both stores the job and
   * records that its letter was retried. So the job must go to this broker group, even if its queue is closed.
   */
  admitsRetry(batch: Uint8Array): boolean {
    return this.#isIntact(batch) && retriedLetterOf(batch) !== null;
  }

  #byRoute(topic: TopicState, routeVersion: number | undefined): RouteRefusal | null {
    const { brokerName, givenUp } = this.#context.state;
    if ((topic.ownPerm & Perm.write) === 0 || givenUp.has(brokerName))
      return routeVersion !== undefined && routeVersion < topic.version ? 'ROUTE_CHANGED' : 'QUEUES_CLOSED';
    return routeVersion === undefined || routeVersion === ANY_QUEUE
      ? null
      : this.#context.state.seals.refusal(topic, routeVersion);
  }

  /**
   * Whether an earlier attempt of a batch may still be on its way to apply. Apply does not check routes, so an attempt
   * that was proposed before the topic changed is going to be stored.
   */
  #mayHaveUnapplied(topic: TopicState): boolean {
    let last = this.#lastBefore.get(topic);
    if (last?.version !== topic.version) {
      last = { version: topic.version, index: this.#lastIndex };
      this.#lastBefore.set(topic, last);
    }
    return last.index > this.#context.state.appliedIndex;
  }
}
