import type { Clock } from '../../io/clock.ts';
import { asLedgerError, LedgerError } from '../../protocol/errors.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import type { Message } from '../types.ts';
import type { GroupSender } from './group-sender.ts';
import { withBody } from './message-copies.ts';
import type { PendingMessage } from './out-batch.ts';
import type { ProducerTopic } from './producer-topic.ts';
import type { BufferShare, SendBuffer } from './send-buffer.ts';
import type { SendQueue } from './send-queue.ts';

/** A call whose messages are not in a batch yet. */
export interface Unplaced {
  /** The first message, which determines the queue and the deadline. */
  readonly message: Message;
  readonly pending: PendingMessage;
  /** All messages of a sendBatch(); null for the other calls. */
  readonly whole: readonly PendingMessage[] | null;
  readonly sizeBytes: number;
  readonly arg: unknown;
  readonly oneWay: boolean;
}

export function single(message: Message, pending: PendingMessage, arg?: unknown, oneWay = false): Unplaced {
  return { message, pending, whole: null, sizeBytes: pending.sizeBytes, arg, oneWay };
}

/**
 * The selector is asked, and the bodies join a batch, when the wait is over. By then, the caller may have reused its
 * message and buffer for the next send.
 */
function forWaiting(unplaced: Unplaced): Unplaced {
  const { message, pending, whole } = unplaced;
  for (const each of whole ?? [pending]) each.copyBody();

  const { buffer, byteOffset, length } = pending.body;
  const body = pending.isText ? message.body : Buffer.from(buffer, byteOffset, length);
  return { ...unplaced, message: withBody(message, body) };
}

const countOf = ({ whole }: Unplaced): number => whole?.length ?? 1;

export interface AdmittingProducer {
  group(brokerName: string): GroupSender;
  /** Whether messages that may go anywhere should go to this broker group. */
  admits(brokerName: string): boolean;
  /** The queue that the message or the selector asks for; null if any will do. @throws LedgerError */
  wanted(topic: ProducerTopic, message: Message, arg: unknown): MessageQueue | null;
  /** null: no broker has told its time. */
  logTimeMs(brokerName: string): number | null;
  /** Takes messages for which `group` has reserved capacity. */
  enqueue(topic: ProducerTopic, placed: SendQueue, group: GroupSender, movable: boolean, unplaced: Unplaced): void;
  refuse(unplaced: Unplaced, error: LedgerError): void;
}

/**
 * Finds the destination of each call, and lets it enter that destination's share of the send buffer, at once or when
 * there is capacity.
 */
export class SendAdmission {
  readonly #clock: Clock;
  readonly #buffer: SendBuffer;
  readonly #producer: AdmittingProducer;

  constructor(clock: Clock, buffer: SendBuffer, producer: AdmittingProducer) {
    this.#clock = clock;
    this.#buffer = buffer;
    this.#producer = producer;
  }

