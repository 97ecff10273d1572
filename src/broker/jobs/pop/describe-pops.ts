import type { Budget, Task } from '../../../base/task.ts';
import {
  MAX_LISTED_IN_PROGRESS,
  type MessageInProgress,
  type PopDescription,
} from '../../../protocol/operations/pops.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { BlockedKeySummary } from './by-key/blocked-keys.ts';
import type { ConsumerRegistry, KnownConsumer } from './consumers/consumer-registry.ts';
import { isPostponed } from './settling/postponed.ts';
import type { Checkpoint } from './state/checkpoints.ts';
import type { PopQueue } from './state/pop-queue.ts';

/** The part of a lag that no consumer can get now. */
export interface Invisible {
  inProgress: number;
  retrying: number;
  postponed: number;
}

export type Sources = Pick<BrokerContext, 'state' | 'replica' | 'clock'>;

interface RunningDelivery {
  readonly queue: QueueState;
  readonly checkpoint: Checkpoint;
}

/** Adds the messages of a queue to `sum`. Those that retention has deleted do not count. */
export function countInvisible(
  { checkpoints }: PopQueue,
  { minOffset }: QueueState,
  logTimeMs: number,
  sum: Invisible,
): void {
  for (const checkpoint of checkpoints.values()) {
    if (checkpoint.invisibleUntilMs <= logTimeMs) continue;
    if (checkpoint.isHeld) sum.inProgress += checkpoint.leftFrom(minOffset);
    else if (isPostponed(checkpoint, logTimeMs)) sum.postponed += checkpoint.leftFrom(minOffset);
    else sum.retrying += checkpoint.leftFrom(minOffset);
  }
}

/**
 * Collects what an operator sees of a group that pops: its consumers, the counts for each topic, and the oldest
 * messages in progress. ../../streams/groups/describe.ts adds the queues one by one.
 */
export class PopSummary {
  readonly #context: Sources;
  readonly #registry: ConsumerRegistry;
  readonly #group: string;
  readonly #topics = new Map<string, Invisible & { lag: number }>();
  /** The messages that each consumer has. undefined: this leader does not know their consumer. */
  readonly #inProgress = new Map<KnownConsumer | undefined, number>();
  readonly #blocked = new BlockedKeySummary();
  /** The oldest deliveries so far, and others that the next sort removes. */
  #held: RunningDelivery[] = [];

  constructor(context: Sources, registry: ConsumerRegistry, group: string) {
    this.#context = context;
    this.#registry = registry;
    this.#group = group;
  }

  /** Call it in the turn in which the lag was read. @returns the number of checkpoints that it has read */
  add(queue: QueueState, lag: number): number {
    const { state, replica } = this.#context;
    const sum = this.#topics.getOrInsert(queue.topic.name, { lag: 0, inProgress: 0, retrying: 0, postponed: 0 });
    sum.lag += lag;
    const popped = state.pop.queue(this.#group, queue.topic.id, queue.queueId);
    if (popped === undefined) return 0;
    const logTimeMs = replica.logTimeMs();
    countInvisible(popped, queue, logTimeMs, sum);
    this.#blocked.add(popped, queue, logTimeMs, state.pop.room);
    for (const checkpoint of popped.checkpoints.values()) {
      const left =
        checkpoint.isHeld && checkpoint.invisibleUntilMs > logTimeMs ? checkpoint.leftFrom(queue.minOffset) : 0;
      if (left === 0) continue;
      const holder = this.#registry.holderOf(checkpoint);
      this.#inProgress.set(holder, (this.#inProgress.get(holder) ?? 0) + left);
      this.#held.push({ queue, checkpoint });
    }
    if (this.#held.length > 2 * MAX_LISTED_IN_PROGRESS) this.#keepOldest();
    return popped.checkpoints.size;
  }

  *description(budget: Budget): Task<PopDescription> {
    const nowMs = this.#context.clock.monotonicMs();
    const consumers: PopDescription['consumers'][number][] = [];
    for (const known of this.#registry.of(this.#group)) {
      const { name, address, kind, isHttp, topics, isOrdered, poppedMs, delivered, acknowledged, expired } = known;
      const counts = { inProgress: this.#inProgress.get(known) ?? 0, delivered, acknowledged, expired };
      consumers.push({
        consumer: name,
        address,
        kind,
        topics: [...topics],
        idleMs: Math.max(0, Math.round(nowMs - poppedMs)),
        ...counts,
        ...(isHttp && { isHttp }),
        ...(isOrdered && { isOrdered }),
      });
      if (budget.shouldYield(1)) yield;
    }
    const topics = [...this.#topics].map(([topic, { lag, inProgress, retrying, postponed }]) => {
      return { topic, waiting: lag - inProgress - retrying, inProgress, retrying, ...(postponed > 0 && { postponed }) };
    });
    const deadLetters = this.#context.state.retries.countDead(this.#group) ?? 0;
    const blocked = this.#blocked.description();
    const orders = this.#orders();
    return {
      consumers,
      topics,
      messages: this.#messages(),
      deadLetters,
      ...(blocked !== undefined && { blocked }),
      ...(orders.length > 0 && { orders }),
    };
  }

  #orders(): NonNullable<PopDescription['orders']> {
    const { keptOrders, topics } = this.#context.state;
    return [...this.#topics.keys()].flatMap((topic) => {
      const order = keptOrders.of(this.#group, topics.named(topic)?.id ?? 0);
      return order === undefined ? [] : { topic, order };
    });
  }

  #keepOldest(): void {
    const byAge = ({ checkpoint: a }: RunningDelivery, { checkpoint: b }: RunningDelivery): number =>
      a.delivery.sinceMs - b.delivery.sinceMs || a.id - b.id;
    this.#held = this.#held.sort(byAge).slice(0, MAX_LISTED_IN_PROGRESS);
  }

  #messages(): MessageInProgress[] {
    this.#keepOldest();
    const logTimeMs = this.#context.replica.logTimeMs();
    const sinceOf = (fromMs: number, toMs: number): number => Math.max(0, Math.round(toMs - fromMs));
    const messages: MessageInProgress[] = [];
    for (const { queue, checkpoint } of this.#held) {
      const { attempts, delivery, invisibleUntilMs, endOffset } = checkpoint;
      const shared = {
        topic: queue.topic.name,
        queueId: queue.queueId,
        consumer: this.#registry.holderOf(checkpoint)?.name ?? '',
        attempt: Math.max(1, attempts + 1),
        visibleInMs: sinceOf(logTimeMs, invisibleUntilMs),
        ...(delivery.sinceMs !== 0 && { ageMs: sinceOf(delivery.sinceMs, logTimeMs) }),
      };
      for (let offset = Math.max(checkpoint.firstLeft(), queue.minOffset); offset < endOffset; offset++)
        if (!checkpoint.isAcked(offset) && messages.push({ ...shared, offset }) === MAX_LISTED_IN_PROGRESS)
          return messages;
    }
    return messages;
  }
}
