import { assert } from '../../base/assert.ts';
import { ERRORS, type ErrorCode, errorCodeOf, LedgerError } from '../../protocol/errors.ts';
import { parseMessageId } from '../../protocol/message-id.ts';
import { MAX_SEND_PARTS, ReplicationMode, type SendResult } from '../../protocol/operations/send.ts';
import type { SendOp } from '../../protocol/operations.ts';
import { BatchFlag } from '../../protocol/record-batch.ts';
import { type BatchMessage, batchedSizeBound, encodeBatch } from '../../protocol/record-batch-encoder.ts';
import { type ClientCore, isRetried } from '../client-core.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import { endOf, offsetsOfCopies } from './stored-copies.ts';

/** A copy waits through an election, as a send does. */
export const COPY_TIMEOUT_MS = 30_000;
const RETRY_MS = 200;
/** A broker remembers the results of so many batches of a producer in a queue. */
const REMEMBERED_PARTS = 8;
/** The copies of one request. A larger copy is sent alone. */
const MAX_REQUEST_BYTES = 512 * 1024;
const FORGOTTEN = ERRORS.DUPLICATE_FORGOTTEN.number;
/** A broker may refuse one part with these, and accept others for its queue. */
const OF_ONE_COPY: ReadonlySet<ErrorCode> = new Set(['MESSAGE_TOO_LARGE', 'NO_PERMISSION', 'BAD_REQUEST']);

/** A message that keeps its id when it is stored again. */
export interface Copy {
  readonly msgId: string;
  readonly message: BatchMessage;
  readonly deliverAtMs?: number | undefined;
  /** Makes a broker refuse the copy once the keys of that route move. */
  readonly routeVersion?: number | undefined;
}

/** The queue for a copy, and the route that has chosen it for an ordering key. */
export interface CopyTarget extends MessageQueue {
  readonly routeVersion?: number;
}

/** The refusal of one copy, which was not stored. */
export class CopyRefusal extends LedgerError {
  readonly #message: BatchMessage;

  constructor({ code, detail }: LedgerError, { message }: Copy) {
    super(code, detail);
    this.#message = message;
  }

  concerns({ message }: Copy): boolean {
    return message === this.#message;
  }
}

/** The batches of one epoch in one queue. */
interface Sequence {
  readonly epoch: number;
  /** The first batch without a result. */
  next: number;
  /** The batches before this one were sent, and may be stored. */
  sent: number;
  /** No batch from `next` on lies before this offset. */
  searchFrom: number;
  /** Batches in the next request of sendMany(). A refusal wastes those behind it, so it makes the requests small. */
  width: number;
}

const newSequence = (epoch: number, width: number): Sequence => ({ epoch, next: 0, sent: 0, searchFrom: 0, width });

export const queueNameOf = ({ topic, brokerName, queueId }: MessageQueue): string =>
  `${topic}/${brokerName}/${queueId}`;

/**
 * Stores copies of messages, each as a batch of its own. The batches have the sequences of one producer, so that an
 * attempt after a lost answer gets the first answer, and stores no second copy.
 */
export class CopySender {
  readonly #core: ClientCore;
  readonly #producerId: number;
  /** By queue. */
  readonly #sequences = new Map<string, Sequence>();
  #last: Promise<unknown> = Promise.resolve();

  constructor(core: ClientCore) {
    this.#core = core;
    const { random } = core.io;
    this.#producerId = 1 + random.u32() + (random.u32() % 2 ** 20) * 2 ** 32;
  }

