import type { Clock, Timer } from '../../io/clock.ts';
import type { Message, ReplicaId } from '../../raft/types.ts';
import { CommitStreak } from '../commit-streak.ts';

const HOLD_MS = 10;

interface PeerNotices {
  readonly streak: CommitStreak;
  held: Message | null;
  /** Monotonic time at which `held` is sent. */
  dueMs: number;
}

/**
 * Saves the empty appends by which a leader tells its followers a new commit index. Senders that wait for each answer
 * cause one after each write group. It wakes the follower, although the next append has the commit index too.
 *
 * So in a streak of commits a notice is held back for 10 ms, and dropped if another append follows. For Raft that is a
 * late or lost message. On a quiet leader notices go at once, so that followers apply an operator's change without
 * delay.
 */
export class CommitNotices {
  readonly #clock: Clock;
  readonly #send: (message: Message) => void;
  readonly #byPeer = new Map<ReplicaId, PeerNotices>();
  /** Outlives a notice that is dropped: setting and clearing a timer for each write group would cost more. */
  #timer: Timer | null = null;

  constructor(clock: Clock, send: (message: Message) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  /** Sends any message, unless it is a notice that has to wait. Messages to one follower keep their order. */
  deliver(message: Message): void {
    const notices = this.#noticesOf(message.to);
    if (message.type !== 'appendRequest') this.#release(notices);
    else {
      notices.held = null;
      if (message.lastIndex < message.firstIndex && this.#holds(notices, message)) return;
    }
    this.#send(message);
  }

  /** Drops the notice for a follower whose link has closed. */
  lost(peer: ReplicaId): void {
    this.#byPeer.delete(peer);
  }

  /** Sends what is held back. */
  stop(): void {
    for (const notices of this.#byPeer.values()) this.#release(notices);
    if (this.#timer !== null) this.#clock.clearTimer(this.#timer);
    this.#timer = null;
  }

  #noticesOf(peer: ReplicaId): PeerNotices {
    let notices = this.#byPeer.get(peer);
    if (notices === undefined) {
      notices = { streak: new CommitStreak(), held: null, dueMs: 0 };
      this.#byPeer.set(peer, notices);
    }
    return notices;
  }

  #holds(notices: PeerNotices, notice: Message): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (!notices.streak.extend(nowMs)) return false;
    notices.held = notice;
    notices.dueMs = nowMs + HOLD_MS;
    this.#timer ??= this.#clock.setTimer(HOLD_MS, this.#releaseDue);
    return true;
  }

  readonly #releaseDue = (): void => {
    const nowMs = this.#clock.monotonicMs();
    let nextMs = Number.POSITIVE_INFINITY;
    for (const notices of this.#byPeer.values()) {
      if (notices.dueMs <= nowMs) this.#release(notices);
      else if (notices.held !== null) nextMs = Math.min(nextMs, notices.dueMs);
    }
    this.#timer = Number.isFinite(nextMs) ? this.#clock.setTimer(Math.ceil(nextMs - nowMs), this.#releaseDue) : null;
  };

  #release(notices: PeerNotices): void {
    const { held } = notices;
    notices.held = null;
    if (held !== null) this.#send(held);
  }
}
