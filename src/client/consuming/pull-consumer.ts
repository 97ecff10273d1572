import { itemError } from '../../protocol/item-errors.ts';
import { LOOKING_MEMBER } from '../../protocol/operations/pull.ts';
import { Op } from '../../protocol/operations.ts';
import type { ClientCore } from '../client-core.ts';
import { ANSWER_GRACE_MS } from '../connections/link.ts';
import { compact, detachFew } from '../messages/arrival.ts';
import { ReceivedBatch, type ReceivedMessage } from '../messages/message.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import { Recipient } from '../messages/recipient.ts';
import { QUEUE } from '../options/consumer-fields.ts';
import { callable, either, flag, milliseconds, startInstant, textOrNone, whole } from '../options/field.ts';
import type { PointInTime } from '../options/point-in-time.ts';
import { Shape } from '../options/shape.ts';
import { queuesOf } from '../producing/selector.ts';
import { nameOf, type TypedTopic } from '../typed/typed-topic.ts';
import type { PullOptions, PullResult, QueueRange } from '../types.ts';
import { isExpired } from './expiry.ts';
import { messageFilter, pullFilter, wanted } from './message-filter.ts';

const PULL_OPTIONS = new Shape<PullOptions>('pull options', {
  maxMessages: whole(1, 0xffff, 'messages'),
  maxBytes: whole(1, 0xffff_ffff, 'bytes'),
  waitMs: milliseconds(0),
  filter: either(textOrNone, callable()),
  sql: textOrNone,
  includeExpired: flag,
});

const DEFAULT_MAX_MESSAGES = 1_024;
const DEFAULT_MAX_BYTES = 1024 * 1024;

/**
 * Reads queues at offsets that the caller chooses. No queues are assigned, and offsets are committed only by commit().
 */
export class PullConsumer {
  readonly #core: ClientCore;
  readonly #recipient: Recipient;
  #member = '';

  /** @internal */
  constructor(core: ClientCore) {
    this.#core = core;
    this.#recipient = new Recipient(core);
  }

  /** @internal For operators' tools: the brokers do not count its pulls as those of a topic's reader. */
  onlyLooking(): this {
    this.#member = LOOKING_MEMBER;
    return this;
  }

  /** All queues of a topic in a stable order. @throws LedgerError TOPIC_NOT_FOUND, NO_ROUTE */
  async queues(topic: string | TypedTopic): Promise<readonly MessageQueue[]> {
    return queuesOf((await this.#core.router.find(nameOf(topic), this.#core.requestTimeoutMs)).route);
  }

  /**
   * Reads messages of a queue from an offset on. Continue with `nextOffset` of the result.
   * @throws LedgerError BAD_FILTER, OFFSET_OUT_OF_RANGE, TOPIC_NOT_FOUND, QUEUE_NOT_FOUND, NO_PERMISSION, NO_ROUTE
   */
  async pull(queue: MessageQueue, offset: number, options: PullOptions = {}): Promise<PullResult> {
    const {
      maxMessages = DEFAULT_MAX_MESSAGES,
      maxBytes = DEFAULT_MAX_BYTES,
      waitMs = 0,
      ...wish
    } = PULL_OPTIONS.read(options);
    const filter = messageFilter(wish.filter, wish.sql);
    const { topic, queueId, brokerName } = QUEUE.read(queue, 'queue');
    const plain = { group: '', member: this.#member, epoch: 0, ...pullFilter(filter) };
    const request = { topic, queueId, offset, maxBytes, maxMessages, waitMs, ...plain };
    const reply = await this.#core.askLeader(brokerName, Op.pull, request, waitMs + ANSWER_GRACE_MS);
    const { body } = reply;
    const raw = compact(reply.raw);
    const messages: ReceivedMessage[] = [];
    let at = 0;
    let memoryBytes = 0;
    let nextOffset = offset;
    for (const { baseOffset, logTimeMs, sizeBytes, reference } of body.batches) {
      // maxBytes limits compressed data, which may grow a thousandfold. The remaining batches are pulled again.
      if (at > 0 && memoryBytes > at && memoryBytes >= maxBytes) break;
      const batch = new ReceivedBatch(raw.subarray(at, at + sizeBytes), queue, baseOffset, logTimeMs, reference);
      batch.recipient = this.#recipient;
      at += sizeBytes;
      memoryBytes += batch.memoryBytes;
      nextOffset = batch.endOffset;
      for (let i = Math.max(offset, baseOffset); i < batch.endOffset; i++) {
        const message = wanted(batch, i, filter);
        if (message !== null && (wish.includeExpired === true || !isExpired(this.#core, message)))
          messages.push(message);
      }
    }
    detachFew(messages, memoryBytes);
    if (at === raw.length) nextOffset = body.nextOffset;
    return { messages, nextOffset, minOffset: body.minOffset, maxOffset: body.maxOffset };
  }

  /**
   * Returns the range of offsets in a queue.
   * @param time to look up `timeOffset`: a Date, a Temporal.Instant or ms since 1970 (log time)
   */
  async range(queue: MessageQueue, time: PointInTime = 0): Promise<QueueRange> {
    const { topic, queueId, brokerName } = QUEUE.read(queue, 'queue');
    const timeMs = startInstant.read(time, 'time');
    return (await this.#core.askLeader(brokerName, Op.queueRange, { topic, queueId, timeMs })).body;
  }

  /** Commits an offset for a group without members. @throws LedgerError NOT_OWNER if the group has members */
  async commit(group: string, queue: MessageQueue, offset: number): Promise<void> {
    const { topic, queueId, brokerName } = QUEUE.read(queue, 'queue');
    const request = { group, member: '', epoch: 0, offsets: [{ topic, queueId, offset }] };
    const { body } = await this.#core.askLeader(brokerName, Op.offsetCommit, request);
    const error = body.errors[0] ?? 0;
    if (error !== 0) throw itemError(body, error, `cannot commit offset ${offset}`);
  }

  /** @returns the committed offset of the group; null if it has never committed */
  async committed(group: string, queue: MessageQueue): Promise<number | null> {
    const { topic, queueId, brokerName } = QUEUE.read(queue, 'queue');
    const { body } = await this.#core.askLeader(brokerName, Op.offsetFetch, { group, queues: [{ topic, queueId }] });
    const offset = body.offsets[0] ?? -1;
    return offset < 0 ? null : offset;
  }
}
