import type { Effort, InPieces } from '../../base/in-pieces.ts';
import { retryTopicOf } from '../../protocol/names.ts';
import { type AssignableTopic, type Assigned, assignInPieces, assignTopics } from './assign.ts';
import { type AssignableMember, type AssignmentPlan, STICKY } from './types.ts';

/** The last assignment of a group is remembered if its queues in this broker group times its members are at least this many. */
const MIN_REMEMBERED_PAIRS = 1_024;

interface Subscriber extends AssignableMember {
  readonly topics: readonly string[];
  readonly retries: boolean;
}

/** A consumer group as it is, or as an entry will leave it. */
export interface AssignableGroup {
  readonly name: string;
  readonly plan: AssignmentPlan;
  readonly members: ReadonlyMap<string, Subscriber>;
}

export type FindTopic = (name: string) => AssignableTopic | undefined;

/**
 * Computes the assignments of consumer groups, and remembers the large ones. That saves time when a member joins again or one of many
 * topics changes, and lets prepare() do the work before its entry is applied. Not part of the state: what is remembered is used only if
 * all that it depends on is the same.
 */
export class Assignments {
  readonly #brokerName: string;
  readonly #last = new Map<string, Assigned>();
  /** Results of the last preparation. Its entry takes them, unless it turns out to be a repetition. */
  readonly #prepared = new Map<string, Assigned>();

  constructor(brokerName: string) {
    this.#brokerName = brokerName;
  }

  /** @returns the assignment of the subscribed topics, then that of the retry topic; none for a broadcasting group */
  of(group: AssignableGroup, find: FindTopic): Assigned[] {
    const before = this.#prepared.get(group.name) ?? this.#last.get(group.name);
    this.forget(group.name);
    if (group.plan.strategy === 'broadcasting') return [];
    const members = sortedMembers(group);
    const topics = subscribedTopics(group, find);
    const subscribed = assignTopics(topics, members, group.plan, before);
    if (this.#isLarge(group, topics)) this.#last.set(group.name, subscribed);
    const retryTopic = find(retryTopicOf(group.name));
    if (retryTopic === undefined) return [subscribed];
    // Members do not subscribe to the retry topic, and some strategies leave queues without an owner: so it is always `sticky`.
    // Members of older releases are left out, because they would take one retried message for its whole batch.
    const retrying = members.filter(({ retries }) => retries);
    return [subscribed, assignTopics([retryTopic], retrying, STICKY)];
  }

  /** Does the long part of later calls of of() with equal arguments. */
  *prepare(groups: Iterable<AssignableGroup>, find: FindTopic, effort: Effort): InPieces {
    this.#prepared.clear();
    for (const group of groups) {
      const { name, plan } = group;
      if (plan.strategy === 'broadcasting') continue;
      const topics = subscribedTopics(group, find);
      this.#prepared.set(name, yield* assignInPieces(effort, topics, sortedMembers(group), plan, this.#last.get(name)));
      if (effort.spend(10 + group.members.size + topics.length)) yield;
    }
  }

  forget(group: string): void {
    this.#last.delete(group);
    this.#prepared.delete(group);
  }

  clear(): void {
    this.#last.clear();
    this.#prepared.clear();
  }

  #isLarge({ members }: AssignableGroup, topics: readonly AssignableTopic[]): boolean {
    let count = 0;
    for (const { placement } of topics) count += placement.find(({ brokerName }) => brokerName === this.#brokerName)?.queues ?? 0;
    return count * members.size >= MIN_REMEMBERED_PAIRS;
  }
}

const sortedMembers = ({ members }: AssignableGroup): Subscriber[] => [...members.values()].sort((a, b) => (a.name < b.name ? -1 : 1));

/** All members have the same topics. */
function subscribedTopics({ name, members }: AssignableGroup, find: FindTopic): AssignableTopic[] {
  const retryTopic = retryTopicOf(name);
  return (members.values().next().value?.topics ?? []).flatMap((topic) => (topic === retryTopic ? [] : (find(topic) ?? [])));
}
