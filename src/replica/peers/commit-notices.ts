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
 * Avoids most of the empty appends by which a leader sends its followers a new commit index. Producers that wait for
 * each answer cause such a notice after each write group. It wakes the follower, although the next append has the
 * commit index too.
 *
 * So in a streak of commits a notice is delayed by 10 ms, and dropped if another append follows. For Raft that is a
 * late or lost message. A quiet leader sends notices at once, so that followers apply an operator's change promptly.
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
    if (message.type === 'appendRequest') {
      notices.held = null;
      const isNotice = message.lastIndex < message.firstIndex;
      const isHeld = isNotice && this.#holdInStreak(notices, message);
      if (isHeld) return;
    } else {
      this.#release(notices);
    }

    this.#send(message);
  }

  /** Drops the notice for a follower whose link has closed. */
  lost(peer: ReplicaId): void {
    this.#byPeer.delete(peer);
  }

  /** Sends the delayed notices. */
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

  #holdInStreak(notices: PeerNotices, notice: Message): boolean {
    const nowMs = this.#clock.monotonicMs();
    const isStreak = notices.streak.extend(nowMs);
    if (!isStreak) return false;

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

    const delayMs = Math.ceil(nextMs - nowMs);
    this.#timer = Number.isFinite(nextMs) ? this.#clock.setTimer(delayMs, this.#releaseDue) : null;
  };

  #release(notices: PeerNotices): void {
    const { held } = notices;
    notices.held = null;
    if (held !== null) this.#send(held);
  }
}
