import type { Clock } from '../../../../io/clock.ts';
import type { GroupOrder } from '../../../../protocol/operations/group-controls.ts';
import {
  MAX_LISTED_TOPICS,
  POP_CONSUMER_SILENCE_MS,
  type PopConsumerKind,
  type PopRenewRequest,
  type PopRequest,
} from '../../../../protocol/operations/pops.ts';
import type { Session } from '../../../requests/session.ts';
import { Streak } from '../../health/attempts.ts';
import { isSuspect } from '../serving/redelivery.ts';
import type { Checkpoint, DeliveryState } from '../state/checkpoints.ts';
import type { PopQueue } from '../state/pop-queue.ts';

/** Further consumers are served, but not listed. A pass over all of them takes about 1 ms. */
const MAX_CONSUMERS = 20_000;
/** A consumer that pops in a loop asks again within this time after an empty answer. */
export const POLL_GAP_MS = 5_000;

/**
 * A pop consumer, as the leader has seen it. Times are monotonic.
 *
 * There are four kinds: `handler` is a worker of LedgerMQ's client, and `manual` a program that calls pop() itself.
 * `push` and `simple` are RocketMQ's PushConsumer and SimpleConsumer. A worker over HTTP counts as `push`.
 */
export class KnownConsumer {
  readonly name: string;
  readonly address: string;
  /** null: the consumer pops through a gateway (RocketMQ's protocols, or HTTP), and has no connection of its own. */
  readonly session: Session | null;
  kind: PopConsumerKind = 'manual';
  /** Unlike other `push` consumers, it fetches nothing ahead, and sends no pop while it works. */
  isHttp = false;
  /** The topics that it pops, up to MAX_LISTED_TOPICS. A topic is removed when its consumer says that it closes. */
  readonly topics = new Set<string>();
  isOrdered = false;
  /** By topic: whether the consumer has asked for order by key or by queue (worker-orders.ts). */
  readonly orders = new Map<string, GroupOrder>();
  /** The arrival of the consumer's last pop, and how long that pop may wait for messages. */
  poppedMs = 0;
  waitMs = 0;
  /** It has sent a pop since its last delivery. */
  hasPoppedAgain = false;
  /** Without a further sign of life, it is listed until then. */
  presentUntilMs = 0;
  /** Numbers of messages: those that it got, has acknowledged, and still had when their invisible time ended. */
  delivered = 0;
  acknowledged = 0;
  expired = 0;
  /** When the first expired message was counted. */
  expiredMs = 0;
  /** First attempts that have failed since its last acknowledgement. */
  readonly failures: Streak = new Streak();
  /** The last suspect that it got (../serving/redelivery.ts). */
  suspect: { readonly queue: PopQueue; readonly offset: number } | null = null;
  /** The delivery of a suspect is proposed. */
  isGettingSuspect = false;

  constructor(name: string, address: string, session: Session | null) {
    this.name = name;
    this.address = address;
    this.session = session;
  }

  /** @returns the function to call when the delivery is applied or has failed */
  reserveSuspect(): () => void {
    this.isGettingSuspect = true;
    return () => {
      this.isGettingSuspect = false;
    };
  }

  isPresent(nowMs: number): boolean {
    return nowMs < this.presentUntilMs && this.session?.closed !== true;
  }

  /** A worker says when it closes. Until then it may pop again, however long it has been paused. */
  get isOpenWorker(): boolean {
    return this.kind === 'handler' && this.topics.size > 0 && this.session?.closed === false;
  }
}

/**
 * The pop consumers of each group, and which of them has each delivery. Operators see them in the description of a
 * group, and a redelivery asks whether the last consumer has died. This is only the leader's memory: a new leader
 * learns of a consumer with its next pop or renewal, and of its deliveries when it renews them.
 */
