import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { StateTable } from '../../../state/state-table.ts';

export interface DeathCount {
  /** Number of consecutive owners that died before they had consumed the message. */
  readonly owners: number;
  /** The present owner has reported that it runs nothing but this message. */
  readonly isIsolated: boolean;
  /** An owner has died after such a report, and none has given the queue up since. */
  readonly isCause: boolean;
  /** The message was the cause when an owner gave the queue up. */
  readonly isSuspect: boolean;
}

type Row = readonly [
  group: string,
  key: number,
  offset: number,
  owners: number,
  isIsolated: boolean,
  isCause: boolean,
  isSuspect: boolean,
];

/** Above this number the oldest is forgotten. Each takes ≈ 150 bytes. */
const MAX_COUNTS = 10_000;
const NONE: DeathCount = { owners: 0, isIsolated: false, isCause: false, isSuspect: false };

/**
 * Finds a message of a stream that kills its consumers, so that it cannot stop its queue for ever.
 *
 * The table counts the owners of a queue that died or hung while the group's offset stood still, and the next owner
 * gets the count with its assignment. A death alone blames no message: the member had several queues and handlers, or
 * was simply killed. So the next owners run messages alone, and report each one first
 * (src/client/consuming/delivery/isolation.ts). A count is void once the offset has moved.
 */
export class DeathCounts implements StateTable {
  readonly name = 'deaths';
  readonly level = LevelOf.deathCounts;
  /**
   * One row for each group and queue, oldest first: the order is part of the state. A row goes with its group, or
   * beyond MAX_COUNTS.
   */
  readonly #rows = new Map<string, Row>();

  /** @param key of the queue @param offset committed */
  at(group: string, key: number, offset: number): DeathCount {
    const row = this.#rows.size === 0 ? undefined : this.#rows.get(idOf(group, key));
    return row?.[2] === offset ? { owners: row[3], isIsolated: row[4], isCause: row[5], isSuspect: row[6] } : NONE;
  }

  died(group: string, key: number, offset: number): void {
    const { owners, isIsolated, isCause, isSuspect } = this.at(group, key, offset);
    this.#set([group, key, offset, owners + 1, false, isCause || isIsolated, isSuspect]);
  }

  isolated(group: string, key: number, offset: number, isIsolated: boolean): void {
    const { owners, isCause, isSuspect } = this.at(group, key, offset);
    this.#set([group, key, offset, owners, isIsolated, isCause, isSuspect]);
  }

  /**
   * The owner has given the queue up, so the next one runs the message alone again. An ordered consumer waits a minute
   * at a message that has killed an owner. If each owner began that minute again, short-lived owners would never get
   * past the message.
   */
  released(group: string, key: number): void {
    const row = this.#rows.size === 0 ? undefined : this.#rows.get(idOf(group, key));
    if (row === undefined) return;
    const [, , offset, owners, , isCause, isSuspect] = row;
    this.#rows.set(idOf(group, key), [group, key, offset, owners, false, false, isSuspect || isCause]);
  }

  /** Like released(), for all queues of a member. */
  left(group: string, isOwn: (key: number) => boolean): void {
    for (const [name, key] of this.#rows.values()) if (name === group && isOwn(key)) this.released(group, key);
  }

  /** The group was deleted. */
  forget(group: string): void {
    for (const [id, row] of this.#rows) if (row[0] === group) this.#rows.delete(id);
  }

  clear(): void {
    this.#rows.clear();
  }

  pack(): unknown {
    return [...this.#rows.values()];
  }

  unpack(packed: unknown): void {
    for (const row of packed as Row[]) this.#set(row);
  }

  #set(row: Row): void {
    const id = idOf(row[0], row[1]);
    this.#rows.delete(id);
    this.#rows.set(id, row);
    if (this.#rows.size > MAX_COUNTS) this.#rows.delete(this.#rows.keys().next().value as string);
  }
}

const idOf = (group: string, key: number): string => `${key} ${group}`;
