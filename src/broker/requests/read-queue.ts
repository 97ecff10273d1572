import type { Task } from '../../base/task.ts';
import type { Scheduler } from '../../io/scheduler.ts';
import type { Session } from './session.ts';

/** A session begins this many reads at a time even without budget, as many as the gateway has passed on in one step. */
const LEAST_READS = 8;

/**
 * Reads that wait to be answered. A leader confirms many reads together, and must not begin all their answers in one
 * turn. Sessions rotate, and the reads of each begin in their order: a client takes an answer as proof that its earlier
 * requests have begun (src/client/connections/lookup-window.ts).
 */
export class ReadQueue {
  readonly #scheduler: Scheduler;
  /** Each of these sessions has a task. */
  readonly #waiting = new Map<Session, (() => void)[]>();

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  add(session: Session, answer: () => void): void {
    const answers = this.#waiting.get(session);
    if (answers !== undefined) answers.push(answer);
    else if (!this.#scheduler.shouldYield()) answer();
    else {
      this.#waiting.set(session, [answer]);
      this.#scheduler.spawn(this.#answerAll(session), { priority: 'request' });
    }
  }

  *#answerAll(session: Session): Task {
    const answers = this.#waiting.get(session) as (() => void)[];
    try {
      for (let begun = 1; answers.length > 0; begun++) {
        answers.shift()?.();
        if (this.#scheduler.shouldYield() && begun >= LEAST_READS && answers.length > 0) {
          begun = 0;
          yield;
        }
      }
    } finally {
      this.#waiting.delete(session);
    }
  }
}
