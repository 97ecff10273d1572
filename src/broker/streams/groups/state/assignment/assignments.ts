import type { Budget, Task } from '../../../../../base/task.ts';
import { retryTopicOf } from '../../../../../protocol/names.ts';
import type { AtFeatureLevel } from '../../../../admin/settings/state/feature-level.ts';
import { LevelOf } from '../../../../admin/settings/state/feature-level.ts';
import { type AssignableTopic, type Assigned, assignInSteps } from './assign.ts';
import { type AssignableMember, type AssignmentPlan, STICKY } from './types.ts';

/**
 * The last assignment of a group is remembered if its queues in this broker group times its members are at least this
 * many.
 */
const MIN_REMEMBERED_PAIRS = 1_024;

export interface Subscriber extends AssignableMember {
  readonly topics: readonly string[];
  readonly retries: boolean;
}

/** A consumer group as it is, or as an entry will leave it. */
export interface AssignableGroup {
  readonly name: string;
  readonly plan: AssignmentPlan;
  readonly members: ReadonlyMap<string, Subscriber>;
}

/** The member that should own each queue of a group, in all broker groups. */
interface GroupAssignment {
  /** That of the subscribed topics, then that of the retry topic; none if the broker assigns no queues. */
  readonly parts: readonly Assigned[];
  /** The first part, if it is large enough to be remembered. */
  readonly memorable: Assigned | null;
}

export type FindTopic = (name: string) => AssignableTopic | undefined;

/**
 * Computes which member of a consumer group should own each queue, by the group's strategy. `../groups.ts` calls it at
 * each rebalance.
 *
 * It remembers the large results, which saves time when a member joins again or one of many topics changes. They are
 * not part of the state: a result is used again only if all that it depends on is the same.
 */
export class Assignments {
  readonly #brokerName: string;
  readonly #tables: AtFeatureLevel;
  /** By group name. Each rebalance replaces or removes the entry, and it goes with its group. */
  readonly #last = new Map<string, Assigned>();

  constructor(brokerName: string, tables: AtFeatureLevel) {
    this.#tables = tables;
    this.#brokerName = brokerName;
  }

  *of(group: AssignableGroup, find: FindTopic, budget: Budget): Task<GroupAssignment> {
    if (group.plan.strategy === 'broadcasting' || group.plan.strategy === 'byClients')
      return { parts: [], memorable: null };
    const members = sortedMembers(group);
    const topics = subscribedTopics(group, find);
    if (budget.shouldYield()) yield;
    const subscribed = yield* assignInSteps(budget, topics, members, group.plan, this.#last.get(group.name));
    const memorable = this.#isLarge(group, topics) ? subscribed : null;
    const retryTopic = find(retryTopicOf(group.name));
    if (retryTopic === undefined) return { parts: [subscribed], memorable };
    // Members do not subscribe to the retry topic, and some strategies leave queues without an owner: so it is always
    // `sticky`. Members of older releases are left out, because they would take one retried message for its whole
    // batch.
    const retrying = members.filter(({ retries }) => retries);
    const shared =
      this.#tables.featureLevel >= LevelOf.spreadRetries ? inAllBrokerGroups(retryTopic, topics) : retryTopic;
    return { parts: [subscribed, yield* assignInSteps(budget, [shared], retrying, STICKY)], memorable };
  }

  /** Call it when an assignment takes effect, and with null when its group is deleted. */
  remember(group: string, memorable: Assigned | null): void {
    if (memorable === null) this.#last.delete(group);
    else this.#last.set(group, memorable);
  }

  clear(): void {
    this.#last.clear();
  }

  #isLarge({ members }: AssignableGroup, topics: readonly AssignableTopic[]): boolean {
    let count = 0;
    for (const { placement } of topics)
      count += placement.find(({ brokerName }) => brokerName === this.#brokerName)?.queues ?? 0;
    return count * members.size >= MIN_REMEMBERED_PAIRS;
  }
}

/**
 * Each broker group has its own topic of retries, with one queue. Assigned alone, all these queues would go to the same
 * member. So they are assigned as one topic that has a queue wherever the subscribed topics have some.
 */
function inAllBrokerGroups(retryTopic: AssignableTopic, subscribed: readonly AssignableTopic[]): AssignableTopic {
  const names = new Set<string>();
  for (const { placement } of [retryTopic, ...subscribed])
    for (const { brokerName } of placement) names.add(brokerName);
  const sorted = [...names].sort();
  // Broker groups that share no topic do not know of each other here. Their seeds differ, so they choose independently.
  return {
    name: retryTopic.name,
    seed: [retryTopic.name, ...sorted].join(),
    placement: sorted.map((brokerName) => ({ brokerName, queues: 1 })),
  };
}

const sortedMembers = ({ members }: AssignableGroup): Subscriber[] =>
  [...members.values()].sort((a, b) => (a.name < b.name ? -1 : 1));

/** All members have the same topics. */
function subscribedTopics({ name, members }: AssignableGroup, find: FindTopic): AssignableTopic[] {
  const retryTopic = retryTopicOf(name);
  return (members.values().next().value?.topics ?? []).flatMap((topic) =>
    topic === retryTopic ? [] : (find(topic) ?? []),
  );
}
