import type { Reply } from '../../../client/client-core.ts';
import { ReceivedBatch } from '../../../client/messages/message.ts';
import type { MessageQueue } from '../../../client/messages/message-queue.ts';
import type { Op } from '../../../protocol/operations.ts';

/**
 * A pause, a reset, a lock and a withdrawn permission are checked by the leader. So they take effect this much later at
 * most.
 */
export const FRESH_MS = 1_000;
const MAX_MESSAGES = 1_024;
/** Over all consumers. Beyond it, the rest of an answer is dropped and pulled again. */
const MAX_BYTES = 64 * 1024 * 1024;

/**
 * An answer of the leader, from which a client takes its messages in several pulls. Batches are opened when they are
 * reached.
 */
export class Fetched {
  readonly reply: Reply<typeof Op.pull>;
  readonly topicNumber: number;
  readonly arrivedMs: number;
  readonly #queue: MessageQueue;
  readonly #firstOffset: number;
  /** The next offset to look at. */
  offset: number;
  #batch: ReceivedBatch | null = null;
  #opened = 0;
  #openedBytes = 0;

  constructor(
    reply: Reply<typeof Op.pull>,
    queue: MessageQueue,
    offset: number,
    topicNumber: number,
    arrivedMs: number,
  ) {
    this.reply = reply;
    this.topicNumber = topicNumber;
    this.arrivedMs = arrivedMs;
    this.#queue = queue;
    this.#firstOffset = offset;
    this.offset = offset;
  }

  get isUsedUp(): boolean {
    return this.offset >= this.reply.body.nextOffset;
  }

  get memoryBytes(): number {
    return this.reply.raw.length + (this.#batch?.memoryBytes ?? 0);
  }

  /**
   * Messages for the next request: twice as many as were used, so a slow consumer wastes little and a fast one seldom
   * waits.
   */
  get nextSize(): number {
    return Math.min(MAX_MESSAGES, 2 * (this.offset - this.#firstOffset));
  }

  /** Moves `offset` past the messages that the leader has left out. @returns the batch that has it; null at the end */
  batch(): ReceivedBatch | null {
    const { body, raw } = this.reply;
    while (this.#batch === null || this.offset >= this.#batch.endOffset) {
      const next = body.batches[this.#opened++];
      if (next === undefined) {
        this.offset = Math.max(this.offset, body.nextOffset);
        return null;
      }
      const bytes = raw.subarray(this.#openedBytes, this.#openedBytes + next.sizeBytes);
      this.#openedBytes += next.sizeBytes;
      this.#batch = new ReceivedBatch(bytes, this.#queue, next.baseOffset, next.logTimeMs, next.reference);
    }
    this.offset = Math.max(this.offset, this.#batch.baseOffset);
    return this.#batch;
  }
}

/**
 * Clients pull 32 messages at a time. The gateway asks the leader for more, and keeps the rest for their next pulls.
 */
export class ReadAhead {
  /** By reader and queue, oldest first. */
  readonly #kept = new Map<string, { readonly fetched: Fetched; readonly sizeBytes: number }>();
  #sizeBytes = 0;

  take(key: string): Fetched | undefined {
    const kept = this.#kept.get(key);
    this.#kept.delete(key);
    this.#sizeBytes -= kept?.sizeBytes ?? 0;
    return kept?.fetched;
  }

  keep(key: string, fetched: Fetched): void {
    this.take(key);
    const sizeBytes = fetched.memoryBytes;
    this.#kept.set(key, { fetched, sizeBytes });
    this.#sizeBytes += sizeBytes;
    if (this.#sizeBytes > MAX_BYTES)
      for (const oldest of this.#kept.keys()) if (this.take(oldest) && this.#sizeBytes <= MAX_BYTES) break;
  }

  sweep(nowMs: number): void {
    for (const [key, { fetched }] of this.#kept) if (nowMs - fetched.arrivedMs > FRESH_MS) this.take(key);
  }
}