  /** Runs work that calls send() after all earlier work, since sequences must not have gaps. */
  serially<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#last.then(work);
    this.#last = result.catch(() => undefined);
    return result;
  }

  /**
   * Sends the first few copies in one request.
   * @returns the results of those that were stored or dropped, at least one
   * @throws LedgerError that refuses the first copy
   */
  send(op: SendOp, queue: MessageQueue, copies: readonly Copy[]): Promise<SendResult[]> {
    return this.#inSequence(queue, (sequence) => this.#send(op, queue, copies.slice(0, REMEMBERED_PARTS), sequence));
  }

  /**
   * Like send(), with more copies than a broker remembers. After a lost answer, it looks for them in the queue, so the
   * user must be allowed to read that. The next call must begin with the copies that got no result.
   * @returns null for a copy that was dropped, if the reason is forgotten
   */
  sendMany(op: SendOp, queue: MessageQueue, copies: readonly Copy[]): Promise<(SendResult | null)[]> {
    return this.#inSequence(queue, async (sequence) => {
      const chosen = copies.slice(0, sequence.width);
      const { epoch, next: first } = sequence;
      if (copies.length > REMEMBERED_PARTS && first >= sequence.sent)
        sequence.searchFrom = await endOf(this.#core, queue, COPY_TIMEOUT_MS);

      const results = await this.#send(op, queue, chosen, sequence);
      if (!results.some(({ error }) => error === FORGOTTEN)) return results;

      const search = { queue, from: sequence.searchFrom, producerId: this.#producerId, epoch };
      const offsets = await offsetsOfCopies(this.#core, search, COPY_TIMEOUT_MS);
      return results.map((result, at) => {
        if (result.error !== FORGOTTEN) return result;
        const baseOffset = offsets.get(first + at);
        return baseOffset === undefined ? null : { ...result, error: 0, baseOffset };
      });
    });
  }

  async #inSequence<T>(queue: MessageQueue, send: (sequence: Sequence) => Promise<T>): Promise<T> {
    const name = queueNameOf(queue);
    const sequence = this.#sequences.getOrInsertComputed(name, () => newSequence(0, MAX_SEND_PARTS));
    try {
      return await send(sequence);
    } catch (error) {
      // It is unknown what was stored under this sequence.
      this.#sequences.set(name, newSequence(sequence.epoch + 1, REMEMBERED_PARTS));
      // The broker has forgotten this producer, because its last copy is at least a day old. Nothing was stored.
      const isForgotten = error instanceof LedgerError && error.code === 'UNKNOWN_PRODUCER' && sequence.next > 0;
      if (isForgotten) return this.#inSequence(queue, send);
      throw error;
    }
  }

  async #send(
    op: SendOp,
    { topic, brokerName, queueId }: MessageQueue,
    copies: readonly Copy[],
    sequence: Sequence,
  ): Promise<SendResult[]> {
    const batches = this.#encode(copies, sequence);
    const parts = batches.map(({ length }, at) => {
      return { topic, queueId, sizeBytes: length, routeVersion: copies[at]?.routeVersion };
    });
    const request = { oneWay: false, replication: ReplicationMode.quorum, parts };
    const sent = Buffer.concat(batches);
    sequence.sent = Math.max(sequence.sent, sequence.next + batches.length);

    const { clock } = this.#core.io;
    const deadlineAt = clock.monotonicMs() + COPY_TIMEOUT_MS;
    for (;;) {
      const { results } = (
        await this.#core.askLeader(brokerName, op, request, Math.max(1, deadlineAt - clock.monotonicMs()), { sent })
      ).body;
      const refused = results.findIndex(({ error }) => error !== 0 && error !== FORGOTTEN);
      const done = refused < 0 ? [...results] : results.slice(0, refused);
      sequence.next += done.length;
      sequence.width = refused < 0 ? Math.min(2 * sequence.width, MAX_SEND_PARTS) : Math.max(refused, REMEMBERED_PARTS);
      if (done.length > 0) return done;

      const [first] = results;
      assert(first !== undefined, 'each part of a send has a result');
      const failure = new LedgerError(
        errorCodeOf(first.error),
        first.cause ?? `${topic}: replay of ${copies[0]?.msgId}`,
      );
      if (OF_ONE_COPY.has(failure.code)) throw new CopyRefusal(failure, copies[0] as Copy);

      const isThrottled = failure.code === 'QUOTA_EXCEEDED';
      if (!(isRetried(failure) || isThrottled) || clock.monotonicMs() >= deadlineAt) throw failure;
      await this.#core.sleep(isThrottled ? Math.min(first.logTimeMs, COPY_TIMEOUT_MS) : RETRY_MS);
    }
  }

  #encode(copies: readonly Copy[], { epoch, next }: Sequence): Uint8Array[] {
    const batches: Uint8Array[] = [];
    let sizeBytes = 0;
    for (const { msgId, message, deliverAtMs } of copies) {
      sizeBytes += batchedSizeBound(message);
      if (sizeBytes > MAX_REQUEST_BYTES && batches.length > 0) break;

      const { high, low } = parseMessageId(msgId);
      const header = {
        producerId: this.#producerId,
        producerEpoch: epoch,
        firstSequence: next + batches.length,
        idHigh: high,
        idLow: low,
        deferral: deliverAtMs === undefined ? null : { flag: BatchFlag.deliverAt, delay: deliverAtMs },
      };
      // The batches live only until they are joined, so Node's shared pool serves them.
      batches.push(encodeBatch([message], header, 0, 0, 1, Buffer.allocUnsafe).bytes);
    }
    return batches;
  }
}
