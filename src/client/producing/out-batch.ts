import { MAX_DEDUP_BATCH_MESSAGES } from '../../protocol/dedup.ts';
import type { LedgerError } from '../../protocol/errors.ts';
import type { Deferral } from '../../protocol/half-delay.ts';
import type { MessageIdTexts } from '../../protocol/message-id.ts';
import { ANY_QUEUE, DROPPED } from '../../protocol/operations/send.ts';
import { Op, type SendOp } from '../../protocol/operations.ts';
import type { BatchMessage, EncodedBatch, SizedMessage } from '../../protocol/record-batch-encoder.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import type { SendTrace } from '../tracing/tracing.ts';
import type { SendCallback, SendResult } from '../types.ts';
import type { BatchBodies } from './batch-bodies.ts';
import type { SendExpiry } from './send-expiry.ts';

type Resolve = (result: SendResult) => void;
type Reject = (error: LedgerError) => void;

/** A message between send() and its outcome: the input of the encoder, and the callbacks for the result. */
export class PendingMessage implements BatchMessage, SizedMessage {
  /** The body until it joins a batch, and null from then on. At first these are the caller's bytes. */
  #loose: Uint8Array | null;
  #isCopy = false;
  #bodies: BatchBodies | null = null;
  #bodyAt = 0;
  readonly bodyBytes: number;
  readonly bornTimeMs: number;
  readonly tag: string | undefined;
  readonly keys: readonly string[] | undefined;
  readonly shardingKey: string | undefined;
  readonly properties: readonly (readonly [string, string])[] | undefined;
  /** Null: delivered immediately. */
  deferral: Deferral | null = null;
  /** Null: it never expires. */
  expiry: SendExpiry | null = null;
  /** Messages with different operations never share a batch. */
  op: SendOp = Op.send;
  dedupKey: string | undefined = undefined;
  /** For the selector, if it is asked again: its argument, and whether the caller gave the body as a string. */
  arg: unknown = undefined;
  isText = false;
  /** Upper bound for the bytes that the message needs in a batch. */
  sizeBytes = 0;
  /**
   * Time of the send() call, monotonic ms. Only set if the message had to wait for capacity or for the route of its
   * topic.
   */
  calledAt: number | null = null;
  /** See SendDetails. */
  callerTimeoutMs: number | undefined = undefined;
  resolve: Resolve | null = null;
  reject: Reject | null = null;
  callback: SendCallback | null = null;
  trace: SendTrace | null = null;
  /** As beginFollowUp() returns it. */
  endFollowUp: (() => void) | null = null;

  constructor(
    body: Uint8Array,
    bornTimeMs: number,
    tag: string | undefined,
    keys: readonly string[] | undefined,
    shardingKey: string | undefined,
    properties: readonly (readonly [string, string])[] | undefined,
  ) {
    this.#loose = body;
    this.bodyBytes = body.length;
    this.bornTimeMs = bornTimeMs;
    this.tag = tag;
    this.keys = keys;
    this.shardingKey = shardingKey;
    this.properties = properties;
  }

  get body(): Uint8Array {
    return this.#loose ?? (this.#bodies as BatchBodies).body(this.#bodyAt, this.bodyBytes);
  }

