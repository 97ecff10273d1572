import type { ReceivedMessage } from '../../message.ts';
import type { HandlerRunner, MessageLoop } from './handler-runner.ts';

const SETTLED = Promise.resolve();

/**
 * An iterator over the messages of a consumer. Calls of next() may overlap and are answered in order. Each call acknowledges the
 * oldest message that the caller had received by then. So no message is acknowledged before the caller has seen it, and a caller with
 * several open calls can process that many messages at a time.
 */
export class MessageIterator implements AsyncIterator<ReceivedMessage> {
  readonly #runner: HandlerRunner;
  readonly #begin: () => Promise<void> | null;
  readonly #processing: ((message: ReceivedMessage) => () => void) | null;
  readonly #loop: MessageLoop = { held: [] };
  /** Number of held messages, from the oldest on, that the caller has received. */
  #seen = 0;
  /** Tracing callbacks, one for each unacknowledged message, to call when its processing ends. */
  #ends: (() => void)[] = [];
  #left = false;
  readonly #saw = (): void => {
    this.#seen += 1;
  };

  /**
   * @param begin starts the consumer; returns null when it has started
   * @param processing called for each delivered message; null: no tracing
   */
  constructor(runner: HandlerRunner, begin: () => Promise<void> | null, processing: ((message: ReceivedMessage) => () => void) | null) {
    this.#runner = runner;
    this.#begin = begin;
    this.#processing = processing;
  }

  async next(): Promise<IteratorResult<ReceivedMessage>> {
    if (this.#seen > 0) this.#acknowledge();
    const beginning = this.#begin();
    if (beginning !== null) await beginning;
    if (this.#left) return { done: true, value: undefined };
    const next = this.#runner.next(this.#loop);
    const message = next instanceof Promise ? await next : next;
    // The loop was left meanwhile, and the message was returned with the others.
    if (message === null || this.#left) return { done: true, value: undefined };
    if (this.#processing !== null) this.#ends.push(this.#processing(message));
    // Counts the message just before the caller's await continues. A next() call before that must not acknowledge it.
    void SETTLED.then(this.#saw);
    return { done: false, value: message };
  }

  async return(): Promise<IteratorResult<ReceivedMessage>> {
    this.#left = true;
    this.#seen = 0;
    this.#runner.leave(this.#loop);
    for (const end of this.#ends.splice(0)) end();
    return { done: true, value: undefined };
  }

  #acknowledge(): void {
    this.#seen -= 1;
    this.#runner.acknowledge(this.#loop.held.shift() as ReceivedMessage);
    this.#ends.shift()?.();
  }
}
