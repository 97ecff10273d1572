import type { Worker } from 'node:worker_threads';
import { realTimers } from '../../io/node/real-time.ts';

/** Moving memory to another thread costs more than copying this much. */
const MIN_MOVED_BYTES = 64 * 1024;

/**
 * Sends the messages of one turn of the event loop to another thread as one list: waking it costs more than a message.
 */
export class Outbox<Message> {
  readonly #port: Pick<Worker, 'postMessage'>;
  #messages: Message[] = [];
  #moved: ArrayBuffer[] = [];

  constructor(port: Pick<Worker, 'postMessage'>) {
    this.#port = port;
  }

  /** @param bytes within the message, which the caller does not use afterwards */
  post(message: Message, bytes?: Uint8Array | null): void {
    // A buffer may share its memory with others.
    if (bytes && bytes.length >= MIN_MOVED_BYTES && bytes.length === bytes.buffer.byteLength)
      this.#moved.push(bytes.buffer as ArrayBuffer);
    if (this.#messages.push(message) === 1) realTimers.defer(() => this.#flush());
  }

  #flush(): void {
    this.#port.postMessage(this.#messages, this.#moved);
    this.#messages = [];
    this.#moved = [];
  }
}

/** The listener for such lists. Node.js posts other messages itself, as with `--watch`. */
export function inbox<Message>(received: (message: Message) => void): (messages: unknown) => void {
  return (messages) => {
    if (Array.isArray(messages)) for (const message of messages) received(message);
  };
}