  /**
   * For a message that joins no batch during its call, after which the caller may refill its buffer. Safe to repeat.
   * @throws TypeError if the buffer was transferred, of which Buffer.from() would make an empty body
   */
  copyBody(): void {
    // The bytes of a text are a copy already.
    if (this.isText || this.#isCopy) return;

    const copy = Buffer.allocUnsafe(this.bodyBytes);
    copy.set(this.body);
    this.#loose = copy;
    this.#isCopy = true;
  }

  moveBodyTo(bodies: BatchBodies): void {
    this.#bodyAt = bodies.add(this.body, this.sizeBytes - this.bodyBytes);
    this.#bodies = bodies;
    this.#loose = null;
  }
}

export interface BatchKind {
  readonly whole: boolean;
  readonly oneWay: boolean;
  readonly routeVersion: number | undefined;
  /** Applies to all messages of the batch. */
  readonly deferral: Deferral | null;
}

/** Messages of one queue that are sent and stored together. */
export class OutBatch {
  readonly messages: PendingMessage[] = [];
  /** null in a part of another batch, whose memory still has the bodies. No new message may join such a part. */
  readonly bodies: BatchBodies | null;
  /** Created by one sendBatch(), and stored completely or not at all. No other message may join it. */
  readonly whole: boolean;
  readonly oneWay: boolean;
  /** Of the route by which keys have selected its queue, or ANY_QUEUE. undefined: the caller chose the queue. */
  routeVersion: number | undefined;
  readonly deferral: Deferral | null;
  readonly createdAt: number;
  readonly deadlineAt: number;
  sizeBytes = 0;
  largestBodyBytes = 0;
  /** The longest `callerTimeoutMs` of its messages; undefined if they have none. */
  callerTimeoutMs: number | undefined = undefined;
  /** Whether any of its messages has tracing spans. */
  traced = false;
  closed = false;
  encoded: EncodedBatch | null = null;
  /** Number of frames that have contained it. */
  sends = 0;
  /** `encoded.buffer` was already used as a frame, so later attempts must copy the batch. */
  bufferUsed = false;
  /** Low half of the first message's id; −1 until first encoded. Kept over resends and moves. */
  idLow = -1;
  /** −1: it has no sequence yet. */
  epoch = -1;
  firstSequence = 0;
  /** The frame that contains it and is not answered yet; null if there is none. */
  attempt: object | null = null;
  /** An earlier attempt may have been stored, so the batch may only be sent again under the same sequence. */
  inDoubt = false;
  /** Number of definite rejections. */
  refusals = 0;
  /** It waits for its next attempt, and so do the batches behind it in its lane. */
  isBackingOff = false;
  readonly causes: LedgerError[] = [];
  /** In a batch of duplicates: the ids of the messages that have their keys, as far as the broker has told them. */
  holders: readonly string[] | null = null;

  constructor(createdAt: number, deadlineAt: number, kind: BatchKind, bodies: BatchBodies | null = null) {
    this.bodies = bodies;
    this.createdAt = createdAt;
    this.deadlineAt = deadlineAt;
    this.whole = kind.whole;
    this.oneWay = kind.oneWay;
    this.routeVersion = kind.routeVersion;
    this.deferral = kind.deferral;
  }

  /** May move to another broker group after a definite rejection: it has neither a key nor a chosen queue. */
  get movable(): boolean {
    return this.routeVersion === ANY_QUEUE;
  }
  /**
   * Keys or the selector have selected its queue. Its messages are placed again if the topic's queues change: see
   * MovingKeys.
   */
  get keyed(): boolean {
    return this.routeVersion !== undefined && this.routeVersion !== ANY_QUEUE;
  }

  get count(): number {
    return this.messages.length;
  }
  get isDeduplicated(): boolean {
    return this.messages[0]?.dedupKey !== undefined;
  }

  get op(): SendOp {
    return this.messages[0]?.op ?? Op.send;
  }
  /** If one of its keys is taken, the broker stores none of its messages: see SendQueue.dropped(). */
  get hasSeveralKeys(): boolean {
    return this.count > 1 && this.isDeduplicated;
  }
  /** Whether no more messages may join: it has had a sequence, was closed, or is a whole batch. */
  get isComplete(): boolean {
    return this.closed || this.whole;
  }

  /**
   * Whether a message may join as far as deduplication is concerned: no message has a key, or each has a different one.
   */
  acceptsKey(dedupKey: string | undefined): boolean {
    if (dedupKey === undefined) return !this.isDeduplicated;
    if (!this.isDeduplicated || this.count === MAX_DEDUP_BATCH_MESSAGES) return false;
    return this.messages.every((message) => message.dedupKey !== dedupKey);
  }

  /** A closed batch of the same kind and deadline, without a sequence or ids. */
  part(messages: readonly PendingMessage[]): OutBatch {
    const part = new OutBatch(this.createdAt, this.deadlineAt, this);
    for (const message of messages) part.add(message);
    part.closed = true;
    return part;
  }

