import type { TopicRecord } from '../../../../routing/records.ts';
import { StateLimits } from '../../../limits.ts';
import type { StateTable } from '../../../state/state-table.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';

type PackedPast = [name: string, incarnation: number, version: number];

/** For a deleted incarnation, every version is past. */
const EVERY_VERSION = Number.MAX_SAFE_INTEGER;

/**
 * Keeps old gossip from bringing back a topic that was deleted here or has left this broker group. At first the topic's
 * tombstone does that (see `Topics`), and this table takes over when the tombstone is removed.
 *
 * Gossip is only in memory. When a whole cluster restarts, a replica that has not yet applied the end of its own log
 * announces the topic from its snapshot. Without this table, that record would create the topic again, empty. Above
 * `maxPastTopics`, the oldest incarnations are forgotten.
 */
export class PastTopics implements StateTable {
  readonly name = 'pastTopics';
  readonly level = LevelOf.pastTopics;
  /** For each incarnation, the version up to which its records are outdated. The oldest incarnation is first. */
  readonly #versions = new Map<string, PackedPast>();

  remember({ name, incarnation, version, deleted }: TopicRecord): void {
    const key = keyOf(name, incarnation);
    this.#versions.delete(key);
    this.#versions.set(key, [name, incarnation, deleted ? EVERY_VERSION : version]);
    if (this.#versions.size <= StateLimits.maxPastTopics) return;
    const [oldest] = this.#versions.keys();
    this.#versions.delete(oldest as string);
  }

  /**
   * Whether the record describes a topic that has ended here. A deleted record never counts as past: its sender may
   * still wait for a confirmation.
   */
  has({ name, incarnation, version, deleted }: TopicRecord): boolean {
    return !deleted && version <= (this.#versions.get(keyOf(name, incarnation))?.[2] ?? 0);
  }

  /**
   * Whether a topic that this group no longer has was deleted; one that only left this group still exists elsewhere. A
   * topic that existed only here leaves no tombstone, since no other group had to learn of its deletion.
   */
  wasDeleted({ name, incarnation, placement }: TopicRecord): boolean {
    const past = this.#versions.get(keyOf(name, incarnation));
    return past === undefined ? placement.length === 1 : past[2] === EVERY_VERSION;
  }

  clear(): void {
    this.#versions.clear();
  }

  pack(): unknown {
    return [...this.#versions.values()];
  }

  unpack(packed: unknown): void {
    for (const past of packed as PackedPast[]) this.#versions.set(keyOf(past[0], past[1]), past);
  }
}

function keyOf(name: string, incarnation: number): string {
  return `${incarnation} ${name}`;
}
