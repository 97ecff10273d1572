import { BoundedMap } from '../../../../base/bounded-map.ts';
import type { GroupOrder } from '../../../../protocol/operations/group-controls.ts';
import { POP_CONSUMER_SILENCE_MS, type PopRequest } from '../../../../protocol/operations/pops.ts';
import { PushKind } from '../../../../protocol/operations.ts';
import type { TopicState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import { StateLimits } from '../../../limits.ts';
import type { PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import { isServedByKey } from '../../../rescaling/seals/order-by-key.ts';
import { inOrder } from '../by-key/pop-order.ts';
import type { ConsumerRegistry, KnownConsumer } from './consumer-registry.ts';

type Order = GroupOrder | 'none';

/** Each order includes those below it. */
const STRICTNESS: Readonly<Record<Order, number>> = { none: 0, key: 1, queue: 2 };
/** The value of a worker's option `ordered` for each order, for warnings. */
const OPTION: Readonly<Record<Order, string>> = { none: 'false', key: "'key'", queue: 'true' };

const isStricter = (order: Order, than: Order): boolean => STRICTNESS[order] > STRICTNESS[than];

/** A change of an order that the replicated state does not have. */
interface Change {
  readonly order: Order;
  isProposed: boolean;
}

interface Parts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly registry: ConsumerRegistry;
  readonly wake: (topicId: number, group: string) => void;
}

/**
 * Decides the order in which a group gets the jobs of a topic: none, by key, or by queue. Each worker asks for one with
 * its option `ordered`, but one worker without order would break it for the whole group. So every pop of a group and
 * topic is served in the strictest order that a worker has asked for, unless the group's settings have an order.
 *
 * Time never ends an order, and neither does a worker that names none, such as one over HTTP. A worker that names a
 * weaker order replaces it, once no worker with a stricter one is left.
 *
 * A change counts at once, and is then stored in `../state/kept-orders.ts`. Below the feature level of that table, or
 * if it is full, only this leader knows the change.
 */
export class WorkerOrders {
  readonly #parts: Parts;
  /** By group, then by topic id. A change is removed when its entry is applied. */
  readonly #changes = new BoundedMap<string, Map<number, Change>>(StateLimits.maxGroupsSinceV7);
  /** By this monotonic time, the workers of an earlier leader have popped again. null before the first pop. */
  #completeMs: number | null = null;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Whether the group's jobs in the topic run in some order. */
  has(group: string, { id }: TopicState): boolean {
    return this.#parts.context.state.controls.of(group)?.settings.order !== undefined || this.#of(group, id) !== 'none';
  }

  /** Whether each of the group's jobs in the topic waits for all earlier ones of its queue. */
  isByQueue(group: string, topic: TopicState): boolean {
    const { state } = this.#parts.context;
    const order = state.controls.of(group)?.settings.order ?? this.#of(group, topic.id);
    return order === 'queue' && !isServedByKey(state, group, topic);
  }

  /** @returns the order that replaces the pop's own choice; undefined if there is none */
  imposedOn(request: PopRequest): GroupOrder | undefined {
    const { state } = this.#parts.context;
    const order = this.#orderOfGroup(request);
    // RocketMQ's clients in a FIFO topic need only the order of each key, under which a paused key can be left out.
    const popsByQueue = order === undefined && request.ordered && request.byKey === undefined;
    if (popsByQueue && askedOrderOf(request) === 'key' && this.#hasOwnLimits(request)) return 'key';

    const topic = state.seals.isIdle ? undefined : state.topics.named(request.topic);
    const changesAtSeal =
      topic !== undefined && inOrder(request, order).ordered && isServedByKey(state, request.group, topic);
    return changesAtSeal ? 'key' : order;
  }

  /**
   * Order by queue cannot leave out one key, so it would ignore the own limits and pauses of keys.
   * @param served the pop in the order that applies to it
   * @returns why the pop must be refused; null if it can be served
   */
  conflictOf(served: PopRequest): string | null {
    if (!served.ordered || !this.#hasOwnLimits(served)) return null;
    const cause = `single keys of ${served.topic} have their own limit or pause, which first in, first out cannot obey`;
    return `${cause}: use ordered: 'key', or end those limits and pauses`;
  }

  #hasOwnLimits({ group, topic }: PopRequest): boolean {
    return this.#parts.context.state.controls.of(group)?.limits.get(topic)?.limit.perKey?.ofKeys !== undefined;
  }

  #orderOfGroup(request: PopRequest): GroupOrder | undefined {
    const { controls, topics } = this.#parts.context.state;
    const ofSettings = controls.of(request.group)?.settings.order;
    if (ofSettings !== undefined) return ofSettings;

    const order = this.#of(request.group, topics.named(request.topic)?.id ?? 0);
    return order !== 'none' && isStricter(order, askedOrderOf(request) ?? 'none') ? order : undefined;
  }

  /** Records the order that a pop asks for, which may change that of its group. Call it before each search of a pop. */
  popped(consumer: KnownConsumer, topic: TopicState, request: PopRequest): void {
    const { clock, state } = this.#parts.context;
    const { group } = request;
    const asked = askedOrderOf(request);
    // conflictOf() refuses this pop. If the group took its order, all other workers would be refused, too.
    if (asked === 'queue' && this.#hasOwnLimits(request)) return;

    const order = this.#of(group, topic.id);
    this.#completeMs ??= clock.monotonicMs() + POP_CONSUMER_SILENCE_MS;
    if (asked !== undefined && asked !== 'none') consumer.orders.set(topic.name, asked);

    if (asked !== undefined && isStricter(asked, order)) this.#change(group, topic.id, asked);
    else if (isStricter(order, asked ?? 'none')) {
      if (asked !== undefined && this.#mayWeaken(group, topic, asked)) this.#change(group, topic.id, asked);
      else if (state.controls.of(group)?.settings.order === undefined) this.#warn(consumer, request, order);
    }
    this.#store(group, topic.id);
  }

  groupChanged(group: string): void {
    if (this.#parts.context.state.groups.named(group) === undefined) this.#changes.delete(group);
  }

  clear(): void {
    this.#changes.clear();
    this.#completeMs = null;
  }

  #of(group: string, topicId: number): Order {
    const change = this.#changes.get(group)?.get(topicId);
    return change?.order ?? this.#parts.context.state.keptOrders.of(group, topicId) ?? 'none';
  }

  #mayWeaken(group: string, { name }: TopicState, order: Order): boolean {
    const { context, registry } = this.#parts;
    if (context.clock.monotonicMs() < (this.#completeMs ?? 0)) return false;
    return !registry.withPaused(group).some(({ orders }) => isStricter(orders.get(name) ?? 'none', order));
  }

  #change(group: string, topicId: number, order: Order): void {
    const isWeaker = isStricter(this.#of(group, topicId), order);
    this.#changes.use(group, () => new Map()).set(topicId, { order, isProposed: false });
    if (isWeaker) this.#parts.wake(topicId, group);
  }

  /** Proposes the change of an order, if there is one. After a failure, the next search tries again. */
  #store(group: string, topicId: number): void {
    const { commands, context } = this.#parts;
    const { keptOrders } = context.state;
    const changes = this.#changes.get(group);
    const change = changes?.get(topicId);
    if (changes === undefined || change === undefined || change.isProposed) return;
    if (!keptOrders.hasRoomFor(group, topicId)) return;

    change.isProposed = true;
    const order = change.order === 'none' ? '' : change.order;
    commands.propose({ type: 'orderKeep', group, topicId, order }, (error) => {
      change.isProposed = false;
      if (error === null && changes.get(topicId) === change) changes.delete(topicId);
    });
  }

  /** Tells one program, once, that its option does not apply. Workers of gateways have no such option. */
  #warn({ name, session }: KnownConsumer, { group, topic }: PopRequest, order: Order): void {
    if (session === null || this.#parts.context.observations.warned.add(`order ${group} ${topic}`, null) > 1) return;

    const option = `ordered: ${OPTION[order]}`;
    const cause = `worker ${JSON.stringify(name)} gets the jobs of ${topic} as with \`${option}\`, because workers of consumer group ${group} have asked for that`;
    const remedy = 'give all of them the same value of `ordered`; false ends the order';
    session.push(PushKind.groupWarning, { group, topic, text: `${cause}: ${remedy}` });
  }
}

/** @returns undefined if the pop names no order */
function askedOrderOf({ byKey, consumer, isUnordered, ordered }: PopRequest): Order | undefined {
  if (!ordered) return isUnordered === true ? 'none' : undefined;
  // The gateway pops a FIFO topic by queue, but RocketMQ's clients expect only the order of each key.
  return byKey !== undefined || consumer?.id !== undefined ? 'key' : 'queue';
}
