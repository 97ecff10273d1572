import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { StateTable } from '../../../state/state-table.ts';

interface HangCount {
  readonly group: string;
  /** Key of the queue. */
  readonly key: number;
  /** Committed offset when the last owner hung: the message there was not consumed. */
  readonly offset: number;
  /** Number of consecutive owners that hung there. */
  readonly owners: number;
}

/** Above this number the oldest is forgotten. Each takes ≈ 150 bytes. */
const MAX_COUNTS = 10_000;

/**
 * Counts consecutive owners of a queue that hung at the same message while their connection stayed open. The cause is a
 * handler that blocks its process for longer than the session time-out. Such a consumer cannot report the failed
 * attempt, so it is counted here, and the next owner is notified. From feature level 8 on, leaders count a hang as a
 * death instead (death-counts.ts).
 */
export class HangCounts implements StateTable {
  readonly name = 'silences';
  readonly level = LevelOf.hangCounts;
  /** Oldest first: the order is part of the state. */
  readonly #counts = new Map<string, HangCount>();

  record(group: string, key: number, offset: number): void {
    const id = idOf(group, key);
    const owners = this.owners(group, key, offset) + 1;
    this.#counts.delete(id);
    this.#counts.set(id, { group, key, offset, owners });
    const oldest = this.#counts.size > MAX_COUNTS ? this.#counts.keys().next().value : undefined;
    if (oldest !== undefined) this.#counts.delete(oldest);
  }

  /** Number of consecutive owners that hung while the group's committed offset was `offset`. */
  owners(group: string, key: number, offset: number): number {
    if (this.#counts.size === 0) return 0;
    const count = this.#counts.get(idOf(group, key));
    return count?.offset === offset ? count.owners : 0;
  }

  /** The group was deleted. */
  forget(group: string): void {
    for (const [id, count] of this.#counts) if (count.group === group) this.#counts.delete(id);
  }

  clear(): void {
    this.#counts.clear();
  }

  pack(): unknown {
    return [...this.#counts.values()].map(({ group, key, offset, owners }) => [group, key, offset, owners]);
  }

  unpack(packed: unknown): void {
    for (const [group, key, offset, owners] of packed as [string, number, number, number][])
      this.#counts.set(idOf(group, key), { group, key, offset, owners });
  }
}

const idOf = (group: string, key: number): string => `${key} ${group}`;
