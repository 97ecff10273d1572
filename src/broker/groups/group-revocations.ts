import type { Budget, Task } from '../../base/task.ts';
import type { BrokerContext } from '../context.ts';
import type { Deadline } from '../deadlines.ts';
import type { PendingCommands } from '../proposals/pending-commands.ts';
import { queueKey } from '../topics/state/topics.ts';
import type { OwnedQueue } from './state/group-rebalance.ts';
import type { GroupState } from './state/groups.ts';

/** Delay before a rejected expiry or revocation is proposed again. */
export const RETRY_MS = 1_000;

/** A queue that its owner was asked to release. */
class Revocation implements Deadline {
  readonly group: string;
  readonly topicId: number;
  readonly queueId: number;
  readonly epoch: number;
  readonly #expire: (revocation: Revocation) => void;
  dueMs = 0;
  slot = -1;

  constructor(group: string, { topicId, queueId, ownerEpoch }: OwnedQueue, expire: (revocation: Revocation) => void) {
    this.group = group;
    this.topicId = topicId;
    this.queueId = queueId;
    this.epoch = ownerEpoch;
    this.#expire = expire;
  }

  due(): void {
    this.#expire(this);
  }
}

/**
 * The queues that their owners must release, in the leader's memory. Proposes to take away those that are not released
 * in time.
 */
export class GroupRevocations {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #byGroup = new Map<string, Map<number, Revocation>>();
  readonly #expire = (late: Revocation): void => this.#timedOut(late);

  constructor(context: BrokerContext, commands: PendingCommands) {
    this.#context = context;
    this.#commands = commands;
  }

  /**
   * Starts and ends timeouts by the group's queues. If these change between the steps, it must be called again
   * afterwards.
   */
  *follow(group: GroupState, budget: Budget): Task {
    const { deadlines, limits } = this.#context;
    const known = this.#byGroup.getOrInsertComputed(group.name, () => new Map());
    for (const queue of group.owned.values()) {
      const key = queueKey(queue.topicId, queue.queueId);
      const old = known.get(key);
      const revoking = queue.owner !== queue.target;
      if (old !== undefined && (!revoking || old.epoch !== queue.ownerEpoch)) {
        deadlines.remove(old);
        known.delete(key);
      }
      if (revoking && old?.epoch !== queue.ownerEpoch) {
        const revocation = new Revocation(group.name, queue, this.#expire);
        known.set(key, revocation);
        deadlines.set(revocation, limits.revokeTimeoutMs);
      }
      if (budget.shouldYield(1)) yield;
    }
    if (known.size === 0) this.#byGroup.delete(group.name);
  }

  clear(): void {
    for (const queues of this.#byGroup.values())
      for (const revocation of queues.values()) this.#context.deadlines.remove(revocation);
    this.#byGroup.clear();
  }

  #timedOut({ group, topicId, queueId, epoch }: Revocation): void {
    const key = queueKey(topicId, queueId);
    this.#commands.propose({ type: 'groupRevokeTimeout', group, topicId, queueId, epoch }, (error) => {
      const late = this.#byGroup.get(group)?.get(key);
      if (error !== null && late !== undefined && late.epoch === epoch) this.#context.deadlines.set(late, RETRY_MS);
    });
  }
}
