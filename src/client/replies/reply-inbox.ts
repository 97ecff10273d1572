import { LedgerError } from '../../protocol/errors.ts';
import { Property } from '../../protocol/properties.ts';
import { type ClientCore, isRetried } from '../client-core.ts';
import { PullConsumer } from '../consuming/pull-consumer.ts';
import type { ReceivedMessage } from '../messages/message.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import { formatReplyAddress } from './reply-address.ts';

/** How long a pull waits for replies. An inbox ends when no request has used it for this time. */
export const IDLE_MS = 10_000;
/**
 * Minimum duration of an attempt that makes no progress, so that a broker that refuses or cannot park pulls is not
 * flooded.
 */
const MIN_ATTEMPT_MS = 100;

/** A request that waits for its reply. */
export interface Waiter {
  /** The inbox will see every reply from now on. @param address the value of the request's property */
  send(address: string): void;
  replied(reply: ReceivedMessage): void;
  failed(error: unknown): void;
}

/**
 * Receives one client's replies from one queue of a reply topic. It notes the end of the queue before its first request
 * is sent, and reads on from there by offset. So no reply is too early, and a change of the leader loses none. The
 * brokers keep no state for it.
 */
export class ReplyInbox {
  readonly #core: ClientCore;
  readonly #topic: string;
  readonly #reader: PullConsumer;
  readonly #tag: string;
  readonly #onEnded: () => void;
  readonly #waiters = new Map<string, Waiter>();
  /** null until its end is known. */
  #queue: MessageQueue | null = null;
  #offset = 0;
  #nextNumber = 0;
  #usedMs = 0;

  /** @param onEnded called when it has stopped reading, and must get no more requests */
  constructor(core: ClientCore, topic: string, onEnded: () => void) {
    const { random } = core.io;
    this.#core = core;
    this.#topic = topic;
    this.#reader = new PullConsumer(core);
    this.#tag = Array.from({ length: 3 }, () => random.u32().toString(36).padStart(7, '0')).join('');
    this.#onEnded = onEnded;
  }

  /**
   * Whether further requests should use another queue: this one is gone or drained, or has no leader while another has.
   */
  get isOutdated(): boolean {
    const queue = this.#queue;
    return (
      queue !== null &&
      !this.#bestQueues().some(
        ({ brokerName, queueId }) => queueId === queue.queueId && brokerName === queue.brokerName,
      )
    );
  }

  /** @returns the function that removes the waiter */
  add(waiter: Waiter): () => void {
    const number = String(this.#nextNumber++);
    this.#waiters.set(number, waiter);
    this.#usedMs = this.#core.io.clock.monotonicMs();
    if (this.#nextNumber === 1) void this.#run();
    else if (this.#queue !== null) this.#send(this.#queue, number, waiter);
    return () => this.#waiters.delete(number);
  }

  #send({ brokerName, queueId }: MessageQueue, number: string, waiter: Waiter): void {
    waiter.send(formatReplyAddress({ tag: this.#tag, number, queueId, brokerName }));
  }

  async #run(): Promise<void> {
    const { clock } = this.#core.io;
    try {
      while (this.#waiters.size > 0 || clock.monotonicMs() - this.#usedMs < IDLE_MS) {
        const nextMs = clock.monotonicMs() + MIN_ATTEMPT_MS;
        const hasProgressed = await (this.#queue === null ? this.#open() : this.#pull(this.#queue)).catch(unlessFinal);
        if (!hasProgressed && clock.monotonicMs() < nextMs) await this.#core.sleep(nextMs - clock.monotonicMs());
      }
      this.#onEnded();
    } catch (error) {
      this.#onEnded();
      for (const waiter of [...this.#waiters.values()]) waiter.failed(error);
    }
  }

  async #open(): Promise<boolean> {
    const { router, requestTimeoutMs, io } = this.#core;
    await router.findToSend(this.#topic, requestTimeoutMs);
    const queues = this.#bestQueues();
    const queue = queues[io.random.u32() % queues.length];
    if (queue === undefined)
      throw new LedgerError('NO_PERMISSION', `${this.#topic} has no writable queue (perm) for replies`);
    this.#offset = (await this.#reader.range(queue)).maxOffset;
    this.#queue = queue;
    for (const [number, waiter] of this.#waiters) this.#send(queue, number, waiter);
    return true;
  }

  /** @returns whether the offset has advanced */
  async #pull(queue: MessageQueue): Promise<boolean> {
    const from = this.#offset;
    const { messages, nextOffset } = await this.#reader.pull(queue, from, { filter: this.#tag, waitMs: IDLE_MS });
    this.#offset = nextOffset;
    for (const reply of messages)
      if (reply.decodable) this.#waiters.get(reply.property(Property.replyNumber) ?? '')?.replied(reply);
    return nextOffset > from;
  }

  /** The writable queues whose leader is connected; all writable ones if none is. */
  #bestQueues(): readonly MessageQueue[] {
    const { router } = this.#core;
    const queues = router.topic(this.#topic)?.queues ?? [];
    if (router.groupCount === 1) return queues;
    const reachable = queues.filter(({ brokerName }) => router.leader(brokerName)?.ready);
    return reachable.length > 0 ? reachable : queues;
  }
}

/** Rethrows an error unless a later attempt may succeed. Each request ends that wait by its own timeout. */
function unlessFinal(error: LedgerError): false {
  if (error instanceof LedgerError && (isRetried(error) || error.retry === 'same')) return false;
  throw error;
}
