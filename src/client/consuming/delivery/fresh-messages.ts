import type { Clock, Timer } from '../../../io/clock.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { ReceivedMessage } from '../../message.ts';
import type { ProcessQueue } from '../process-queue.ts';
import type { Attempt } from './attempt.ts';

type Messages = readonly ReceivedMessage[];

const AFTER_REFUSAL_MS = 1_000;

export interface FreshMessagePorts {
  /** As reread() in reread.ts. */
  reread(queue: ProcessQueue, messages: Messages): Promise<ReadonlyMap<ReceivedMessage, ReceivedMessage | null>>;
  /** The attempt has fresh messages, and may start. */
  ready(attempt: Attempt): void;
  onError(error: unknown): void;
}

/**
 * Gives a retry in place its messages as they were sent. The last attempt may have changed their `data`, and a branch
 * of it may still run. So the retry gets other objects, with memory of their own.
 *
 * A first attempt gets a view of the received bytes, because a copy would slow every message. If it has written into
 * them, only the brokers still have the body.
 */
export class FreshMessages {
  readonly #clock: Clock;
  readonly #ports: FreshMessagePorts;
  /** Attempts that wait behind a request for their queue, so that a loop gets them in order. */
  readonly #lines = new Map<ProcessQueue, Attempt[]>();
  readonly #timers = new Set<Timer>();
  #isClosed = false;

  constructor(clock: Clock, ports: FreshMessagePorts) {
    this.#clock = clock;
    this.#ports = ports;
  }

  /** @param attempt its messages rest */
  renew(attempt: Attempt): void {
    const { queue } = attempt;
    const line = this.#lines.get(queue);
    if (line !== undefined) {
      line.push(attempt);
      return;
    }

    this.#lines.set(queue, [attempt]);
    void this.#serve(queue);
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timers) this.#clock.clearTimer(timer);
    this.#timers.clear();
  }

  /** Awaits nothing unless a body was changed. The attempts that have gathered meanwhile share their requests. */
  async #serve(queue: ProcessQueue): Promise<void> {
    const line = this.#lines.get(queue) as Attempt[];
    while (line.length > 0 && this.#isWanted(queue)) {
      const attempts = line.splice(0);
      const messages = attempts.flatMap((attempt) => attempt.messages);
      const changed = ReceivedMessage.withChangedBodies(messages);
      const fresh = new Map<ReceivedMessage, ReceivedMessage>();
      for (const message of messages) if (!changed.has(message)) fresh.set(message, message.renewed());

      if (changed.size > 0) await this.#reread(queue, changed, fresh);
      for (const attempt of attempts) if (this.#isWanted(queue)) this.#replace(attempt, fresh);
    }
    this.#lines.delete(queue);
  }

  #isWanted(queue: ProcessQueue): boolean {
    return !this.#isClosed && queue.state !== 'lost';
  }

  /** Adds the successors of the changed messages to `fresh`. */
  async #reread(
    queue: ProcessQueue,
    changed: ReadonlySet<ReceivedMessage>,
    fresh: Map<ReceivedMessage, ReceivedMessage>,
  ): Promise<void> {
    let missing = [...changed].sort((a, b) => a.offset - b.offset);
    while (missing.length > 0 && this.#isWanted(queue)) {
      const answers = await this.#ports.reread(queue, missing);
      for (const [message, stored] of answers) {
        if (stored === null) this.#ports.onError(deletedError(message));
        fresh.set(message, message.renewed(stored ?? message));
      }

      missing = missing.filter((message) => !answers.has(message));
      if (answers.size === 0 && this.#isWanted(queue)) await this.#pause();
    }
  }

  #pause(): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#clock.setTimer(AFTER_REFUSAL_MS, () => {
        this.#timers.delete(timer);
        resolve();
      });
      this.#timers.add(timer);
    });
  }

  #replace(attempt: Attempt, fresh: ReadonlyMap<ReceivedMessage, ReceivedMessage>): void {
    const messages = attempt.messages.map((message) => {
      const successor = fresh.get(message) as ReceivedMessage;
      attempt.queue.replace(message, successor);
      return successor;
    });
    this.#ports.ready({ ...attempt, messages });
  }
}

function deletedError({ msgId }: ReceivedMessage): LedgerError {
  const cause = `message ${msgId} is retried with any changes that a handler has made to its body, because the brokers have deleted it`;
  return new LedgerError('MESSAGE_NOT_FOUND', `${cause}. Copy message.body before you change it`);
}
