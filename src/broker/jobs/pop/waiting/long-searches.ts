import { hasFairCapacity } from '../../../../base/fair-share.ts';
import { oneStep } from '../../../../base/task.ts';
import type { PopRequest } from '../../../../protocol/operations/pops.ts';
import type { TopicState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import { type Refusal, refusal } from '../serving/outcome.ts';
import type { OpenPop } from './open-pop.ts';

/** A search of so many queues costs as much as the rest of an attempt to serve a pop. */
const MIN_QUEUES = 100;

/**
 * Whether the pop has to visit every queue of a large topic: to find messages in any queue, or to check that its group
 * has a start offset in each (`from: 'last'`).
 */
export const isLongSearch = ({ queues }: TopicState, { queueId, from }: PopRequest): boolean =>
  (queueId < 0 || from === 'last') && queues.length >= MIN_QUEUES;

/**
 * Makes long searches wait for the scheduler, which spreads them over turns so that other requests are not held up.
 * `../service.ts` calls add() in place of searching at once. The scheduler serves the topics in rotation.
 *
 * The number of waiting searches has its own limit. The limits of a connection do not bound that number, because the
 * searches of a closed connection keep waiting until the scheduler reaches them.
 */
export class LongSearches {
  readonly #context: BrokerContext;
  /** The number of waiting searches in each topic. */
  readonly #byTopic = new WeakMap<TopicState, number>();
  #waiting = 0;

  constructor(context: BrokerContext) {
    this.#context = context;
  }

  /** @param search runs now or later, and must look at the state again @returns false if too many searches wait */
  add(pop: OpenPop, topic: TopicState, search: () => void): boolean {
    const { limits, scheduler, signal } = this.#context;
    if (!hasFairCapacity(this.#waiting, this.#byTopic.get(topic) ?? 0, limits.maxQueuedPopSearches)) return false;
    this.#count(topic, 1);
    pop.become('queued');
    const task = oneStep(() => {
      this.#count(topic, -1);
      pop.become('ready');
      search();
    });
    scheduler.spawn(task, { priority: 'request', key: topic, signal });
    return true;
  }

  /**
   * The answer to a pop that add() has not accepted. An empty answer would be wrong: after a first pop with `from:
   * 'last'`, the consumer would believe that its group's start offsets are stored. A later pop would then store later
   * offsets, and skip the messages that were sent in between.
   */
  get refusal(): Refusal {
    const max = this.#context.limits.maxQueuedPopSearches;
    return refusal('BUSY', `${max} pops wait to search large topics, the maximum; try again, or run fewer consumers`);
  }

  #count(topic: TopicState, change: number): void {
    this.#waiting += change;
    this.#byTopic.set(topic, (this.#byTopic.get(topic) ?? 0) + change);
  }
}
