import { type InspectOptions, inspect } from 'node:util';
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { ownCopy } from '../../base/bytes.ts';
import { decompressBodies } from '../../protocol/body-codecs.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { OCCURRENCE_PROPERTY, type ScheduleOccurrence, scheduleOccurrenceOf } from '../../protocol/occurrence.ts';
import { isReservedProperty, Property } from '../../protocol/properties.ts';
import type { PulledReference } from '../../protocol/pulled-batch.ts';
import { DEFAULT_BATCH_LIMITS } from '../../protocol/record-batch.ts';
import { BatchReader, type Decompress } from '../../protocol/record-batch-reader.ts';
import { parseReplyAddress } from '../replies/reply-address.ts';
import { Arrival } from './arrival.ts';
import { bodyText, exactBodyText, NOT_TEXT } from './body-text.ts';
import type { MessageQueue } from './message-queue.ts';
import { messageView } from './message-view.ts';

/**
 * Returns null for a body that cannot be decompressed, instead of throwing. The checksum has shown that the producer
 * sent exactly these bytes, so pulling them again would not help and would block the queue forever.
 */
const openIfValid: Decompress = (codec, stored, sizeBytes) => {
  try {
    return decompressBodies(codec, stored, sizeBytes);
  } catch (error) {
    if (error instanceof LedgerError && error.code === 'CORRUPT_BATCH') return null;
    throw error;
  }
};

/** The consumer that has received a message, as far as the message needs it. */
export interface MessageRecipient {
  /** @throws InvalidBodyError */
  dataOf(message: ReceivedMessage): unknown;
  reply(request: ReceivedMessage, body: unknown): Promise<boolean>;
  /** Checks the replies and results of a typed topic. */
  replySchemaOf(topic: string): StandardSchemaV1 | undefined;
  /** Tells the sender of a request that no reply will come. Does nothing for other messages. */
  giveUp(request: ReceivedMessage, reason: unknown): void;
}

/**
 * The type of a method, whose parameter is compared both ways: a message with a typed reply must also be a
 * ReceivedMessage.
 */
type ReplyFunction<Body> = { reply(body: Body): Promise<boolean> }['reply'];

/** Learns of the first ack() or fail() of a message that no handler's call ends. @param failure null for ack() */
export type OutcomeListener = (message: ReceivedMessage, failure: PromiseRejectedResult | null) => void;

/**
 * `unowned`: it was only read, as by a filter or a search. `open`: the program has it. `failed`: the attempt has ended
 * without finishing it.
 */
type Stage = 'unowned' | 'open' | 'finished' | 'failed';

const ACKNOWLEDGED = Promise.resolve();
const UNOWNED = 'only a message that a handler, a loop or pop() has got can have an outcome';
const FAILED =
  'its fail() was called before. Give each message one outcome, as in work(message).then(message.ack, message.fail)';
const FINISHED = 'it is finished. Await all its work before you call ack(), or before the handler returns';

/** A batch from a pull. Its messages are views of these bytes and are decoded on access. */
export class ReceivedBatch extends BatchReader {
  readonly queue: MessageQueue;
  readonly storeTimeMs: number;
  /** Monotonic time at which the batch arrived in this process; 0 if it was not recorded. */
  receivedMs = 0;
  /** Set by the consumer: the memory that the batch shares with others. */
  arrival: Arrival | null = null;
  /** Set by the consumer. */
  recipient: MessageRecipient | null = null;

  /**
   * Set if this queue entry refers to one message of the batch or to a series of them (retries, dead letters),
   * otherwise null.
   */
  readonly reference: PulledReference | null;

  /** @throws LedgerError CORRUPT_BATCH, UNSUPPORTED_VERSION */
  constructor(
    bytes: Uint8Array,
    queue: MessageQueue,
    baseOffset: number,
    storeTimeMs: number,
    reference: PulledReference | null = null,
  ) {
    super(bytes, baseOffset, DEFAULT_BATCH_LIMITS, openIfValid);
    if (reference !== null && reference.messageIndex + (reference.count ?? 1) > this.count)
      throw new LedgerError('CORRUPT_BATCH', `cannot read the batch at offset ${baseOffset}`);
    this.queue = queue;
    this.storeTimeMs = storeTimeMs;
    this.reference = reference;
  }

  /** One past the last offset. */
  get endOffset(): number {
    return this.baseOffset + (this.reference === null ? this.count : (this.reference.count ?? 1));
  }

  /** The message at an offset of the queue. */
  at(offset: number): ReceivedMessage {
    return new ReceivedMessage(this, this.indexAt(offset), offset);
  }

