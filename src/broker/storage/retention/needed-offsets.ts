import type { Budget, Task } from '../../../base/task.ts';
import { queueIdOf, topicIdOf } from '../../admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { broadcastPrefixOf } from '../../streams/groups/state/group-commands.ts';
import type { GroupState } from '../../streams/groups/state/groups.ts';

/** The groups that consume one topic. */
interface Consumers {
  count: number;
  /** The group that was counted last. */
  last: GroupState | null;
  /** By queue id: the number of groups that have an offset there. */
  readonly begun: number[];
  /** By queue id: the first offset that one of the groups needs. */
  readonly lowest: number[];
}

/**
 * For each queue, the first offset that a consumer group still needs. Crowded disks delete consumed messages early, and
 * `consumedUpTo()` builds one of these at each such check.
 *
 * A group that consumes a topic needs all messages of the queues in which it has no offset: the queues may have been
 * added while the group was away, or its start may take several entries.
 */
export class NeededOffsets {
  readonly #state: BrokerStateMachine;
  readonly #budget: Budget;
  readonly #byTopic = new Map<number, Consumers>();

  private constructor(state: BrokerStateMachine, budget: Budget) {
    this.#state = state;
    this.#budget = budget;
  }

  /**
   * The work takes several turns. Its result is valid only if no group has moved back meanwhile: `Groups.rewinds` must
   * be the same before and after.
   */
  static *of(state: BrokerStateMachine, budget: Budget): Task<NeededOffsets> {
    const needed = new NeededOffsets(state, budget);
    for (const group of state.groups.all()) yield* needed.#add(group);
    return needed;
  }

  /**
   * The first needed offset of a queue, by its queueKey; 0 if no group consumes the queue, since one may still begin
   * to.
   */
  in(key: number): number {
    const consumers = this.#byTopic.get(topicIdOf(key));
    const queueId = queueIdOf(key);
    return consumers !== undefined && consumers.begun[queueId] === consumers.count
      ? (consumers.lowest[queueId] as number)
      : 0;
  }

  *#add(group: GroupState): Task {
    if (this.#budget.shouldYield(1)) yield;
    if (group.plan.strategy === 'broadcasting') yield* this.#addBroadcasting(group);
    // An owner without an offset may begin at the first message.
    for (const [key, { owner }] of group.owned) {
      if (owner !== '') this.#consumedBy(group, topicIdOf(key));
      if (this.#budget.shouldYield(1)) yield;
    }
    // A commit can pass popped messages that are not done. The next acknowledgement moves the offset back to them.
    for (const [key, queue] of this.#state.pop.queuesOf(group.name) ?? []) {
      if (queue.isPopping()) lower(this.#consumedBy(group, topicIdOf(key)), queueIdOf(key), queue.doneOffset());
      if (this.#budget.shouldYield(1 + queue.checkpoints.size)) yield;
    }
    for (const [key, offset] of group.offsets) {
      const consumers = this.#consumedBy(group, topicIdOf(key));
      const queueId = queueIdOf(key);
      lower(consumers, queueId, offset);
      if (queueId < consumers.begun.length) (consumers.begun[queueId] as number)++;
      if (this.#budget.shouldYield(1)) yield;
    }
  }

  /**
   * A broadcasting member that stores its offsets at the brokers has a group of its own there, which #add() counts. A
   * member that stores them itself may need any message of its topics.
   */
  *#addBroadcasting(group: GroupState): Task {
    const { groups, topics } = this.#state;
    const stored = groups.withPrefix(broadcastPrefixOf(group.name)).length;
    if (this.#budget.shouldYield(stored)) yield;
    if (stored >= group.members.size) return;
    // The clients of gateways may differ in their topics.
    for (const member of group.members.values())
      for (const name of member.topics) {
        const topic = topics.named(name);
        if (topic !== undefined) this.#consumedBy(group, topic.id);
        if (this.#budget.shouldYield(1)) yield;
      }
  }

  /** Counts the group once. All calls for one group must come before those for the next. */
  #consumedBy(group: GroupState, topicId: number): Consumers {
    let consumers = this.#byTopic.get(topicId);
    if (consumers === undefined) {
      const queues = this.#state.topics.withId(topicId)?.queues.length ?? 0;
      consumers = {
        count: 0,
        last: null,
        begun: new Array(queues).fill(0),
        lowest: new Array(queues).fill(Number.POSITIVE_INFINITY),
      };
      this.#byTopic.set(topicId, consumers);
    }
    if (consumers.last !== group) consumers.count++;
    consumers.last = group;
    return consumers;
  }
}

/** Skips a queue that was added during the search: it counts as not consumed. */
function lower({ lowest }: Consumers, queueId: number, offset: number): void {
  if (queueId < lowest.length) lowest[queueId] = Math.min(offset, lowest[queueId] as number);
}