  /** @throws as BatchBodies.add() */
  add(message: PendingMessage): void {
    if (this.bodies !== null) message.moveBodyTo(this.bodies);
    this.messages.push(message);
    this.sizeBytes += message.sizeBytes;
    if (message.trace !== null) this.traced = true;
    if (message.callerTimeoutMs !== undefined)
      this.callerTimeoutMs = Math.max(this.callerTimeoutMs ?? 0, message.callerTimeoutMs);
    this.largestBodyBytes = Math.max(this.largestBodyBytes, message.bodyBytes);
  }

  /**
   * Splits the batch because a broker rejected it as too large. Messages keep their order and ids. If the batch is
   * larger than `maxBytes`, its parts fit into that size. Otherwise a single message must be too large, so each large
   * message gets a batch of its own.
   * @param maxBytes maximum size of a batch at this broker
   */
  cut(maxBytes: number): OutBatch[] {
    const largestBytes = this.messages.reduce((largest, { sizeBytes }) => Math.max(largest, sizeBytes), 0);
    // Separate all large messages, not only the largest: each further one could cost another rejection.
    const aloneBytes = this.sizeBytes > maxBytes ? maxBytes : largestBytes / 2;
    const parts: OutBatch[] = [];
    let capacityBytes = 0;
    this.messages.forEach((message, i) => {
      const { sizeBytes } = message;
      const isAlone = sizeBytes > aloneBytes;
      if (i === 0 || isAlone || sizeBytes > capacityBytes) {
        const part = new OutBatch(this.createdAt, this.deadlineAt, this);
        part.idLow = this.idLow + i;
        part.closed = true;
        parts.push(part);
        capacityBytes = maxBytes;
      }
      (parts[parts.length - 1] as OutBatch).add(message);
      capacityBytes = isAlone ? 0 : capacityBytes - sizeBytes;
    });
    return parts;
  }

  /**
   * Drops the sequence and the encoded bytes, so that the batch is encoded again. Only for a batch that is certainly
   * not stored.
   */
  forgetSequence(): void {
    this.epoch = -1;
    this.encoded = null;
    this.bufferUsed = false;
    this.sends = 0;
    this.attempt = null;
    this.inDoubt = false;
  }

  /** Called when the batch was put into a frame. */
  left(): void {
    if (this.traced) for (const { trace } of this.messages) trace?.left();
  }

  /** Ends the spans of a one-way batch, which gets no answer. */
  gone(): void {
    if (this.traced) for (const { trace } of this.messages) trace?.gone();
  }

  /**
   * @param baseOffset −1 = unknown; DROPPED = all messages are duplicates
   * @param thrown gets the errors of callbacks; the remaining callbacks are still called
   */
  resolve(
    { topic, brokerName, queueId }: MessageQueue,
    baseOffset: number,
    ids: MessageIdTexts,
    thrown: (error: unknown) => void,
  ): void {
    const messages = this.messages;
    for (let i = 0; i < messages.length; i++) {
      const message = messages[i] as PendingMessage;
      const msgId = ids.at(this.idLow + i);
      const place: SendResult = { msgId, topic, brokerName, queueId, offset: baseOffset < 0 ? null : baseOffset + i };
      const result =
        message.dedupKey === undefined ? place : Object.assign(place, { duplicate: baseOffset === DROPPED });
      if (this.holders?.[i]) Object.assign(result, { duplicateOf: this.holders[i] });
      if (message.trace !== null) message.trace.stored(result);
      message.endFollowUp?.();
      if (message.resolve !== null) message.resolve(result);
      else if (message.callback !== null) callBack(message.callback, null, result, thrown);
    }
  }

  reject(error: LedgerError, thrown: (error: unknown) => void): void {
    for (const message of this.messages) {
      message.trace?.failed(error);
      message.endFollowUp?.();
      if (message.reject !== null) message.reject(error);
      else if (message.callback !== null) callBack(message.callback, error, null, thrown);
    }
  }
}

function callBack(
  callback: SendCallback,
  error: LedgerError | null,
  result: SendResult | null,
  thrown: (error: unknown) => void,
): void {
  try {
    callback(error, result);
  } catch (failure) {
    thrown(failure);
  }
}

/** Ends the spans of messages that were rejected before they joined a batch. @returns `error` */
export function refused(pending: readonly PendingMessage[], error: LedgerError): LedgerError {
  for (const { trace } of pending) trace?.failed(error);
  return error;
}
