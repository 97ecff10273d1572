import type { Budget, Task } from '../../../../base/task.ts';
import { queueKey } from '../../../admin/topics/state/topics.ts';
import type { Assigned } from './assignment/assign.ts';
import { type AssignableMember, NOBODY } from './assignment/types.ts';

/** A queue that a consumer group's members subscribe to. It is being *revoked* while its owner must release it. */
export interface OwnedQueue {
  readonly topicId: number;
  readonly queueId: number;
  /** Name of the member; '' if the queue has no owner. */
  owner: string;
  /**
   * Token of the entry that set the owner (tokens.ts). It only increases, even if the group is deleted and created
   * again.
   */
  ownerEpoch: number;
  /** Member that should own the queue. Differs from `owner` while the queue is being revoked. */
  target: string;
}

type Owned = Map<number, OwnedQueue>;
type Members = ReadonlyMap<string, unknown>;

/** The queues that a topic has in this broker group, and their targets. */
interface Share {
  readonly topicId: number;
  /** For each queue, the index of its target in `members`, or NOBODY. */
  readonly owners: Int32Array;
  readonly members: readonly AssignableMember[];
}

/** If more than this share of a group's queues comes or goes, the entry replaces the map instead of changing it. */
const MAX_SHARE_IN_PLACE = 1 / 64;
/** Number of queues that are compared in one step. */
const QUEUES_AT_ONCE = 1_024;

/**
 * All leaders compute the same assignment of the queues of all broker groups, and each enforces its own part. So
 * members get fair shares of the whole topic without any communication between the groups.
 */
export function sharesOf(assignments: readonly Assigned[], own: string, idOf: (topic: string) => number): Share[] {
  const shares: Share[] = [];
  for (const { members, topics } of assignments) {
    for (const [name, { placement, owners }] of topics) {
      let first = 0;
      for (const { brokerName, queues } of placement) {
        if (brokerName === own)
          shares.push({ topicId: idOf(name), owners: owners.subarray(first, first + queues), members });
        first += queues;
      }
    }
  }
  return shares;
}

/**
 * The changes that one entry makes to the owners and targets of a consumer group's queues (`groups.ts`). Finding them
 * is long work that changes nothing, so it can be done in steps before the entry. The result is valid only for the
 * queues that it was computed from.
 */
export class Rebalance {
  readonly #token: number;
  /** Existing queues that get another target or owner, and the target of each. */
  readonly #moved: OwnedQueue[] = [];
  readonly #targets: string[] = [];
  #added: OwnedQueue[] = [];
  readonly #dropped: number[] = [];
  /** All queues after the entry, if many come or go. */
  #replacement: Owned | null = null;

  private constructor(token: number) {
    this.#token = token;
  }

  /** @param members as the entry leaves them @param token of the entry */
  static *of(owned: Owned, members: Members, shares: readonly Share[], token: number, budget: Budget): Task<Rebalance> {
    const rebalance = new Rebalance(token);
    let wanted = 0;
    for (const share of shares) {
      const { length } = share.owners;
      wanted += length;
      for (let from = 0; from < length; from += QUEUES_AT_ONCE) {
        const to = Math.min(length, from + QUEUES_AT_ONCE);
        rebalance.#compare(owned, members, share, from, to);
        if (budget.shouldYield()) yield;
      }
    }
    const added = rebalance.#added.length;
    const dropped = owned.size + added - wanted;
    if (added + dropped > MAX_SHARE_IN_PLACE * owned.size) yield* rebalance.#replace(owned, countsOf(shares), budget);
    else if (dropped > 0) yield* rebalance.#findDropped(owned, countsOf(shares), budget);
    return rebalance;
  }

  /** Sets the targets, and gives queues without an owner to their targets. @returns whether anything changed */
  applyTo(group: { owned: Owned; readonly members: Members }): boolean {
    for (let i = 0; i < this.#moved.length; i++) {
      const queue = this.#moved[i] as OwnedQueue;
      queue.target = this.#targets[i] as string;
      if (queue.owner === queue.target || hasOwner(queue, group.members)) continue;
      queue.owner = queue.target;
      if (queue.owner !== '') queue.ownerEpoch = this.#token;
    }
    for (const queue of this.#added) group.owned.set(queueKey(queue.topicId, queue.queueId), queue);
    for (const key of this.#dropped) group.owned.delete(key);
    if (this.#replacement !== null) group.owned = this.#replacement;
    return this.#replacement !== null || this.#moved.length + this.#added.length + this.#dropped.length > 0;
  }

  #compare(owned: Owned, members: Members, share: Share, from: number, to: number): void {
    const { topicId, owners } = share;
    for (let queueId = from; queueId < to; queueId++) {
      const at = owners[queueId] as number;
      const target = at === NOBODY ? '' : (share.members[at] as AssignableMember).name;
      const queue = owned.get(queueKey(topicId, queueId));
      if (queue === undefined)
        this.#added.push({ topicId, queueId, owner: target, ownerEpoch: target === '' ? 0 : this.#token, target });
      else if (queue.target !== target || (queue.owner !== target && !hasOwner(queue, members))) {
        this.#moved.push(queue);
        this.#targets.push(target);
      }
    }
  }

  *#findDropped(owned: Owned, counts: ReadonlyMap<number, number>, budget: Budget): Task {
    for (const [key, queue] of owned) {
      if (!isWanted(queue, counts)) this.#dropped.push(key);
      if (budget.shouldYield(1)) yield;
    }
  }

  *#replace(owned: Owned, counts: ReadonlyMap<number, number>, budget: Budget): Task {
    const next: Owned = new Map();
    for (const queues of [owned.values(), this.#added]) {
      for (const queue of queues) {
        if (isWanted(queue, counts)) next.set(queueKey(queue.topicId, queue.queueId), queue);
        if (budget.shouldYield(1)) yield;
      }
    }
    this.#added = [];
    this.#replacement = next;
  }
}

/** Number of queues that are to be owned, by topic id. */
const countsOf = (shares: readonly Share[]): Map<number, number> =>
  new Map(shares.map(({ topicId, owners }) => [topicId, owners.length]));

const hasOwner = ({ owner }: OwnedQueue, members: Members): boolean => owner !== '' && members.has(owner);

const isWanted = ({ topicId, queueId }: OwnedQueue, counts: ReadonlyMap<number, number>): boolean =>
  queueId < (counts.get(topicId) ?? 0);
