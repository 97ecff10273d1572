import { oneStep } from '../../base/task.ts';
import type { Scheduler } from '../../io/scheduler.ts';
import type { Lifecycle } from '../lifecycle.ts';
import type { Session } from './session.ts';

/**
 * Paces the requests whose answers can be large (operations with `isList`, such as the list of all groups). The
 * dispatcher adds them once their read barrier has passed. One barrier releases many requests, and beginning all their
 * answers in one turn would stall the broker.
 *
 * Each session's lists are answered in order. A session waits while it is congested or has no capacity (see `Session`),
 * so it has at most one large answer under way. The number of waiting lists is bounded by the requests that a
 * connection may have open.
 */
export class ListQueue implements Lifecycle {
  readonly #scheduler: Scheduler;
  /**
   * The unanswered lists of each session, oldest first. A session with a list has a task, or waits for capacity, or is
   * in #congested or #reading.
   */
  readonly #waiting = new WeakMap<Session, (() => void)[]>();
  /** Sessions that go on at their next drained(). */
  readonly #congested = new WeakSet<Session>();
  /** Sessions whose first answer is in #reads. */
  readonly #reading = new WeakSet<Session>();
  /** Settles when the last answer that was passed to readSingly() has ended. */
  #reads: Promise<void> = Promise.resolve();

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  add(session: Session, answer: () => void): void {
    const answers = this.#waiting.getOrInsert(session, []);
    if (answers.push(answer) === 1) this.#continue(session);
  }

  /**
   * Call it from within an answer that is large and must read the disk. Such answers are built one at a time for all
   * sessions. They take no capacity meanwhile, because the assignments of consumer groups need capacity too, and a slow
   * disk would delay them all. The session's further lists wait, so sessions rotate.
   * @param answer must not reject
   */
  readSingly(session: Session, answer: () => Promise<void>): void {
    this.#reading.add(session);
    this.#reads = this.#reads.then(async () => {
      if (!session.closed) await answer();
      this.#reading.delete(session);
      this.#answered(session);
    });
  }

  drained(session: Session): void {
    if (this.#congested.delete(session)) this.#continue(session);
  }

  #continue(session: Session): void {
    this.#scheduler.spawn(
      oneStep(() => {
        if (session.closed) return;
        if (session.congested) this.#congested.add(session);
        else session.whenCapacity(() => this.#answerFirst(session));
      }),
      { priority: 'request', key: this.#waiting.get(session) as object },
    );
  }

  #answerFirst(session: Session): void {
    this.#waiting.get(session)?.[0]?.();
    if (!this.#reading.has(session)) this.#answered(session);
  }

  #answered(session: Session): void {
    const answers = this.#waiting.get(session) ?? [];
    answers.shift();
    if (answers.length > 0) this.#continue(session);
  }
}
