import type { Socket } from 'node:net';

const MAX_MS_PER_TURN = 4;
/** Less than this adds up over several turns: an immediate in each turn would cost a single answer more than it can save. */
const NOTED_MS = 1;

export type CorkedSocket = Pick<Socket, 'cork' | 'uncork'>;

/**
 * Like Corking, for all sockets of a listener. Each socket needs a system call of its own, which takes 10 to 50 µs, and one entry can answer
 * thousands of clients. So these calls take a few milliseconds of a turn at most. The other sockets stay corked, and follow in their order.
 */
export class PacedCorking {
  readonly #nowMs: () => number;
  readonly #corked = new Set<CorkedSocket>();
  #spentMs = 0;
  /** A later call of #flush() is certain. */
  #willFlush = false;
  #awaitsTurn = false;

  constructor(nowMs = (): number => performance.now()) {
    this.#nowMs = nowMs;
  }

  /** Call it before each write. */
  cork(socket: CorkedSocket): void {
    if (this.#corked.has(socket)) return;
    this.#corked.add(socket);
    socket.cork();
    if (this.#willFlush) return;
    this.#willFlush = true;
    process.nextTick(this.#flush);
  }

  /** Writes at once what waits for this socket. */
  uncork(socket: CorkedSocket): void {
    if (this.#corked.delete(socket)) socket.uncork();
  }

  readonly #flush = (): void => {
    const beganMs = this.#nowMs() - this.#spentMs;
    for (const socket of this.#corked) {
      if (this.#spentMs >= MAX_MS_PER_TURN) break;
      this.uncork(socket);
      this.#spentMs = this.#nowMs() - beganMs;
    }
    this.#willFlush = this.#corked.size > 0;
    if (this.#spentMs < NOTED_MS || this.#awaitsTurn) return;
    this.#awaitsTurn = true;
    setImmediate(this.#beginTurn);
  };

  readonly #beginTurn = (): void => {
    this.#awaitsTurn = false;
    this.#spentMs = 0;
    // Also if no socket waits: uncork() may have taken the last one, and #willFlush must be reset.
    this.#flush();
  };
}
