import { ERRORS } from '../../../../protocol/errors.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { queueKey, type Topics } from '../../../admin/topics/state/topics.ts';
import type { PopTable } from '../../../jobs/pop/state/pop-table.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf } from '../../../state/commands.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../../state/state-table.ts';
import type { LOCK_COMMANDS } from './commands.ts';
import type { GroupState, Groups, QueueLock } from './groups.ts';

type PackedLocks = readonly [group: string, locks: readonly (readonly [key: number, holder: string, index: number])[]];

/** The parts of the broker state that the table uses. */
interface Tables {
  readonly topics: Topics;
  readonly groups: Groups;
  readonly pop: PopTable;
}

/**
 * The locks with which RocketMQ's orderly consumers keep each other out of a queue. They are stored in
 * GroupState.locks.
 *
 * A client works on a queue for 30 s after each renewal, also without a connection. So a lock does not end with its
 * holder's membership, but only when the holder gives it up or stops renewing it. Renewals are entries, and an unlock
 * or an expiry names the last entry that it covers. So neither can end a lock that was renewed meanwhile, and no
 * replica's wall clock has a say.
 */
export class QueueLocks implements StateTable, CommandHandler<typeof LOCK_COMMANDS> {
  readonly name = 'queueLocks';
  readonly level = LevelOf.queueLocks;
  readonly #tables: Tables;
  /** The groups that have at least one lock. */
  readonly #locking = new Set<GroupState>();
  #size = 0;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get size(): number {
    return this.#size;
  }

  /** Whether a lock was not renewed after this entry. */
  hasUpTo(index: number): boolean {
    for (const { locks } of this.#locking) {
      for (const lock of locks?.values() ?? []) {
        if (lock.index <= index) return true;
      }
    }
    return false;
  }

  handle(command: CommandsIn<typeof LOCK_COMMANDS>, { index }: AppliedEntry): CommandResult {
    if (command.type === 'queuesLock') return this.#lock(command, index);
    if (command.type === 'queueLocksExpire') return this.#expire(command.upToIndex);
    return this.#unlock(command);
  }

  #expire(upToIndex: number): CommandResult {
    for (const group of this.#locking) {
      for (const [key, lock] of group.locks ?? []) {
        if (lock.index <= upToIndex) this.#remove(group, key);
      }
    }
    return resultOf(null);
  }

  #unlock(command: CommandOf<'queuesUnlock'>): CommandResult {
    const group = this.#tables.groups.named(command.group);
    if (group === undefined) return resultOf(null);

    for (const [topicId, queueId] of command.queues) {
      const key = queueKey(topicId, queueId);
      const lock = group.locks?.get(key);
      if (lock?.holder === command.member && lock.index <= command.upToIndex) this.#remove(group, key);
    }
    return resultOf(null);
  }

  /** The holder need not be a member: a client that has lost its broker renews its locks before its next heartbeat. */
  #lock({ group: name, member: holder, queues }: CommandOf<'queuesLock'>, index: number): CommandResult {
    const group = this.#tables.groups.named(name);
    if (group === undefined) return resultOf('GROUP_NOT_FOUND');
    const isInOtherMode =
      group.members.size > 0 ? group.plan.strategy !== 'byClients' : this.#tables.pop.isPopping(name);
    if (isInOtherMode) return resultOf('NOT_OWNER');

    const errors = queues.map(([topicId, queueId]): number => {
      if (this.#tables.topics.queue(topicId, queueId) === undefined) return ERRORS.QUEUE_NOT_FOUND.number;

      const key = queueKey(topicId, queueId);
      const old = group.locks?.get(key);
      if (old !== undefined && old.holder !== holder) return ERRORS.NOT_OWNER.number;
      if (old === undefined && this.#size >= StateLimits.maxQueueLocks) return ERRORS.TOO_MANY.number;

      this.#put(group, key, { holder, index });
      return 0;
    });
    return resultOf(null, [index, ...errors]);
  }

  #put(group: GroupState, key: number, lock: QueueLock): void {
    group.locks ??= new Map();
    if (!group.locks.has(key)) this.#size++;
    group.locks.set(key, lock);
    this.#locking.add(group);
  }

  #remove(group: GroupState, key: number): void {
    if (group.locks?.has(key) !== true) return;

    group.locks.delete(key);
    this.#size--;
    if (group.locks.size > 0) return;

    group.locks = null;
    this.#locking.delete(group);
  }

  /** Called before the group is deleted. */
  dropGroup(name: string): void {
    const group = this.#tables.groups.named(name);
    if (group === undefined) return;
    for (const key of group.locks?.keys() ?? []) this.#remove(group, key);
  }

  clear(): void {
    this.#locking.clear();
    this.#size = 0;
  }

  pack(): unknown {
    const groups = [...this.#locking].sort((a, b) => (a.name < b.name ? -1 : 1));
    return groups.map(({ name, locks }): PackedLocks => {
      const sorted = [...(locks ?? [])].sort(([a], [b]) => a - b);
      return [name, sorted.map(([key, { holder, index }]) => [key, holder, index])];
    });
  }

  unpack(packed: unknown): void {
    for (const [name, locks] of packed as PackedLocks[]) {
      const group = this.#tables.groups.named(name) as GroupState;
      for (const [key, holder, index] of locks) this.#put(group, key, { holder, index });
    }
  }
}
