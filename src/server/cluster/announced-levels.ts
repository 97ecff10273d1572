import type { ReplicaId } from '../../raft/types.ts';

/**
 * A peer whose link was lost for longer than this may return with another release. Shorter interruptions are ignored:
 * links are briefly replaced when a group forms, and no release is changed this quickly.
 */
const LOST_LINK_MS = 3_000;

/**
 * Feature levels that the replicas of the group announced. There is one entry per member: other processes are rejected
 * before.
 */
export class AnnouncedLevels {
  readonly #heard = new Map<ReplicaId, { readonly level: number; lostAtMs: number | null }>();

  heard(peer: ReplicaId, level: number): void {
    this.#heard.set(peer, { level, lostAtMs: null });
  }

  lost(peer: ReplicaId, nowMs: number): void {
    const heard = this.#heard.get(peer);
    if (heard !== undefined) heard.lostAtMs = nowMs;
  }

  /**
   * The highest level that this replica and all `peers` support; 0 if one of them has not announced its level or has
   * been lost since.
   */
  common(own: number, peers: readonly ReplicaId[], nowMs: number): number {
    let level = own;
    for (const peer of peers) {
      const heard = this.#heard.get(peer);
      if (heard === undefined || (heard.lostAtMs !== null && nowMs - heard.lostAtMs > LOST_LINK_MS)) return 0;
      level = Math.min(level, heard.level);
    }
    return level;
  }
}
