import { verdictOnFailure } from '../../attempts/verdict.ts';
import type { ReceivedMessage } from '../../messages/message.ts';
import type { Admission } from './admission.ts';
import type { Attempt } from './attempt.ts';
import type { Outcomes } from './outcomes.ts';
import type { WaitingAttempts } from './waiting-attempts.ts';

/** @param failure null unless the program has called fail() */
export type StepListener = (failure: PromiseRejectedResult | null) => void;

/** One pass of a `for await` loop: from its call of next() until the message has an outcome, or the loop is left. */
export class LoopStep {
  /** Those of its consumer. */
  readonly loops: Loops;
  /** Has one message. null while the step waits for it, and when the step is over. */
  attempt: Attempt | null = null;
  isOver = false;
  onEnd: StepListener | null = null;

  constructor(loops: Loops) {
    this.loops = loops;
  }

  /** Safe to repeat. */
  end(failure: PromiseRejectedResult | null = null): void {
    this.onEnd?.(failure);
    this.onEnd = null;
    this.attempt = null;
    this.isOver = true;
  }
}

export interface LoopPorts {
  readonly admission: Admission;
  readonly outcomes: Outcomes;
  readonly waiting: WaitingAttempts;
  /** Whether the rate limit allows a message now. */
  isAllowed(): boolean;
  /** Counts a message. @returns false if it must wait for the next turn of the event loop */
  fitsInTurn(): boolean;
  /** @returns the next admitted message of any queue; null if there is none */
  takeFresh(): Attempt | null;
  /** Has serve() called in the next turn. */
  schedule(): void;
}

/** Gives messages to the loops of a consumer that has no handler, and passes their outcomes on. */
export class Loops {
  readonly #ports: LoopPorts;
  /** The steps that wait for a message, oldest first. */
  readonly #waiters = new Map<LoopStep, (message: ReceivedMessage | null) => void>();
  /** Their loops have ended. The program can still give them an outcome, until a loop asks for a message. */
  readonly #left: Attempt[] = [];
  #wasLeft = false;
  #isClosed = false;

  constructor(ports: LoopPorts) {
    this.#ports = ports;
  }

  get isAnyWaiting(): boolean {
    return this.#waiters.size > 0;
  }

  /** A loop has ended, and none has asked for a message since. */
  get areDeserted(): boolean {
    return this.#wasLeft && !this.isAnyWaiting;
  }

  /** @returns the message of the step; null when the consumer closes, or the loop is left */
  next(step: LoopStep): ReceivedMessage | null | Promise<ReceivedMessage | null> {
    if (this.#isClosed) return null;

    this.#wasLeft = false;
    const mayTake = !this.isAnyWaiting && this.#ports.fitsInTurn() && this.#ports.isAllowed();
    return (mayTake ? this.#take(step) : null) ?? this.#wait(step);
  }

  /** The loop of this step has ended. A message without an outcome goes to the next loop that asks. */
  leave(step: LoopStep): void {
    const { attempt } = step;
    this.#wasLeft = true;
    this.#answer(step, null);
    step.end();
    if (attempt === null) return;

    attempt.queue.rest(attempt.messages);
    this.#left.push(attempt);
    this.#ports.schedule();
  }

  serve(): void {
    for (const step of this.#waiters.keys()) {
      const message = this.#ports.isAllowed() ? this.#take(step) : null;
      if (message === null) return;
      this.#answer(step, message);
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const step of this.#waiters.keys()) this.#answer(step, null);
  }

  #wait(step: LoopStep): Promise<ReceivedMessage | null> {
    return new Promise((resolve) => {
      this.#waiters.set(step, resolve);
      this.#ports.schedule();
    });
  }

  #answer(step: LoopStep, message: ReceivedMessage | null): void {
    this.#waiters.get(step)?.(message);
    this.#waiters.delete(step);
  }

  #take(step: LoopStep): ReceivedMessage | null {
    if (this.#left.length > 0) this.#takeBackLeft();
    const attempt = this.#takeWaiting() ?? this.#ports.takeFresh();
    if (attempt === null) return null;

    const message = attempt.messages[0] as ReceivedMessage;
    step.attempt = attempt;
    message.handOver((_, failure) => {
      step.end(failure);
      this.#settle(attempt, failure);
    });
    return message;
  }

  #takeBackLeft(): void {
    for (const attempt of this.#left.splice(0)) {
      const message = attempt.messages[0] as ReceivedMessage;
      if (message.hasOwnOutcome) continue;

      message.conclude(false);
      this.#ports.waiting.addLeft(attempt);
    }
  }

  /** Only undecodable messages wait in attempts of several, and those are never admitted. */
  #takeWaiting(): Attempt | null {
    const { waiting, admission } = this.#ports;
    for (let attempt = waiting.take(); attempt !== null; attempt = waiting.take()) {
      const admitted = admission.admit(attempt);
      if (admitted !== null) return admitted;
    }
    return null;
  }

  #settle(attempt: Attempt, failure: PromiseRejectedResult | null): void {
    const { queue, messages } = attempt;
    if (failure === null) {
      this.#ports.outcomes.finish(queue, messages);
      return;
    }

    // A message that was left rests, but close() must wait while it is sent back.
    queue.due(messages);
    this.#ports.outcomes.settle(attempt, [verdictOnFailure(failure)]);
  }
}
