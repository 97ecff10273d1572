import type { BrokerContext } from '../../../context.ts';
import type { Deadline } from '../../../requests/deadlines.ts';

const CHECK_MS = 100;

/**
 * Holds the requests that postpone a job while log time is about to jump ahead. Such a *step* comes some seconds after
 * the clocks were set forward, or the machines have slept (../../../sending/delay/clock-wait.ts). A retry in 10 minutes
 * that is logged just before a step of one hour would be due at once.
 *
 * A refusal would not do: the step also ends the job's delivery, so a pop could take the job before the request is
 * repeated.
 */
export class StepWait implements Deadline {
  readonly #context: BrokerContext;
  readonly #requests: (() => void)[] = [];
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext) {
    this.#context = context;
  }

  /** @returns false if the request must be served now */
  holds(serve: () => void): boolean {
    const { deadlines, limits } = this.#context;
    if (!this.#isPending || this.#requests.length >= limits.maxPendingCommands) return false;

    this.#requests.push(serve);
    if (this.slot < 0) deadlines.set(this, CHECK_MS);
    return true;
  }

  /**
   * Serves the held requests if the step is over. A pop calls it after it has read log time and before it searches, so
   * that the requests are proposed before it can take their jobs.
   */
  releaseIfStepped(): void {
    if (this.#requests.length === 0 || this.#isPending) return;
    for (const serve of this.#requests.splice(0)) serve();
  }

  due(): void {
    this.releaseIfStepped();
    if (this.#requests.length > 0) this.#context.deadlines.set(this, CHECK_MS);
  }

  get #isPending(): boolean {
    const { leadership, replica } = this.#context;
    return leadership.ready && replica.clocks.isStepPending();
  }
}