export class ConsumerRegistry {
  /** Called when a consumer gets or renews a delivery. `closed-workers.ts` learns from it which workers have jobs. */
  onHeld: ((consumer: KnownConsumer, group: string) => void) | null = null;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** By group, then by connection, or by the id that a gateway has given. */
  readonly #byGroup = new Map<string, Map<Session | string, KnownConsumer>>();
  /** The consumer of each delivery. An entry goes with the last checkpoint of its delivery. */
  #holders = new WeakMap<DeliveryState, KnownConsumer>();
  #size = 0;
  #sweepMs = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** Records a pop, and returns its consumer. */
  popped(session: Session, request: PopRequest, maxWaitMs: number): KnownConsumer {
    const { group, topic, waitMs, ordered, consumer: said } = request;
    const nowMs = this.#clock.monotonicMs();
    const key = said?.id ?? session;
    const consumer = this.#byGroup.get(group)?.get(key) ?? this.#add(group, key, said?.address ?? '');
    consumer.kind = said?.kind ?? 'manual';
    consumer.isHttp = said?.isHttp === true;
    // A worker over HTTP counts as present for the invisible time of its job, which can be hours. It pops only when
    // that job is done, so that time ends here. Otherwise a worker that stops would stay listed for those hours.
    if (consumer.isHttp) consumer.presentUntilMs = 0;
    consumer.isOrdered = ordered;
    consumer.poppedMs = nowMs;
    consumer.waitMs = Math.min(waitMs, maxWaitMs);
    consumer.hasPoppedAgain = true;
    if (consumer.topics.size < MAX_LISTED_TOPICS) consumer.topics.add(topic);
    this.#expect(consumer, consumer.waitMs);
    return consumer;
  }

  /** Records a worker's renewal. While all its handlers are busy, that is all that a new leader hears of it. */
  working(session: Session, group: string, topic: string): void {
    const known = this.#byGroup.get(group)?.get(session);
    const consumer = known ?? this.#add(group, session, '');
    if (known === undefined) {
      consumer.kind = 'handler';
      consumer.poppedMs = this.#clock.monotonicMs();
    }
    if (consumer.topics.size < MAX_LISTED_TOPICS) consumer.topics.add(topic);
    this.#expect(consumer, 0);
  }

  /** Records the renewal of a worker over HTTP. @returns undefined if the renewal is from another kind of consumer */
  workingOverHttp({ group, topic, httpWorker }: PopRenewRequest): KnownConsumer | undefined {
    if (httpWorker === undefined) return undefined;

    const known = this.#byGroup.get(group)?.get(httpWorker.id);
    const consumer = known ?? this.#add(group, httpWorker.id, httpWorker.address);
    if (known === undefined) consumer.poppedMs = this.#clock.monotonicMs();
    consumer.kind = 'push';
    consumer.isHttp = true;
    if (consumer.topics.size < MAX_LISTED_TOPICS) consumer.topics.add(topic);
    this.#expect(consumer, 0);
    return consumer;
  }

  /** Records that the consumer has the messages of a checkpoint now. */
  delivered(consumer: KnownConsumer, queue: PopQueue, checkpoint: Checkpoint, invisibleMs: number): void {
    consumer.delivered += checkpoint.left;
    consumer.hasPoppedAgain = false;
    this.#hold(consumer, queue, checkpoint);
    // A consumer may be silent while it works, so it stays listed for the invisible time, or until its connection
    // closes. A consumer of RocketMQ has no connection here, so it would stay listed long after a crash, and gets no
    // such time. A worker over HTTP gets the time all the same, because it need not send anything during a job.
    if (consumer.session !== null || consumer.isHttp) this.#expect(consumer, invisibleMs);
  }

