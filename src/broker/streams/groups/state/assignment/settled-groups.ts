import { retryTopicOf } from '../../../../../protocol/names.ts';
import type { AtFeatureLevel } from '../../../../admin/settings/state/feature-level.ts';
import { type AssignableTopic, sameMember, samePlan } from './assign.ts';
import type { AssignableGroup, FindTopic, Subscriber } from './assignments.ts';
import type { AssignmentPlan } from './types.ts';

/** A topic as it was at the rebalance; undefined if it did not exist. A change gives it another placement object. */
interface UsedTopic {
  readonly name: string;
  readonly topic: AssignableTopic | undefined;
  readonly placement: AssignableTopic['placement'] | undefined;
}

/**
 * Recognises a join that moves no queue. After a failover all members join again, and each join would otherwise cost
 * every replica a pass over all members and queues, while acknowledgements wait. Not part of the state: it only skips a
 * rebalance that would change nothing.
 */
export class SettledGroups {
  readonly #find: FindTopic;
  readonly #tables: AtFeatureLevel;
  /** For groups whose last rebalance was that of a join: their topics and the feature level at that time. */
  readonly #settled = new WeakMap<AssignableGroup, { readonly used: readonly UsedTopic[]; readonly level: number }>();

  constructor(find: FindTopic, tables: AtFeatureLevel) {
    this.#tables = tables;
    this.#find = find;
  }

  /** Call it when the group was rebalanced for this member's join. */
  settle(group: AssignableGroup, { topics }: Subscriber): void {
    if (group.members.size === 1) return;
    const used = [...topics, retryTopicOf(group.name)].map((name): UsedTopic => {
      const topic = this.#find(name);
      return { name, topic, placement: topic?.placement };
    });
    this.#settled.set(group, { used, level: this.#tables.featureLevel });
  }

  /** Call it for every rebalance. */
  unsettle(group: AssignableGroup): void {
    this.#settled.delete(group);
  }

  /**
   * Whether the join of this member leaves every queue where it is: it is a member already, and nothing that the last
   * rebalance depended on has changed.
   * @param member has the topics of the other members
   */
  isUnmovedBy(group: AssignableGroup, member: Subscriber, plan: AssignmentPlan): boolean {
    const before = group.members.get(member.name);
    const settled = this.#settled.get(group);
    // Another level may assign differently, and a replica that has restarted would do so.
    if (before === undefined || settled?.level !== this.#tables.featureLevel) return false;
    if (!(sameMember(before, member) && before.retries === member.retries && samePlan(group.plan, plan))) return false;
    // The broker's own topics, such as those for dead letters, come and go without a rebalance.
    return settled.used.every(
      ({ name, topic, placement }) => this.#find(name) === topic && topic?.placement === placement,
    );
  }
}
