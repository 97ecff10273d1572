import type { AtFeatureLevel } from '../../../admin/settings/state/feature-level.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { StateLimits } from '../../../limits.ts';
import type { PopQueue } from './pop-queue.ts';

/** The room that apply has below feature level 10, in total and for one group and queue. */
const ROOM_BELOW_V10 = { inAll: 262_144, inQueue: 32_768 } as const;

/** A number for each queue, and their sum. */
class QueueCounts {
  readonly #byQueue = new Map<PopQueue, number>();
  total = 0;

  of(queue: PopQueue | undefined): number {
    return (queue && this.#byQueue.get(queue)) ?? 0;
  }

  set(queue: PopQueue, count: number): void {
    this.total += count - this.of(queue);
    if (count > 0) this.#byQueue.set(queue, count);
    else this.#byQueue.delete(queue);
  }

  dropIf(isDropped: (queue: PopQueue) => boolean): void {
    for (const queue of this.#byQueue.keys()) if (isDropped(queue)) this.set(queue, 0);
  }
}

/**
 * Bounds the memory that order by key and fairness use. All groups and queues share two limits: one on the messages
 * that wait before a cursor, and one on the keys in the leader's indexes. In a queue without room, the keys of later
 * messages stay unknown, so these messages must wait, too.
 *
 * Apply depends only on the first limit, because only the leader knows keys. The counts follow from the queues, and are
 * not saved.
 */
export class WaitingRoom {
  readonly #tables: AtFeatureLevel;
  readonly #messages = new QueueCounts();
  readonly #keys = new QueueCounts();

  constructor(tables: AtFeatureLevel) {
    this.#tables = tables;
  }

  get messageCount(): number {
    return this.#messages.total;
  }

  /** Whether the room of a queue may depend on other queues. */
  get isScarce(): boolean {
    if (2 * this.#keys.total >= StateLimits.maxPopKeys) return true;
    if (this.#isLarge) return 2 * this.messageCount >= StateLimits.maxPopWaiting;
    return ROOM_BELOW_V10.inAll - this.messageCount <= ROOM_BELOW_V10.inQueue;
  }

  get #isLarge(): boolean {
    return this.#tables.featureLevel >= LevelOf.fairKeys;
  }

  /** Number of further messages that may wait in a queue. */
  messagesFor(queue: PopQueue | undefined): number {
    const inQueue = queue?.waiting.size ?? 0;
    if (this.#isLarge)
      return Math.max(inQueue === 0 ? 1 : 0, shareOf(StateLimits.maxPopWaiting, inQueue, this.messageCount));
    return Math.max(
      0,
      Math.min(ROOM_BELOW_V10.inQueue - inQueue, shareOf(ROOM_BELOW_V10.inAll, inQueue, this.messageCount)),
    );
  }

  /** Number of further keys that the index of a queue may have. */
  keysFor(queue: PopQueue | undefined): number {
    const inQueue = this.#keys.of(queue);
    return Math.max(inQueue === 0 ? 1 : 0, shareOf(StateLimits.maxPopKeys, inQueue, this.#keys.total));
  }

  /** Call it after each change of the queue's waiting messages. */
  update(queue: PopQueue): void {
    this.#messages.set(queue, queue.waiting.size);
  }

  noteKeys(queue: PopQueue, count: number): void {
    this.#keys.set(queue, count);
  }

  drop(queue: PopQueue): void {
    this.#messages.set(queue, 0);
    this.#keys.set(queue, 0);
  }

  dropIf(isDropped: (queue: PopQueue) => boolean): void {
    this.#messages.dropIf(isDropped);
    this.#keys.dropIf(isDropped);
  }
}

/**
 * With a backlog, each queue takes all that it may. So a queue gets no more than what stays free for the others: of
 * 100, the first queue gets 50, and the second 25.
 */
const shareOf = (max: number, inQueue: number, inAll: number): number => Math.ceil((max - inAll - inQueue) / 2);
