import type { Socket } from 'node:net';
import type { Task } from '../../base/task.ts';
import type { Scheduler } from '../scheduler.ts';
import { nextTick } from './real-time.ts';

export type CorkedSocket = Pick<Socket, 'cork' | 'uncork'>;

/**
 * Like Corking, for all sockets of a listener. Each socket needs a system call of its own, which takes 10 to 50 µs, and
 * one entry can answer thousands of clients. When the budget is used up, the other sockets stay corked, and follow in
 * their order.
 */
export class PacedCorking {
  readonly #scheduler: Scheduler;
  readonly #corked = new Set<CorkedSocket>();
  /** A later call of #write() is certain. */
  #willFlush = false;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Call it before each write. */
  cork(socket: CorkedSocket): void {
    if (this.#corked.has(socket)) return;
    this.#corked.add(socket);
    socket.cork();
    if (this.#willFlush) return;
    this.#willFlush = true;
    nextTick(this.#flush);
  }

  /** Writes at once what waits for this socket. */
  uncork(socket: CorkedSocket): void {
    if (this.#corked.delete(socket)) socket.uncork();
  }

  readonly #flush = (): void => {
    // The highest priority: these responses are complete, and further requests would only add to them.
    if (!this.#write()) this.#scheduler.spawn(this.#writeRest(), { priority: 'apply' });
  };

  *#writeRest(): Task {
    while (!this.#write()) yield;
  }

  /** @returns false if the budget ended first */
  #write(): boolean {
    for (const socket of this.#corked) {
      this.uncork(socket);
      if (this.#corked.size > 0 && this.#scheduler.shouldYield()) return false;
    }
    this.#willFlush = false;
    return true;
  }
}