  /** @throws LedgerError if the messages have no queue, or can neither enter nor wait */
  submit(topic: ProducerTopic, unplaced: Unplaced, mayWait: boolean): void {
    const wanted = this.#producer.wanted(topic, unplaced.message, unplaced.arg);
    const placed = topic.place(wanted, unplaced.message.priority);
    if (unplaced.whole === null) this.#resolveExpiry(unplaced.pending, placed);
    else for (const pending of unplaced.whole) this.#resolveExpiry(pending, placed);
    const group = this.#producer.group(placed.queue.brokerName);
    if (this.#buffer.take(group.share, unplaced.sizeBytes, countOf(unplaced)))
      this.#producer.enqueue(topic, placed, group, wanted === null, unplaced);
    else {
      const first = wanted === null ? this.#leastLoaded(topic, group) : group;
      this.#findCapacity(topic, wanted, first, forWaiting(unplaced), mayWait);
    }
  }

  /** The route is known, so a broker has answered. @throws LedgerError FEATURE_LEVEL */
  #resolveExpiry({ expiry }: PendingMessage, { queue }: SendQueue): void {
    expiry?.resolve(this.#producer.logTimeMs(queue.brokerName), this.#clock.monotonicMs());
  }

  /** The broker group for messages that may go to any queue, when `full` has no capacity for them. */
  #leastLoaded(topic: ProducerTopic, full: GroupSender): GroupSender {
    const load = ({ share }: GroupSender): number => share.messages + share.waiting;
    let least = full;
    for (const brokerName of topic.rotation(0).brokerNames) {
      const group = this.#producer.group(brokerName);
      if (load(group) < load(least) && this.#producer.admits(brokerName)) least = group;
    }
    return least;
  }

  /** Lets the messages enter as soon as the broker group has capacity for them. @throws LedgerError BUSY */
  #findCapacity(
    topic: ProducerTopic,
    selected: MessageQueue | null,
    first: GroupSender,
    unplaced: Unplaced,
    mayWait: boolean,
  ): void {
    const { sizeBytes, pending, message, arg } = unplaced;
    const count = countOf(unplaced);
    let { known } = topic;
    let wanted = selected;
    let group = first;

    // A selector may have a state, so it is asked again only if the route has changed.
    const select = (): MessageQueue | null => {
      if (wanted !== null && topic.known !== known) wanted = this.#producer.wanted(topic, message, arg);
      known = topic.known;
      return wanted;
    };
    const destination = (): BufferShare => {
      try {
        group = this.#producer.group(select()?.brokerName ?? group.brokerName);
      } catch {
        // enter() asks the selector again, and refuses the call with its error.
      }
      return group.share;
    };
    const enter = (): void => {
      let placed: SendQueue;
      try {
        topic.refresh();
        if (wanted === null) topic.rotation(message.priority).moveTo(group.brokerName);
        placed = topic.place(select(), message.priority);
      } catch (thrown) {
        this.#producer.refuse(unplaced, asLedgerError(thrown));
        this.#buffer.release(group.share, sizeBytes, count);
        return;
      }
      const target = this.#producer.group(placed.queue.brokerName);
      this.#buffer.move(group.share, target.share, sizeBytes, count);
      this.#producer.enqueue(topic, placed, target, wanted === null, unplaced);
    };

    if (this.#buffer.take(group.share, sizeBytes, count)) enter();
    else if (mayWait) {
      pending.calledAt ??= this.#clock.monotonicMs();
      const expire = (error: LedgerError): void => this.#producer.refuse(unplaced, error);
      this.#buffer.wait(group.share, { sizeBytes, count, calledAt: pending.calledAt, destination, enter, expire });
    } else throw this.#full(group.share);
  }

  /** Until the route is known, the topic itself counts as the destination. @throws LedgerError BUSY */
  awaitRoute(topic: ProducerTopic, given: Unplaced): void {
    const unplaced = forWaiting(given);
    const { share } = topic;
    const hasCapacity = this.#buffer.take(share, unplaced.sizeBytes, countOf(unplaced));
    if (!hasCapacity && unplaced.oneWay) throw this.#full(share);
    if (!hasCapacity) this.#buffer.countWaiting(share);
    const goOn = (error: LedgerError | null): void => {
      try {
        if (error === null) this.submit(topic, unplaced, true);
        else this.#producer.refuse(unplaced, error);
      } catch (thrown) {
        this.#producer.refuse(unplaced, asLedgerError(thrown));
      }
    };
    const [sizeBytes, count] = hasCapacity ? [unplaced.sizeBytes, countOf(unplaced)] : [0, 0];
    const calledAt = this.#clock.monotonicMs();
    unplaced.pending.calledAt = calledAt;
    topic.unrouted.add({
      calledAt,
      settle: (error) => this.#buffer.handOver(share, sizeBytes, count, () => goOn(error)),
    });
  }

  #full(share: BufferShare): LedgerError {
    return new LedgerError('BUSY', `the send buffer is full: ${this.#buffer.fullText(share)}`);
  }
}
