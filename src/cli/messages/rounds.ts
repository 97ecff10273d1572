import { equalBytes } from '../../base/bytes.ts';
import type { MessageQueue } from '../../client/messages/message-queue.ts';
import { checkPriority } from '../../client/producing/priority.ts';
import { selectByOrderingKeyHash } from '../../client/producing/selector.ts';
import type { MessageId } from '../../protocol/message-id.ts';
import { MAX_SEND_PARTS } from '../../protocol/operations/send.ts';
import { Property } from '../../protocol/properties.ts';
import { BatchFlag } from '../../protocol/record-batch.ts';
import { type BatchMessage, batchedSizeBound, encodeBatch } from '../../protocol/record-batch-encoder.ts';
import { tagHash } from '../../protocol/tag-hash.ts';
import type { ImportedMessage } from './message-line.ts';

/** A round has at most this size, unless it has a single message. So it has fewer messages than a batch may have. */
const ROUND_BYTES = 1024 * 1024;
const IDS_PER_ROUND = 2 ** 16;
const MAX_BORN_SPAN_MS = 0xffff_ffff;

/** The choices of an import that a continued run must make in the same way. */
export interface ImportPlan {
  readonly topic: string;
  /** Tells topics of one name apart. Missing in a progress file of 0.7.0. */
  readonly incarnation?: number;
  /** The writable queues at the start. */
  readonly queues: readonly MessageQueue[];
  /** Of the topic. Missing: messages are placed without regard to their priority. */
  readonly priorities?: number;
  readonly producerId: number;
  /** High half of new message ids, in hex. */
  readonly idHigh: string;
  readonly hasNewIds: boolean;
  /** Born time of messages that have none. */
  readonly startedMs: number;
}

export interface RoundBatch {
  readonly queue: MessageQueue;
  readonly bytes: Uint8Array;
}

/** Messages that fit into one batch. It stores one id, and born times as distances from the first. */
interface Series {
  readonly id: MessageId | undefined;
  readonly deliverAtMs: number | undefined;
  readonly messages: BatchMessage[];
}

/** Chooses the queue of each message, so that messages of one old queue, or with one ordering key, stay in order. */
export class QueueChoice {
  readonly #queues: readonly MessageQueue[];
  readonly #byName: ReadonlyMap<string, MessageQueue>;
  readonly #priorities: number;

  constructor(queues: readonly MessageQueue[], priorities = 0) {
    this.#priorities = priorities;
    this.#queues = queues;
    this.#byName = new Map(queues.map((queue) => [`${queue.brokerName}/${queue.queueId}`, queue]));
  }

  /** The queue with the same broker group and number; undefined if the topic has none. */
  same(brokerName: string, queueId: number): MessageQueue | undefined {
    return this.#byName.get(`${brokerName}/${queueId}`);
  }

  /** @param number chooses the queue for a message that may go anywhere */
  of({ brokerName = '', queueId, shardingKey, body, priority = 0 }: ImportedMessage, number: number): MessageQueue {
    const queues = this.#queues;
    if (this.#priorities > 0) {
      const any = queues[number % queues.length] as MessageQueue;
      checkPriority({ topic: any.topic, priority }, this.#priorities, shardingKey !== undefined);
      return this.same(brokerName, priority) ?? (this.same(any.brokerName, priority) as MessageQueue);
    }
    if (queueId !== undefined)
      return (
        this.same(brokerName, queueId) ??
        (queues[((tagHash(brokerName) >>> 0) + queueId) % queues.length] as MessageQueue)
      );
    if (shardingKey === undefined) return queues[number % queues.length] as MessageQueue;
    return selectByOrderingKeyHash(queues, { topic: '', body, orderingKey: shardingKey }, undefined) as MessageQueue;
  }
}

/**
 * The messages that an import sends together. Equal input gives equal rounds. The round's number is the producer's
 * epoch, and sequences begin at 0 in each round. So brokers recognise a round that a continued run sends again, and the
 * number is all that it must remember.
 */
export class Round {
  readonly number: number;
  messages = 0;
  readonly #plan: ImportPlan;
  readonly #choice: QueueChoice;
  readonly #series = new Map<MessageQueue, Series[]>();
  #sizeBytes = 0;
  #batches = 0;

  constructor(number: number, plan: ImportPlan, choice: QueueChoice) {
    this.number = number;
    this.#plan = plan;
    this.#choice = choice;
  }

  /** @returns false if the message belongs into the next round */
  add(given: ImportedMessage): boolean {
    const { hasNewIds, startedMs } = this.#plan;
    // RocketMQ's clients take the unique key for the id.
    const properties =
      hasNewIds && Array.isArray(given.properties)
        ? given.properties.filter(([name]) => name !== Property.uniqueKey)
        : given.properties;
    const message = {
      ...given,
      properties,
      bornTimeMs: given.bornTimeMs ?? startedMs,
      id: hasNewIds ? undefined : given.id,
    };
    const sizeBytes = batchedSizeBound(message);
    if (this.messages > 0 && (this.#sizeBytes + sizeBytes > ROUND_BYTES || this.#batches === MAX_SEND_PARTS))
      return false;
    const queue = this.#choice.of(given, this.number + this.messages);
    const all = this.#series.getOrInsert(queue, []);
    const last = all.at(-1);
    if (last !== undefined && continues(last, message)) last.messages.push(message);
    else {
      all.push({ id: message.id, deliverAtMs: message.deliverAtMs, messages: [message] });
      this.#batches++;
    }
    this.#sizeBytes += sizeBytes;
    this.messages++;
    return true;
  }

  messagesIn(queue: MessageQueue): number {
    return this.#series.get(queue)?.reduce((sum, { messages }) => sum + messages.length, 0) ?? 0;
  }

  encode(): RoundBatch[] {
    const { producerId, idHigh } = this.#plan;
    const high = Buffer.from(idHigh, 'hex');
    const batches: RoundBatch[] = [];
    let nextId = this.number * IDS_PER_ROUND;
    for (const [queue, all] of this.#series) {
      let firstSequence = 0;
      for (const { id = { high, low: nextId }, deliverAtMs, messages } of all) {
        // A time in the past delays nothing, but consumers see it.
        const deferral = deliverAtMs === undefined ? null : { flag: BatchFlag.deliverAt, delay: deliverAtMs };
        const header = {
          producerId,
          producerEpoch: this.number,
          firstSequence,
          idHigh: id.high,
          idLow: id.low,
          deferral,
        };
        batches.push({ queue, bytes: encodeBatch(messages, header).bytes });
        firstSequence += messages.length;
        nextId += messages.length;
      }
    }
    return batches;
  }
}

function continues({ id, deliverAtMs, messages }: Series, next: ImportedMessage & BatchMessage): boolean {
  const bornAfterMs = next.bornTimeMs - (messages[0] as BatchMessage).bornTimeMs;
  if (next.deliverAtMs !== deliverAtMs || bornAfterMs < 0 || bornAfterMs > MAX_BORN_SPAN_MS) return false;
  if (id === undefined || next.id === undefined) return id === next.id;
  return next.id.low === id.low + messages.length && equalBytes(next.id.high, id.high);
}
