import type { Clock } from '../../io/clock.ts';
import type { Random } from '../../io/random.ts';
import { Perm } from '../../protocol/perm.ts';
import type { KnownTopic } from '../connections/router.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import type { SendQueue } from './send-queue.ts';

/**
 * The common queue changes after `everyMs`, which is long beside a write group and short beside a job's wait. A
 * producer's first batches rotate, so that the few jobs of a script still reach all queues.
 */
export const COMMON_QUEUE = { everyMs: 32, afterBatches: 64 } as const;

/**
 * Round robin for unkeyed messages, from a random queue on. It stays on a queue until the batch of that queue closes
 * (full, or sent at the end of the turn), so that a few queues get large batches. Groups that are slow or fail are
 * skipped while others are available.
 *
 * Jobs prefer the *common queue* of the broker group whose turn it is. The wall clock selects that queue, so all
 * producers agree on it without a message. Say that twelve web servers add one job each, and a worker takes them all.
 * From eight queues, that delivery would cost each replica eight checkpoints, and the worker eight ranges. From the
 * common queue it costs one. A producer whose clock is wrong, or that still has a batch in that queue, only loses this
 * saving. Messages of streams always rotate, because their consumers share the work by queue.
 */
export class QueueRotation {
  readonly #random: Random;
  readonly #admits: (brokerName: string) => boolean;
  readonly #clock: Pick<Clock, 'wallMs'> | null;
  #choices: readonly MessageQueue[] = [];
  #queues: readonly SendQueue[] = [];
  #byBrokerName = new Map<string, SendQueue[]>();
  #brokerNames: readonly string[] = [];
  #batches = 0;
  #next = 0;
  #current: SendQueue | null = null;

  /** @param clock selects the common queue; null: there is none */
  constructor(random: Random, admits: (brokerName: string) => boolean, clock: Pick<Clock, 'wallMs'> | null) {
    this.#random = random;
    this.#admits = admits;
    this.#clock = clock;
  }

  /** The queues among which a selector chooses. */
  get choices(): readonly MessageQueue[] {
    return this.#choices;
  }

  update(known: KnownTopic, queueOf: (queue: MessageQueue) => SendQueue): void {
    this.#choices = known.queues;
    const queues = known.queues.map(queueOf);
    if (this.#queues.length === 0) this.#next = Math.floor(this.#random.unit() * queues.length);
    this.#queues = (known.route.perm & Perm.write) === 0 ? [] : queues;
    this.#byBrokerName = Map.groupBy(this.#queues, ({ queue }) => queue.brokerName);
    this.#brokerNames = [...this.#byBrokerName.keys()];
    this.#current = null;
  }

  /** The queue for the next unkeyed message; null if no queue is writable. */
  current(): SendQueue | null {
    this.#current ??= this.#orCommon(this.#choose(null) ?? this.#advance());
    return this.#current;
  }

  /** @param next the queue whose turn it is */
  #orCommon(next: SendQueue | null): SendQueue | null {
    if (next === null || this.#clock === null || ++this.#batches <= COMMON_QUEUE.afterBatches) return next;

    const ofGroup = this.#byBrokerName.get(next.queue.brokerName) as SendQueue[];
    const common = ofGroup[Math.floor(this.#clock.wallMs() / COMMON_QUEUE.everyMs) % ofGroup.length];
    return common?.pending.length === 0 ? common : next;
  }

  /** The broker groups that have writable queues. */
  get brokerNames(): readonly string[] {
    return this.#brokerNames;
  }

  /** Continues in this broker group, if it has a writable queue. */
  moveTo(brokerName: string): void {
    for (let i = 0; i < this.#queues.length && this.#current?.queue.brokerName !== brokerName; i++)
      this.#current = this.#advance();
  }

  /** Called when the batch of a queue is full. */
  closed(queue: SendQueue): void {
    if (this.#current === queue) this.#current = null;
  }

  /**
   * Called at the end of a turn, when batches are sent. If the in-flight window of the current queue is full, or its
   * batch lingers, the queue stays current and collects more messages.
   * @param now monotonic, ms
   * @returns whether a queue stays current
   */
  turnEnded(lingerMs: number, now: number): boolean {
    const current = this.#current;
    if (current?.peek(lingerMs, now)) this.#current = null;
    return this.#current !== null;
  }

  /** A queue of another group, for a batch that this group rejected; null if no other group is available. */
  elsewhere(brokerName: string): SendQueue | null {
    return this.#choose(brokerName);
  }

  #choose(except: string | null): SendQueue | null {
    for (let i = 0; i < this.#queues.length; i++) {
      const queue = this.#advance() as SendQueue;
      const { brokerName } = queue.queue;
      if (brokerName !== except && this.#admits(brokerName)) return queue;
    }
    return null;
  }

  #advance(): SendQueue | null {
    if (this.#queues.length === 0) return null;
    const queue = this.#queues[this.#next % this.#queues.length] as SendQueue;
    this.#next = (this.#next + 1) % this.#queues.length;
    return queue;
  }
}