  /**
   * Copies one message into a batch with memory of its own. Returns this batch if its bodies cannot be decompressed.
   */
  alone(index: number, offset: number): ReceivedBatch {
    const bytes = this.single(index);
    if (bytes === null) return this;
    const reference =
      this.reference === null
        ? null
        : { ...this.reference, messageIndex: 0, originOffset: this.originOffsetAt(offset), count: 1 };
    const batch = new ReceivedBatch(bytes, this.queue, offset, this.storeTimeMs, reference);
    batch.receivedMs = this.receivedMs;
    batch.recipient = this.recipient;
    batch.arrival = new Arrival(bytes.length);
    return batch;
  }

  /** Index in the batch of the message at an offset of the queue. */
  indexAt(offset: number): number {
    return offset - this.baseOffset + (this.reference?.messageIndex ?? 0);
  }

  /** The offset that the message at an offset of the queue had in its first queue. */
  originOffsetAt(offset: number): number {
    // The sum of two shifted offsets can exceed 2^53.
    return this.reference === null ? offset : this.reference.originOffset + (offset - this.baseOffset);
  }
}

/**
 * A stored message and its place in the queue. Fields are decoded when they are read. With a typed topic, `Data` is the
 * type of `data`, and `Reply` that of the argument of reply().
 */
export class ReceivedMessage<Data = unknown, Reply = unknown> {
  #batch: ReceivedBatch;
  #index: number;
  /** undefined until `data` is read. */
  #data: unknown;
  /** null until `body` is read. */
  #body: Uint8Array | null = null;
  #identity: object | null = null;
  #stage: Stage = 'unowned';
  #ownFailure: PromiseRejectedResult | null = null;
  #listener: OutcomeListener | null = null;
  /** Offset in the queue from which the message was read. */
  readonly offset: number;
  /** Number of earlier attempts that failed. */
  reconsumeTimes: number;
  /**
   * @internal Set by the consumer: position of the message among those of its queue that were given to handlers; −1 if
   * it was not given to one.
   */
  place = -1;
  /**
   * @internal Set by the consumer: the `arrival` and `sizeBytes` that it has counted. A handler's detach() changes
   * those.
   */
  heldIn: Arrival | null = null;
  /** @internal */
  heldBytes = 0;

