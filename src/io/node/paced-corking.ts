import type { Socket } from 'node:net';
import type { Task } from '../../base/task.ts';
import type { Scheduler } from '../scheduler.ts';
import { nextTick } from './real-time.ts';

export type CorkedSocket = Pick<Socket, 'cork' | 'uncork' | 'writableCorked'>;

/**
 * Like Corking, for all sockets of a listener. Each socket needs a system call of its own, which takes 10 to 50 µs, and
 * one entry can answer thousands of clients. When the budget is used up, the other sockets stay corked, and follow in
 * their order.
 */
export class PacedCorking {
  readonly #scheduler: Scheduler;
  /** In the order of their first writes. While there are any, a later call of #write() is certain. */
  #waiting: CorkedSocket[] = [];

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Call it before each write. */
  cork(socket: CorkedSocket): void {
    if (socket.writableCorked > 0) return;
    socket.cork();
    if (this.#waiting.push(socket) === 1) nextTick(this.#flush);
  }

  /** Writes at once what waits for this socket. */
  uncork(socket: CorkedSocket): void {
    if (socket.writableCorked > 0) socket.uncork();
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
    const waiting = this.#waiting;
    let written = 0;
    do this.uncork(waiting[written++] as CorkedSocket);
    while (written < waiting.length && !this.#scheduler.shouldYield());

    const isComplete = written === waiting.length;
    this.#waiting = isComplete ? [] : waiting.slice(written);
    return isComplete;
  }
}
