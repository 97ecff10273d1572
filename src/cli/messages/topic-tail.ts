import { setMaxListeners } from 'node:events';
import { PassThrough } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import type { PullConsumer } from '../../client/consuming/pull-consumer.ts';
import type { ReceivedMessage } from '../../client/messages/message.ts';
import type { MessageQueue } from '../../client/messages/message-queue.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { Filter } from '../input/filters.ts';
import type { From } from '../input/options.ts';

/** Each queue has one pull in memory. */
const PULL = { maxBytes: 256 * 1024, waitMs: 10_000 } as const;
/** Pause after an error, and between searches for new queues. */
const PAUSE_MS = 1_000;

export interface TailOptions {
  readonly topic: string;
  readonly from: From;
  readonly filter: Filter | undefined;
  /** The failed step is repeated. */
  onError(error: unknown): void;
}

/**
 * Reads all queues of a topic without a consumer group. It stores nothing at the brokers, so it leaves no backlog
 * behind.
 */
export class TopicTail {
  readonly #puller: PullConsumer;
  readonly #options: TailOptions;
  readonly #messages = new PassThrough({ objectMode: true });
  readonly #closing = new AbortController();

  constructor(puller: PullConsumer, options: TailOptions) {
    this.#puller = puller;
    this.#options = options;
    setMaxListeners(0, this.#closing.signal);
  }

  start(): void {
    const followed = new Set<string>();
    let { from } = this.#options;
    void this.#repeat(async () => {
      const queues = await this.#puller.queues(this.#options.topic).catch((error: unknown) => {
        if (hasCode(error, 'TOPIC_NOT_FOUND') && from === 'last') from = 'first';
        throw error;
      });
      for (const queue of queues) {
        const name = `${queue.brokerName} ${queue.queueId}`;
        if (!followed.has(name)) void this.#follow(queue, from);
        followed.add(name);
      }
      // All messages of a queue that is created later are new.
      if (from === 'last') from = 'first';
      await this.#pause();
    });
  }

  close(): void {
    this.#closing.abort();
  }

  [Symbol.asyncIterator](): AsyncIterator<ReceivedMessage> {
    return this.#messages[Symbol.asyncIterator]();
  }

  #follow(queue: MessageQueue, from: From): Promise<void> {
    let offset = from === 'first' ? 0 : null;
    return this.#repeat(async () => {
      offset ??=
        typeof from === 'object'
          ? (await this.#puller.range(queue, from.timeMs)).timeOffset
          : (await this.#puller.range(queue)).maxOffset;
      const pulled = await this.#puller
        .pull(queue, offset, { ...PULL, ...this.#options.filter })
        .catch((error: unknown) => {
          // The topic was deleted, and may be created again.
          if (hasCode(error, 'OFFSET_OUT_OF_RANGE') || hasCode(error, 'TOPIC_NOT_FOUND')) offset = 0;
          throw error;
        });
      for (const message of pulled.messages) await new Promise((taken) => this.#messages.write(message, taken));
      offset = pulled.nextOffset;
    });
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      await step().catch((error: unknown) => {
        if (!signal.aborted) this.#options.onError(error);
        return this.#pause();
      });
    }
  }

  #pause(): Promise<void> {
    return sleep(PAUSE_MS, undefined, { signal: this.#closing.signal }).catch(() => undefined);
  }
}

const hasCode = (error: unknown, code: LedgerError['code']): boolean =>
  error instanceof LedgerError && error.code === code;