  /** @internal */
  constructor(batch: ReceivedBatch, index: number, offset = batch.baseOffset + index) {
    this.#batch = batch;
    this.#index = index;
    this.offset = offset;
    this.reconsumeTimes = batch.reference?.attempts ?? 0;
  }
  /**
   * false if the body or the properties are damaged: reading them throws CORRUPT_BATCH. A consumer makes such a message
   * a dead letter. At a worker, it first uses all its attempts, unless the handler gives it up.
   */
  get decodable(): boolean {
    return this.#batch.isValid(this.#index);
  }
  /**
   * false if the body cannot be decompressed: `body` throws. Applies to all messages of a batch, as they are compressed
   * together.
   */
  get hasBody(): boolean {
    return this.#batch.hasBodies;
  }
  /** false if the properties are damaged: `properties`, `tag`, `keys` and `orderingKey` throw. */
  get hasSoundProperties(): boolean {
    return this.#batch.hasValidProperties(this.#index);
  }
  /** Size of the message in its batch: body, properties and header fields. */
  get sizeBytes(): number {
    return this.#batch.messageBytes(this.#index);
  }
  /** @internal Used by the consumer: the received memory that contains the message. */
  get arrival(): Arrival | null {
    return this.#batch.arrival;
  }
  /**
   * Copies the message into memory of its own. Use it to keep a message for long: otherwise all messages received with
   * it stay in memory, up to 1 MiB by default.
   */
  detach(): void {
    const batch = this.#batch.alone(this.#index, this.offset);
    if (batch === this.#batch) return;
    this.#batch = batch;
    this.#index = 0;
  }
  /** @internal The message for a further attempt in this process. It shares neither `data` nor `body` with this one. */
  renewed(): ReceivedMessage {
    const fresh = new ReceivedMessage(this.#batch, this.#index, this.offset);
    fresh.#identity = this.identity;
    fresh.reconsumeTimes = this.reconsumeTimes;
    return fresh;
  }
  /** @internal The same for a message and all that renewed() makes of it. */
  get identity(): object {
    this.#identity ??= {};
    return this.#identity;
  }
  /**
   * The topic to which the message was sent. `queue` is where it was read: a retry comes from the retry topic of the
   * group.
   */
  get topic(): string {
    return this.#batch.reference?.originTopic || this.#batch.queue.topic;
  }
  /**
   * Original place of a retried message or dead letter; null if the message was read there. `topic` is empty if the
   * topic was deleted.
   */
  get origin(): (MessageQueue & { readonly offset: number }) | null {
    const { reference, queue } = this.#batch;
    if (reference === null) return null;
    const { originTopic: topic, originQueueId: queueId } = reference;
    return { topic, brokerName: queue.brokerName, queueId, offset: this.#batch.originOffsetAt(this.offset) };
  }
  /** The broker group from which the message was read. */
  get brokerName(): string {
    return this.#batch.queue.brokerName;
  }
  /** Number of the queue from which the message was read. */
  get queueId(): number {
    return this.#batch.queue.queueId;
  }
  /** The queue from which the message was read. */
  get queue(): MessageQueue {
    return this.#batch.queue;
  }
  /** Stays the same if the message is sent or delivered again, so that a receiver can recognise it. */
  get msgId(): string {
    return this.#batch.messageId(this.#index);
  }
  /**
   * A copy of the body with a buffer of its own, made at the first read. You may change it or transfer it to a thread:
   * text(), json(), retries and dead letters still have the bytes that were sent.
   */
  get body(): Uint8Array {
    this.#body ??= ownCopy(this.bodyView);
    return this.#body;
  }
  /**
   * @internal The bytes that were sent, without a copy. Their buffer has other messages, so they must not be changed or
   * reach a user's code.
   */
  get bodyView(): Uint8Array {
    return this.#batch.body(this.#index);
  }
  /** @internal Unlike `body.length`, it copies nothing. */
  get bodyBytes(): number {
    return this.bodyView.length;
  }
  /**
   * The body decoded as UTF-8, unless a byte order mark or the `Content-Type` of a job over HTTP names another charset.
   */
  text(): string {
    return bodyText(this.bodyView, this.charset);
  }
  /** @internal Like text(), but null if the bytes are no text in their charset. */
  exactText(): string | null {
    return exactBodyText(this.bodyView, this.charset);
  }
  /** @internal Set if a sender over HTTP has named another charset than UTF-8. */
  get charset(): string | undefined {
    return this.hasSoundProperties ? this.property(Property.charset) : undefined;
  }
  /** The body parsed as JSON. T is the expected type; it is not checked. @throws SyntaxError if the body is not JSON */
  json<T = unknown>(): T {
    try {
      const text = this.exactText();
      if (text === null) throw new TypeError(NOT_TEXT);
      return JSON.parse(text) as T;
    } catch (error) {
      throw new SyntaxError(`the body of message ${this.msgId} is no JSON: ${(error as Error).message}`, {
        cause: error,
      });
    }
  }
  /**
   * The body parsed as JSON. In a consumer of typed topics, it is the output of the topic's schema; otherwise it is not
   * checked.
   * @throws SyntaxError if an unchecked body is not JSON
   */
  get data(): Data {
    const { recipient } = this.#batch;
    if (this.#data === undefined) this.#data = recipient === null ? this.json() : recipient.dataOf(this);
    return this.#data as Data;
  }
  set data(data: Data) {
    this.#data = data;
  }
  /** @internal Sets `data`, which the caller has checked. */
  withData(data: unknown): this {
    this.#data = data;
    return this;
  }
  /** Whether the message was sent by producer.request(), so that its sender wants a reply. */
  get isRequest(): boolean {
    return this.hasSoundProperties && parseReplyAddress(this.property(Property.replyTo)) !== null;
  }
  /**
   * Answers a request. Return or await the result, so that the reply is stored before the request is acknowledged.
   * Strings and bytes are sent as they are and other values as JSON, unless the topic has a schema for replies. If the
   * message is no request, nothing is sent. The function resolves with `isRequest`, and rejects like producer.send().
   */
  get reply(): ReplyFunction<Reply> {
    return async (body) => {
      const { recipient } = this.#batch;
      if (recipient === null)
        throw new LedgerError('BAD_REQUEST', 'reply() needs a message that a consumer has received');
      return recipient.reply(this, body);
    };
  }
  /**
   * Finishes this message even if its call fails, except behind a failed message of an ordered stream. A loop must call
   * it, and a handler need not. For a job with `keepResult: true`, the argument is its result. The function can be
   * passed on without its message.
   * @throws LedgerError BAD_REQUEST after fail(); for a job RECEIPT_EXPIRED if its invisible time has ended: another
   * consumer has it or will get it
   */
  get ack(): (result?: unknown) => Promise<void> {
    return (result) => {
      if (this.#stage === 'unowned') return Promise.reject(this.#refusal('ack', UNOWNED));
      if (this.#ownFailure !== null) return Promise.reject(this.#refusal('ack', FAILED));
      return this.acknowledge(result);
    };
  }
  /**
   * Fails this message, as if a handler of its own had thrown the error. The others of its batch are not affected. The
   * function can be passed on without its message: `send(message).catch(message.fail)`.
   * @throws LedgerError BAD_REQUEST if the message is finished
   */
  get fail(): (error: unknown) => void {
    return (reason) => {
      if (this.#stage === 'unowned') throw Object.assign(this.#refusal('fail', UNOWNED), { cause: reason });
      if (this.isFinished) throw Object.assign(this.#refusal('fail', FINISHED), { cause: reason });
      if (this.#ownFailure !== null) return;

      // Also after the attempt has ended: an idempotent wrapper must not mark the work as done.
      this.#ownFailure = { status: 'rejected', reason };
      if (this.#stage === 'open') this.#listener?.(this, this.#ownFailure);
    };
  }
  #refusal(method: string, cause: string): LedgerError {
    return new LedgerError('BAD_REQUEST', `${method}() of message ${this.msgId} is refused: ${cause}`);
  }
  /** @internal The work of ack(). After a failed attempt it does nothing, because the retry is decided. */
  protected acknowledge(_result: unknown): Promise<void> {
    if (this.#stage === 'open') {
      this.#stage = 'finished';
      this.#listener?.(this, null);
    }
    return ACKNOWLEDGED;
  }
  /** @internal */
  protected get isFinished(): boolean {
    return this.#stage === 'finished';
  }
  /** @internal The program gets the message, and may call ack() and fail(). @param listener null for a handler */
  handOver(listener: OutcomeListener | null = null): void {
    this.#stage = 'open';
    this.#ownFailure = null;
    this.#listener = listener;
  }
  /** @internal Set by fail(). */
  get ownFailure(): PromiseRejectedResult | null {
    return this.#ownFailure;
  }
  /** @internal Whether the message has an outcome that does not depend on its call. A job's ack() does not count. */
  get hasOwnOutcome(): boolean {
    return this.#stage === 'finished' || this.#ownFailure !== null;
  }
  /** @internal The attempt has ended. */
  conclude(isFinished: boolean): void {
    this.#stage = isFinished ? 'finished' : 'failed';
  }
  /** @internal */
  get recipient(): MessageRecipient | null {
    return this.#batch.recipient;
  }
  /** The tag set by the sender. */
  get tag(): string | undefined {
    return this.#batch.tag(this.#index);
  }
  /** The business keys set by the sender; empty if there are none. */
  get keys(): readonly string[] {
    return this.#batch.keys(this.#index);
  }
  /** The ordering key set by the sender. */
  get orderingKey(): string | undefined {
    return this.#batch.property(this.#index, Property.shardingKey);
  }
  /** The schedule that stored the message, and when it was due; undefined for a message from a producer. */
  get schedule(): ScheduleOccurrence | undefined {
    return scheduleOccurrenceOf(this.#batch.property(this.#index, OCCURRENCE_PROPERTY));
  }
  /** The deduplication key set by the sender. */
  get dedupKey(): string | undefined {
    return this.#batch.property(this.#index, Property.dedupKey);
  }
  /** One property, also a reserved one, without decoding the others. `name` must be ASCII. */
  property(name: string): string | undefined {
    return this.#batch.property(this.#index, name);
  }
  /** The properties set by the sender. Tag, keys and ordering key have fields of their own. */
  get properties(): Readonly<Record<string, string>> {
    const all = this.#batch.properties(this.#index);
    return Object.fromEntries([...all].filter(([name]) => !isReservedProperty(name)));
  }
  /** Time at which the message arrived in this process, by its monotonic clock; 0 if it was not recorded. */
  get receivedMs(): number {
    return this.#batch.receivedMs;
  }
  /** Time of send() by the clock of the producer, ms since 1970. */
  get bornTimeMs(): number {
    return this.#batch.bornTimeMs(this.#index);
  }
  /** Delivery time of a delayed message, ms since 1970; undefined if it was not delayed, or by a level. */
  get deliverAtMs(): number | undefined {
    return this.#batch.deliverAtMs(this.#index);
  }
  /** @internal The delay level set by the sender. */
  get delayLevel(): number | undefined {
    return this.#batch.delayLevel();
  }
  /** The priority set by the sender. */
  get priority(): number | undefined {
    return this.#batch.wholeProperty(this.#index, Property.priority);
  }
  /** Log time from which consumers skip the message, ms since 1970; undefined if it never expires. */
  get expiresAtMs(): number | undefined {
    return this.#batch.wholeProperty(this.#index, Property.expiresAtMs);
  }
  /** Time at which the message was stored (log time), ms since 1970. It never decreases within a broker group. */
  get storeTimeMs(): number {
    return this.#batch.storeTimeMs;
  }

  /** A text for logs with the place, tag, keys, properties and the beginning of the body. */
  toJSON(): Readonly<Record<string, unknown>> {
    return messageView(this);
  }
  [inspect.custom](_depth: number, options: InspectOptions): string {
    return `ReceivedMessage ${inspect(messageView(this), options)}`;
  }
}
