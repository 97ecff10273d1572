import type { Task } from '../../base/task.ts';
import type { Scheduler } from '../../io/scheduler.ts';
import type { Session } from './session.ts';

/** A session begins this many reads in a row even without budget: as many as the gateway passes on in one step. */
const LEAST_READS = 8;

/**
 * Paces the small reads that need a read barrier, such as the state of a job; `ListQueue` has the large ones. One
 * barrier releases many requests, and beginning all their answers in one turn would stall the broker. So a read is
 * answered at once only while the turn has budget.
 *
 * Sessions rotate, and the reads of each begin in their order: a client takes an answer as proof that its earlier
 * requests have begun (src/client/connections/lookup-window.ts).
 */
export class ReadQueue {
  readonly #scheduler: Scheduler;
  /** The reads of each session that have not begun. Each of these sessions has a task, which removes it at its end. */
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
