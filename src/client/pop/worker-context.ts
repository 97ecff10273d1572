import { type CallSignals, HandlerContext } from '../attempts/call-signals.ts';
import { Verdict } from '../attempts/verdict.ts';
import { NO_FURTHER_ATTEMPT } from '../consuming/failed-messages.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import type { JobContext } from '../types.ts';

/** Enumerable like the other fields, because wrappers of handlers may spread the context. */
const CLOSING: PropertyDescriptor = {
  enumerable: true,
  get(this: WorkerContext): AbortSignal {
    return this.closingSignal();
  },
};

/** The context of one call of a worker's handler. Like `signal`, `closing` is made when the handler reads it. */
export class WorkerContext extends HandlerContext implements JobContext {
  declare readonly closing: AbortSignal;
  readonly #closings: CallSignals;
  #controller: AbortController | null = null;
  /** `signal`, if the handler has read it. */
  #signal: AbortSignal | null = null;
  #hasEnded = false;

  constructor(group: string, queue: MessageQueue, signals: CallSignals, closings: CallSignals) {
    super(group, queue, signals);
    this.#closings = closings;
    Object.defineProperty(this, 'closing', CLOSING);
  }

  override end(): void {
    super.end();
    this.#hasEnded = true;
    if (this.#controller !== null) this.#closings.close(this.#controller);
  }

  override callSignal(): AbortSignal {
    this.#signal = super.callSignal();
    return this.#signal;
  }

  /**
   * A handler that a signal has told of close() stops by throwing. That is no attempt, and no error.
   * @returns the verdict without such a failure
   */
  excused(verdict: Verdict): Verdict {
    const { retry } = verdict;
    if (retry === null || retry.delayLevel === NO_FURTHER_ATTEMPT || !this.#closings.queue.aborted) return verdict;

    const wasTold = this.#controller !== null || this.#signal?.aborted === true;
    return wasTold ? new Verdict(retry, null) : verdict;
  }

  closingSignal(): AbortSignal {
    if (this.#hasEnded) return this.#closings.queue;
    this.#controller ??= this.#closings.open();
    return this.#controller.signal;
  }
}
