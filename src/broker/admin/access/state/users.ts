import { BoundedMap } from '../../../../base/bounded-map.ts';
import type { Budget, Task } from '../../../../base/task.ts';
import {
  type Credentials,
  type PackedUser,
  recordOf,
  type UserRecord,
  unpackUser,
} from '../../../../protocol/access/user.ts';
import { isSameUser, winsOver } from '../../../../protocol/access/user-versions.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { PackedReader } from '../../../state/packed-reader.ts';
import { CapturedTable } from '../../../state/packed-writer.ts';
import { type CommandHandler, type CommandResult, type LargeStateTable, resultOf } from '../../../state/state-table.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';
import type { USER_COMMANDS } from './commands.ts';
import { StoredUser } from './stored-user.ts';

/**
 * Number of decoded records that are cached, 27 KB each with 100 permissions. In a larger cache, they would outlive the
 * garbage collector's young generation when many users log in.
 */
const MAX_DECODED = 8;

/**
 * The users of the cluster, as this broker group has applied them. Records of deleted users stay for ever: a group that
 * was down would otherwise bring a deleted user back.
 */
export class Users implements LargeStateTable, CommandHandler<typeof USER_COMMANDS> {
  readonly name = 'users';
  readonly level = LevelOf.users;
  readonly #records = new Map<string, StoredUser>();
  readonly #decoded = new BoundedMap<StoredUser, UserRecord>(MAX_DECODED);
  #version = 0;
  /** Called after each applied change, and for every user after a snapshot was restored. */
  onChange: ((name: string) => void) | null = null;

  /** Rises with each change, so that gossip (`routing/user-exchange.ts`) notices it. Not part of the state. */
  get version(): number {
    return this.#version;
  }

  /** Includes deleted users. */
  get size(): number {
    return this.#records.size;
  }

  /**
   * For permissions. The sessions of a user that ask one after the other get the same object, so that they can share
   * what they derive from it.
   * @returns undefined for a deleted user too
   */
  get(name: string): UserRecord | undefined {
    const user = this.#records.get(name);
    return user?.deleted === false ? this.#decoded.use(user, () => user.record()) : undefined;
  }

  /** For logins. Keeps nothing in memory. @returns undefined for a deleted user too */
  credentials(name: string): Credentials | undefined {
    const user = this.#records.get(name);
    return user?.deleted === false ? user.credentials() : undefined;
  }

  /** Deleted users have a record too. Each call decodes it again. */
  record(name: string): UserRecord | undefined {
    return this.#records.get(name)?.record();
  }

  /** The record as JSON. It is the same object until the user changes. */
  encoded(name: string): Uint8Array | undefined {
    return this.#records.get(name)?.bytes;
  }

  /** The names of all users, including deleted ones, sorted. */
  names(): string[] {
    return [...this.#records.keys()].sort();
  }

  #sorted(): StoredUser[] {
    return this.names().map((name) => this.#records.get(name) as StoredUser);
  }

  handle({ user, repairs }: CommandsIn<typeof USER_COMMANDS>): CommandResult {
    const error = this.#put(unpackUser(user), repairs);
    return resultOf(error);
  }

  #put(user: UserRecord, repairs: boolean): ErrorCode | null {
    const old = this.record(user.name);
    if (old === undefined) {
      if (this.#records.size >= StateLimits.maxUsers) return 'TOO_MANY';
    } else if (repairs) {
      if (!winsOver(user, old)) return null;
    } else if (user.version <= old.version) return isSameUser(user, old) ? null : 'USER_CONFLICT';
    this.#records.set(user.name, new StoredUser(user));
    this.#changed(user.name);
    return null;
  }

  #changed(name: string): void {
    this.#version++;
    this.onChange?.(name);
  }

  clear(): void {
    this.#records.clear();
    this.#version++;
  }

  /** A change replaces a record and never modifies it, so the records need no copy and can be packed later. */
  *capture(budget: Budget): Task<CapturedTable> {
    const users = this.#sorted();
    if (budget.shouldYield()) yield;
    return new CapturedTable(function* (out) {
      out.list(users.length);
      for (const user of users) {
        out.value(user.packed(), 32 + user.bytes.length / 2);
        if (out.shouldYield()) yield;
      }
    });
  }

  /**
   * The records were checked when they were applied. Checking them again would nearly double the pause of a restore.
   */
  unpack(packed: unknown): void {
    for (const each of packed as PackedUser[]) {
      const user = recordOf(each);
      this.#records.set(user.name, new StoredUser(user));
    }
  }

  restore(from: PackedReader): void {
    from.rows((rows) => this.unpack(rows));
  }

  /** Call it when all tables of a snapshot are restored: the listener reads others, too. */
  restored(): void {
    for (const name of this.#records.keys()) this.#changed(name);
  }
}
