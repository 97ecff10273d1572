import { isWithinShare } from '../../base/fair-share.ts';
import { ProducerCore, type SendDetails } from '../../client/producing/producer-core.ts';
import { producerSettings } from '../../client/producing/producer-settings.ts';
import type { SendResult } from '../../client/types.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { checkForeignTag } from '../../protocol/properties.ts';
import type { GatewayCluster } from './cluster.ts';
import type { OutgoingMessage } from './message-fields.ts';
import { RecentSends } from './recent-sends.ts';

/**
 * Bytes of messages that wait for the brokers, of one topic and of all. The topics of one broker group get only a share
 * of all.
 */
const TOPIC_BYTES = 16 * 1024 * 1024;
const MAX_BYTES = 256 * 1024 * 1024;
/** A client has sent its message again and given up by then. */
const DELIVERY_MS = 10_000;
/** The default time limit of RocketMQ's clients for one attempt. */
const CALLER_TIMEOUT_MS = 3_000;
const IDLE_MS = 60_000;

interface Sender {
  readonly producer: ProducerCore;
  usedMs: number;
}

/** All that this gateway sends with one login. */
interface Login {
  readonly byTopic: Map<string, Sender>;
  readonly recent: RecentSends;
}

/**
 * Sends with one producer for each login and topic. The messages of all clients share batches, and a topic whose broker
 * group is down or whose namespace has used up its quota does not hold up the others.
 */
export class Senders {
  readonly #logins = new Map<GatewayCluster, Login>();
  #bytes = 0;
  /** By the broker groups of a topic. */
  readonly #bytesTo = new Map<string, number>();

  /** @param name of the message, unique among all clients. Sent again under the same name, it is stored once */
  sendOnce(cluster: GatewayCluster, name: string, outgoing: OutgoingMessage): Promise<SendResult> {
    return this.#login(cluster).recent.once(name, () => this.send(cluster, outgoing));
  }

  /** Messages for one queue are stored in the order of these calls. */
  send(cluster: GatewayCluster, outgoing: OutgoingMessage): Promise<SendResult> {
    const { message } = outgoing;
    return this.#withProducer(cluster, message.topic, message.body.length, (producer) =>
      producer.sendWith(message, detailsOf(outgoing)),
    );
  }

  /** Stores all messages or none, one after the other in one queue. */
  sendBatch(cluster: GatewayCluster, topic: string, batch: readonly OutgoingMessage[]): Promise<SendResult[]> {
    const messages = batch.map(({ message }) => message);
    const sizeBytes = messages.reduce((sum, { body }) => sum + body.length, 0);
    return this.#withProducer(cluster, topic, sizeBytes, (producer) =>
      producer.sendBatch(messages, undefined, batch.map(detailsOf)),
    );
  }

  /** Waits for the sends that have begun. */
  async close(): Promise<void> {
    const senders = [...this.#logins.values()].flatMap(({ byTopic }) => [...byTopic.values()]);
    await Promise.all(senders.map(({ producer }) => producer.close()));
  }

  async #withProducer<T>(
    cluster: GatewayCluster,
    topic: string,
    sizeBytes: number,
    send: (producer: ProducerCore) => Promise<T>,
  ): Promise<T> {
    const placement = cluster.core.router.topic(topic)?.route.placement;
    const groups = placement?.map(({ brokerName }) => brokerName).join(', ') ?? 'topics without a route';
    const waitingBytes = this.#bytesTo.get(groups) ?? 0;
    if (this.#bytes + sizeBytes > MAX_BYTES || !isWithinShare(waitingBytes, sizeBytes, this.#bytes, MAX_BYTES)) {
      const waiting = `messages with ${waitingBytes} bytes wait for ${groups}, and this gateway holds at most ${MAX_BYTES} for all broker groups`;
      throw new LedgerError('BUSY', `${waiting}: send slower. \`ledgermq cluster status\` shows groups that are down`);
    }
    this.#count(groups, sizeBytes);
    try {
      return await send(this.#producer(cluster, topic));
    } finally {
      this.#count(groups, -sizeBytes);
    }
  }

  #count(groups: string, sizeBytes: number): void {
    this.#bytes += sizeBytes;
    const waitingBytes = (this.#bytesTo.get(groups) ?? 0) + sizeBytes;
    if (waitingBytes > 0) this.#bytesTo.set(groups, waitingBytes);
    else this.#bytesTo.delete(groups);
  }

  #producer(cluster: GatewayCluster, topic: string): ProducerCore {
    const { byTopic } = this.#login(cluster);
    const { io, router, tracing } = cluster.core;
    const nowMs = io.clock.monotonicMs();
    let sender = byTopic.get(topic);
    if (sender === undefined) {
      closeIdle(byTopic, nowMs - IDLE_MS);
      const settings = producerSettings({
        maxBufferedBytes: TOPIC_BYTES,
        maxWaitingSends: 0,
        deliveryTimeoutMs: DELIVERY_MS,
      });
      sender = { producer: new ProducerCore(io, router, settings, tracing), usedMs: nowMs };
      sender.producer.tagCheck = checkForeignTag;
      byTopic.set(topic, sender);
    }
    sender.usedMs = nowMs;
    return sender.producer;
  }

  #login(cluster: GatewayCluster): Login {
    let login = this.#logins.get(cluster);
    if (login === undefined) {
      login = { byTopic: new Map(), recent: new RecentSends(() => cluster.core.io.clock.monotonicMs()) };
      this.#logins.set(cluster, login);
      cluster.onClose(() => this.#logins.delete(cluster));
    }
    return login;
  }
}

function detailsOf({ properties, bornTimeMs, isHalf, isOneWay }: OutgoingMessage): SendDetails {
  const callerTimeoutMs = isOneWay === true ? Number.POSITIVE_INFINITY : CALLER_TIMEOUT_MS;
  return { properties, bornTimeMs, isHalf, callerTimeoutMs };
}

function closeIdle(byTopic: Map<string, Sender>, beforeMs: number): void {
  for (const [topic, { producer, usedMs }] of byTopic) {
    if (usedMs >= beforeMs || !producer.idle) continue;
    byTopic.delete(topic);
    void producer.close();
  }
}
