import type { Budget, Task } from '../../../base/task.ts';
import type { UnlikeFilters } from '../../../protocol/operations/diagnosis.ts';
import { type GroupState, isSelfAssigned, type MemberState } from '../../streams/groups/state/groups.ts';
import type { Subscription } from './filter-watch.ts';

type Filter = Pick<Subscription, 'tagHashes' | 'filter'>;

const keyOf = ({ tagHashes, filter = '' }: Filter): string =>
  `${[...new Set(tagHashes)].sort((a, b) => a - b).join()} ${filter}`;

/**
 * Lets the diagnosis find members of one group that read a topic with different filters, and so skip each other's
 * messages. Usually the join of such a member is refused. But self-assigned members (RocketMQ's classic clients, which
 * share out the queues themselves) name no filters when they join. So this class remembers the filter of each such
 * member's last pull of each topic, until the member leaves.
 */
export class MemberFilters {
  readonly #byMember = new WeakMap<MemberState, Map<string, Filter>>();

  /** Called for each pull. */
  pulled(group: GroupState | undefined, pull: Subscription & { readonly member: string }): void {
    const member = group !== undefined && isSelfAssigned(group) ? group.members.get(pull.member) : undefined;
    if (member === undefined) return;
    const filters = this.#byMember.get(member) ?? new Map<string, Filter>();
    if (filters.has(pull.topic) || member.topics.includes(pull.topic))
      this.#byMember.set(member, filters.set(pull.topic, pull));
  }

  /** The topics that members read with different filters, each with two such members. */
  *unlike(group: GroupState, budget: Budget): Task<UnlikeFilters[]> {
    const first = new Map<string, { readonly member: string; readonly key: string }>();
    const rows = new Map<string, UnlikeFilters>();
    for (const member of [...group.members.values()]) {
      for (const [topic, filter] of this.#byMember.get(member) ?? []) {
        const seen = first.get(topic);
        const key = keyOf(filter);
        if (seen === undefined) first.set(topic, { member: member.name, key });
        else if (seen.key !== key)
          rows.set(topic, { group: group.name, topic, member: seen.member, other: member.name });
        if (budget.shouldYield(1 + filter.tagHashes.length)) yield;
      }
    }
    return [...rows.values()];
  }
}
