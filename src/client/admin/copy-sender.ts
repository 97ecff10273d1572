import { assert } from '../../base/assert.ts';
import { errorCodeOf, LedgerError } from '../../protocol/errors.ts';
import { parseMessageId } from '../../protocol/message-id.ts';
import { ReplicationMode, type SendResult } from '../../protocol/operations/send.ts';
import type { SendOp } from '../../protocol/operations.ts';
import { BatchFlag } from '../../protocol/record-batch.ts';
import { type BatchMessage, encodeBatch } from '../../protocol/record-batch-encoder.ts';
import { type ClientCore, isRetried } from '../client-core.ts';
import type { MessageQueue } from '../message-queue.ts';

/** A copy waits through an election, as a send does. */
export const COPY_TIMEOUT_MS = 30_000;
const RETRY_MS = 200;
/** A broker remembers the results of so many batches of a producer in a queue. */
const MAX_PARTS = 8;
/** A larger copy gets a frame of its own. */
const MAX_SHARED_BYTES = 64 * 1024;

/** A message that keeps its id when it is stored again. */
export interface Copy {
  readonly msgId: string;
  readonly message: BatchMessage;
  readonly deliverAtMs?: number | undefined;
}

/** With `routeVersion`, a broker refuses the copy once the keys of that route move. */
export interface CopyTarget extends MessageQueue {
  readonly routeVersion?: number;
}

interface Sequence {
  epoch: number;
  next: number;
}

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
  async send(op: SendOp, queue: CopyTarget, copies: readonly Copy[]): Promise<SendResult[]> {
    const key = `${queue.topic}/${queue.brokerName}/${queue.queueId}`;
    const sequence = this.#sequences.get(key) ?? { epoch: 0, next: 0 };
    this.#sequences.set(key, sequence);
    try {
      return await this.#send(op, queue, copies, sequence);
    } catch (error) {
      const isForgotten = error instanceof LedgerError && error.code === 'UNKNOWN_PRODUCER' && sequence.next > 0;
      // It is unknown what was stored under this sequence.
      sequence.epoch++;
      sequence.next = 0;
      // The broker has forgotten this producer, because its last copy is at least a day old. Nothing was stored.
      if (isForgotten) return this.send(op, queue, copies);
      throw error;
    }
  }

  async #send(
    op: SendOp,
    { topic, brokerName, queueId, routeVersion }: CopyTarget,
    copies: readonly Copy[],
    sequence: Sequence,
  ): Promise<SendResult[]> {
    const batches = this.#encode(copies, sequence);
    const parts = batches.map(({ length }) => ({ topic, queueId, sizeBytes: length, routeVersion }));
    const request = { oneWay: false, replication: ReplicationMode.quorum, parts };
    const sent = Buffer.concat(batches);
    const { clock } = this.#core.io;
    const deadlineAt = clock.monotonicMs() + COPY_TIMEOUT_MS;
    for (;;) {
      const { results } = (
        await this.#core.askLeader(brokerName, op, request, Math.max(1, deadlineAt - clock.monotonicMs()), { sent })
      ).body;
      const refused = results.findIndex(({ error }) => error !== 0);
      const done = refused < 0 ? results : results.slice(0, refused);
      sequence.next += done.length;
      if (done.length > 0) return [...done];
      const [first] = results;
      assert(first !== undefined, 'each part of a send has a result');
      const failure = new LedgerError(
        errorCodeOf(first.error),
        first.cause ?? `${topic}: replay of ${copies[0]?.msgId}`,
      );
      const isThrottled = failure.code === 'QUOTA_EXCEEDED';
      if (!(isRetried(failure) || isThrottled) || clock.monotonicMs() >= deadlineAt) throw failure;
      await this.#core.sleep(isThrottled ? Math.min(first.logTimeMs, COPY_TIMEOUT_MS) : RETRY_MS);
    }
  }

  #encode(copies: readonly Copy[], { epoch, next }: Sequence): Uint8Array[] {
    const batches: Uint8Array[] = [];
    for (const { msgId, message, deliverAtMs } of copies.slice(0, MAX_PARTS)) {
      const isLarge = message.body.length > MAX_SHARED_BYTES;
      if (isLarge && batches.length > 0) break;
      const { high: idHigh, low: idLow } = parseMessageId(msgId);
      const header = {
        producerId: this.#producerId,
        producerEpoch: epoch,
        firstSequence: next + batches.length,
        idHigh,
        idLow,
      };
      const deferral = deliverAtMs === undefined ? null : { flag: BatchFlag.deliverAt, delay: deliverAtMs };
      batches.push(encodeBatch([message], { ...header, deferral }).bytes);
      if (isLarge) break;
    }
    return batches;
  }
}
