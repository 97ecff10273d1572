import { atOnce, type Budget, NO_LIMIT, type Task } from '../../../base/task.ts';
import type { AssignedQueue, Assignment } from '../../../protocol/operations/groups.ts';
import { queueIdOf, queueKey, topicIdOf } from '../../admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import type { OwnedQueue } from './state/group-rebalance.ts';
import type { GroupState } from './state/groups.ts';

/** The queues of a group with at least this many are grouped by owner once for each epoch. */
const MIN_REMEMBERED_QUEUES = 256;
/** So few queues are built and encoded in one step, even with the longest names. */
const MAX_QUEUES_OF_SMALL = 512;

/** The numbers that are copied of each queue. */
const Column = { key: 0, epoch: 1, isRevoking: 2 } as const;
const COLUMNS = 3;

type ByOwner = ReadonlyMap<string, readonly OwnedQueue[]>;

/** The queues of one member at one epoch. Later entries do not change them. */
export interface CapturedAssignment {
  readonly build: (budget: Budget) => Task<Assignment>;
}

/**
 * Tells a member of a consumer group which queues it owns: its *assignment*, for the answer to a join or heartbeat, or
 * for a push (`service.ts`). The queues and epochs are copied from the state at once, so that they belong to one
 * moment. A task then builds the answer in steps.
 */
export class MemberAssignments {
  readonly #state: BrokerStateMachine;
  /**
   * The queues of large groups by owner, valid for one epoch. After a failover all members join again, and each of
   * 1,000 would otherwise cost a pass over 100,000 queues.
   */
  readonly #remembered = new WeakMap<GroupState, { readonly epoch: number; readonly byOwner: ByOwner }>();

  constructor(state: BrokerStateMachine) {
    this.#state = state;
  }

  /**
   * Groups the queues by owner in steps. Without it, or if the group changes meanwhile, the first call of of() does
   * that in one step.
   */
  *prepare(group: GroupState, budget: Budget): Task {
    const { epoch } = group;
    if (group.owned.size < MIN_REMEMBERED_QUEUES || this.#remembered.get(group)?.epoch === epoch) return;
    const byOwner = yield* byOwnerOf(group, budget);
    if (group.epoch === epoch) this.#remembered.set(group, { epoch, byOwner });
  }

  /** Whether building the assignment may take several turns. It may then begin only if `Session.hasCapacity`. */
  isLarge(group: GroupState, member: string): boolean {
    return group.owned.size > MAX_QUEUES_OF_SMALL && this.#queuesOf(group, member).length > MAX_QUEUES_OF_SMALL;
  }

  of(group: GroupState, member: string): CapturedAssignment {
    const { topics, groups, tokens } = this.#state;
    const epochFloor = tokens.floor;
    const { name, epoch, resetEpoch } = group;
    const mine = this.#queuesOf(group, member);
    const rows = new Float64Array(COLUMNS * mine.length);
    const topicNames = new Map<number, string>();
    let lastTopicId = -1;
    let at = 0;
    for (const { topicId, queueId, ownerEpoch, target } of mine) {
      if (topicId !== lastTopicId) topicNames.set(topicId, topics.withId(topicId)?.name ?? '');
      lastTopicId = topicId;
      rows[at + Column.key] = queueKey(topicId, queueId);
      rows[at + Column.epoch] = ownerEpoch;
      rows[at + Column.isRevoking] = target === member ? 0 : 1;
      at += COLUMNS;
    }
    function* build(budget: Budget): Task<Assignment> {
      const queues: AssignedQueue[] = [];
      const revoking: Assignment['revoking'][number][] = [];
      for (let row = 0; row < rows.length; row += COLUMNS) {
        const key = rows[row + Column.key] as number;
        const topic = topicNames.get(topicIdOf(key)) as string;
        const queueId = queueIdOf(key);
        // The offset needs no copy. Either this member has committed it, or the queue has another epoch and the member
        // is fenced.
        const committedOffset = group.offsets.get(key) ?? -1;
        const silentOwners = groups.hangCounts.owners(name, key, committedOffset);
        const queue = { topic, queueId, committedOffset, epoch: rows[row + Column.epoch] as number };
        const { owners: deadOwners, isCause, isSuspect } = groups.deathCounts.at(name, key, committedOffset);
        const hangs = silentOwners === 0 ? queue : { ...queue, silentOwners };
        queues.push(
          deadOwners === 0
            ? hangs
            : { ...hangs, deadOwners, ...(isCause && { isCause }), ...(isSuspect && { isSuspect }) },
        );
        if (rows[row + Column.isRevoking] === 1) revoking.push({ topic, queueId });
        if (budget.shouldYield(1)) yield;
      }
      return {
        group: name,
        member,
        epoch,
        queues,
        revoking,
        ...(epochFloor > 0 && { epochFloor }),
        ...(resetEpoch > 0 && { resetEpoch }),
      };
    }
    return { build };
  }

  #queuesOf(group: GroupState, member: string): readonly OwnedQueue[] {
    if (group.owned.size < MIN_REMEMBERED_QUEUES)
      return [...group.owned.values()].filter(({ owner }) => owner === member);
    atOnce(this.prepare(group, NO_LIMIT));
    return this.#remembered.get(group)?.byOwner.get(member) ?? [];
  }
}

/** Like Map.groupBy(), without a lookup for neighbours that have the same owner. */
function* byOwnerOf({ owned }: GroupState, budget: Budget): Task<ByOwner> {
  const byOwner = new Map<string, OwnedQueue[]>();
  let lastOwner: string | null = null;
  let queues: OwnedQueue[] = [];
  for (const queue of owned.values()) {
    if (queue.owner !== lastOwner) {
      lastOwner = queue.owner;
      queues = byOwner.get(lastOwner) ?? [];
      if (queues.length === 0) byOwner.set(lastOwner, queues);
    }
    queues.push(queue);
    if (budget.shouldYield(1)) yield;
  }
  return byOwner;
}
