import type { Socket } from 'node:net';
import { nextTick } from './real-time.ts';

/**
 * Lets all writes of one callback to a socket leave in one system call: the header of an append and its groups, or a
 * leader's answers to hundreds of requests. Each call wakes the receiver, which costs more than a small write itself.
 */
export class Corking {
  #corked: Socket | null = null;

  /** Call it before each write. */
  cork(socket: Socket): void {
    if (this.#corked !== null) return;
    this.#corked = socket;
    socket.cork();
    nextTick(this.uncork);
  }

  readonly uncork = (): void => {
    const socket = this.#corked;
    this.#corked = null;
    socket?.uncork();
  };
}
