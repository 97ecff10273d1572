import type { PeerStatus } from '../raft/types.ts';

/** Sends of mode `all` that may wait. add() refuses more, so that they are not reported as stored on all replicas. */
const MAX_WAITING = 65_536;

/**
 * Replication mode `all`: a send is answered when every in-sync replica has it on disk, as with RocketMQ's SYNC_MASTER.
 * A voter is in sync if it was heard from within the last `silenceMs`, so a dead follower delays sends by no more than
 * that.
 */
export class InSyncWaiters {
  readonly #silenceMs: number;
  #waiting: { readonly index: number; readonly done: (ok: boolean) => void }[] = [];

  constructor(silenceMs: number) {
    this.#silenceMs = silenceMs;
  }

  add(index: number, done: (ok: boolean) => void): boolean {
    if (this.#waiting.length >= MAX_WAITING) return false;
    this.#waiting.push({ index, done });
    return true;
  }

  get size(): number {
    return this.#waiting.length;
  }

  /** Lowest stored index among the in-sync followers; Infinity when there is none. */
  inSyncIndex(peers: readonly PeerStatus[], nowMs: number): number {
    let lowest = Number.POSITIVE_INFINITY;
    for (const peer of peers) {
      const isInSync = !peer.learner && nowMs - peer.lastContactMs <= this.#silenceMs;
      if (isInSync) lowest = Math.min(lowest, peer.matchIndex);
    }
    return lowest;
  }

  progressed(peers: readonly PeerStatus[], nowMs: number): void {
    const waiting = this.#waiting;
    if (waiting.length === 0) return;

    const index = this.inSyncIndex(peers, nowMs);
    let ready = 0;
    while (ready < waiting.length && (waiting[ready] as { index: number }).index <= index) ready++;

    for (const { done } of waiting.splice(0, ready)) done(true);
  }

  failAll(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { done } of waiting) done(false);
  }
}