  /**
   * Records that a consumer has extended the invisible time of a message.
   * @param holder of the delivery before the change; undefined if an earlier leader made it
   */
  kept(
    holder: KnownConsumer | undefined,
    session: Session,
    queue: PopQueue,
    checkpoint: Checkpoint,
    invisibleMs: number,
  ): void {
    const consumer = holder?.session === null ? holder : (this.#byGroup.get(queue.group)?.get(session) ?? holder);
    if (consumer === undefined) return;
    this.#hold(consumer, queue, checkpoint);
    this.#expect(consumer, invisibleMs);
  }

  /** Records that the invisible time of some messages has ended while the consumer held them. */
  expired(consumer: KnownConsumer, count: number): void {
    if (consumer.expired === 0) consumer.expiredMs = this.#clock.monotonicMs();
    consumer.expired += count;
  }

  /** The consumer of this connection has closed. */
  ended(session: Session, group: string, topic: string): void {
    const consumer = this.#byGroup.get(group)?.get(session);
    consumer?.orders.delete(topic);
    if (consumer?.topics.delete(topic) === true && consumer.topics.size === 0) consumer.presentUntilMs = 0;
  }

  holderOf({ delivery }: Checkpoint): KnownConsumer | undefined {
    return this.#holders.get(delivery);
  }

  /**
   * Called for a checkpoint whose invisible time has ended: whether its consumer has died, or is alive and has chosen
   * not to acknowledge the messages.
   *
   * In doubt, the consumer counts as dead. If that is wrong, the last attempt is merely repeated. The opposite mistake
   * would make dead letters of messages that the consumer had fetched, but never ran (../serving/redelivery.ts).
   */
  hasDied(checkpoint: Checkpoint): boolean {
    const holder = this.holderOf(checkpoint);
    if (holder?.kind === 'manual') return holder.session?.closed !== false;
    if (holder?.kind === 'simple')
      return !holder.hasPoppedAgain || this.#clock.monotonicMs() > holder.poppedMs + holder.waitMs + POLL_GAP_MS;
    // The messages of the other kinds are renewed as long as the consumer responds.
    return true;
  }

  /** Whether the consumer has a suspect, or is about to get one. It then gets no second one. */
  holdsSuspect(consumer: KnownConsumer, logTimeMs: number): boolean {
    if (consumer.isGettingSuspect || consumer.suspect === null) return consumer.isGettingSuspect;
    const { queue, offset } = consumer.suspect;
    for (const checkpoint of queue.checkpoints.values())
      if (
        checkpoint.baseOffset === offset &&
        checkpoint.invisibleUntilMs > logTimeMs &&
        this.holderOf(checkpoint) === consumer
      )
        return true;
    consumer.suspect = null;
    return false;
  }

  /** The groups that may have consumers. */
  groups(): string[] {
    return [...this.#byGroup.keys()];
  }

  of(group: string): KnownConsumer[] {
    const nowMs = this.#clock.monotonicMs();
    return [...(this.#byGroup.get(group)?.values() ?? [])].filter((consumer) => consumer.isPresent(nowMs));
  }

  /** The present consumers, and also the workers that are connected but silent, such as paused ones. */
  withPaused(group: string): KnownConsumer[] {
    const nowMs = this.#clock.monotonicMs();
    return [...(this.#byGroup.get(group)?.values() ?? [])].filter(
      (consumer) => consumer.isPresent(nowMs) || consumer.isOpenWorker,
    );
  }

  /** Forgets the consumers that are gone, unless that was done a short time ago. */
  sweep(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#sweepMs) return;
    this.#sweepMs = nowMs + POLL_GAP_MS;
    for (const [group, consumers] of this.#byGroup) {
      for (const [key, consumer] of consumers)
        if (!consumer.isPresent(nowMs) && !consumer.isOpenWorker && consumers.delete(key)) this.#size--;
      if (consumers.size === 0) this.#byGroup.delete(group);
    }
  }

  clear(): void {
    this.#byGroup.clear();
    this.#holders = new WeakMap();
    this.#size = 0;
  }

  #add(group: string, key: Session | string, address: string): KnownConsumer {
    this.sweep();
    const consumer =
      typeof key === 'string'
        ? new KnownConsumer(key, address, null)
        : new KnownConsumer(key.clientId, key.address, key);
    if (this.#size >= MAX_CONSUMERS) return consumer;
    this.#byGroup.set(
      group,
      (this.#byGroup.get(group) ?? new Map<Session | string, KnownConsumer>()).set(key, consumer),
    );
    this.#size++;
    return consumer;
  }

  #hold(consumer: KnownConsumer, queue: PopQueue, { delivery, baseOffset }: Checkpoint): void {
    this.#holders.set(delivery, consumer);
    this.onHeld?.(consumer, queue.group);
    if (isSuspect(delivery.deaths)) consumer.suspect = { queue, offset: baseOffset };
  }

  /** Lists the consumer as present for this time, and for the usual silence after it. */
  #expect(consumer: KnownConsumer, withinMs: number): void {
    consumer.presentUntilMs = Math.max(
      consumer.presentUntilMs,
      this.#clock.monotonicMs() + withinMs + POP_CONSUMER_SILENCE_MS,
    );
  }
}
