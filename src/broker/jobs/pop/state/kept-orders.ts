import type { GroupOrder } from '../../../../protocol/operations/group-controls.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { TopicState, Topics } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandsIn } from '../../../state/command.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../../state/state-table.ts';
import type { Groups } from '../../../streams/groups/state/groups.ts';
import type { ORDER_COMMANDS } from './commands.ts';

type PackedRow = readonly [group: string, orders: (readonly [topicId: number, order: GroupOrder])[]];

/** The parts of the broker state that the table uses. */
interface Tables {
  readonly topics: Topics;
  readonly groups: Groups;
}

/**
 * Whether the workers of a group have asked to get a topic's jobs in order by key or by queue (their option `ordered`).
 * This is replicated, so that it outlasts these workers and the leader. Otherwise a worker without that option could be
 * the first to pop afterwards, and would get jobs out of order.
 *
 * `../consumers/worker-orders.ts` proposes the changes. A row goes with a command whose order is '', with its group or
 * its topic, and when the group forgets the topic.
 */
export class KeptOrders implements StateTable, CommandHandler<typeof ORDER_COMMANDS> {
  readonly name = 'keptOrders';
  readonly level = LevelOf.keptOrders;
  readonly #tables: Tables;
  /** By group, then by topic id. */
  readonly #byGroup = new Map<string, Map<number, GroupOrder>>();
  #size = 0;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  of(group: string, topicId: number): GroupOrder | undefined {
    return this.#byGroup.get(group)?.get(topicId);
  }

  hasRoomFor(group: string, topicId: number): boolean {
    return this.#size < StateLimits.maxKeptOrders || this.of(group, topicId) !== undefined;
  }

  handle({ group, topicId, order }: CommandsIn<typeof ORDER_COMMANDS>): CommandResult {
    const { groups, topics } = this.#tables;
    if (groups.named(group) === undefined) return resultOf('GROUP_NOT_FOUND');
    if (topics.withId(topicId) === undefined) return resultOf('TOPIC_NOT_FOUND');

    if (order === '') this.dropGroup(group, topicId);
    else if (this.hasRoomFor(group, topicId)) this.#set(group, topicId, order);
    else return resultOf('TOO_MANY');
    return resultOf(null);
  }

  /** @param topicId of the only topic to drop; default: all */
  dropGroup(group: string, topicId?: number): void {
    const orders = this.#byGroup.get(group);
    if (orders === undefined) return;

    for (const id of topicId === undefined ? orders.keys() : [topicId]) if (orders.delete(id)) this.#size--;
    if (orders.size === 0) this.#byGroup.delete(group);
  }

  topicDropped({ id, internal }: TopicState): void {
    // Internal topics are skipped, or each deletion of a group would scan all groups. That deletion drops the group's
    // retry and dead-letter topics, but has already removed the group's own rows with dropGroup().
    if (!internal) for (const group of this.#byGroup.keys()) this.dropGroup(group, id);
  }

  clear(): void {
    this.#byGroup.clear();
    this.#size = 0;
  }

  pack(): unknown {
    return Array.from(this.#byGroup, ([group, orders]): PackedRow => [group, [...orders]]);
  }

  unpack(packed: unknown): void {
    for (const [group, orders] of packed as PackedRow[])
      for (const [topicId, order] of orders) this.#set(group, topicId, order);
  }

  #set(group: string, topicId: number, order: GroupOrder): void {
    const orders = this.#byGroup.getOrInsertComputed(group, () => new Map());
    if (!orders.has(topicId)) this.#size++;
    orders.set(topicId, order);
  }
}
