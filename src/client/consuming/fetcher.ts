import type { Timer } from '../../io/clock.ts';
import type { LedgerError } from '../../protocol/errors.ts';
import type { PullResponse } from '../../protocol/operations/pull.ts';
import { Op } from '../../protocol/operations.ts';
import { type ClientCore, isTransient } from '../client-core.ts';
import { ANSWER_GRACE_MS, type Link } from '../connections/link.ts';
import { ROUTE_WAIT_MS } from '../connections/router.ts';
import { Arrival, compact } from '../messages/arrival.ts';
import { type MessageRecipient, ReceivedBatch } from '../messages/message.ts';
import { backoffMs } from '../waiting/backoff.ts';
import type { ConsumerSettings } from './consumer-settings.ts';
import { pullFilter } from './message-filter.ts';
import { Pauses } from './pauses.ts';
import type { ProcessQueue } from './process-queue.ts';

/** Delays after a pull that found no leader, and after one that the leader refused. */
const REDIRECT_BACKOFF = { baseMs: 10, factor: 2, capMs: 500, jitter: true } as const;
const REFUSED_DELAY_MS = 1_000;
/** Maximum delay after an empty response that came without a long poll. */
const NOT_PARKED_DELAY_MS = 500;
/**
 * An empty response counts as a long poll after half of pullWaitMs, within these bounds: a broker may wait for less
 * than requested.
 */
const PARKED_AT_LEAST_MS = 50;
const PARKED_FOR_SURE_MS = 1_000;
/**
 * The responses for all queues share one connection. If it is too slow for their total size, all pulls time out. So a
 * queue's next pull requests half as much if a response took this long, and twice as much if it took less than half of
 * this time.
 */
const SLOW_ANSWER_MS = 2_000;
const MIN_PULL_BYTES = 16 * 1024;
/** A follower returns the messages that it has, without waiting. After this timeout, the leader is used. */
const FOLLOWER_TIMEOUT_MS = 3_000;

export interface FetcherEvents {
  arrived(queue: ProcessQueue): void;
  /** NOT_OWNER, FENCED, UNKNOWN_MEMBER: the buffered messages may belong to another member. */
  ownershipRefused(queue: ProcessQueue): void;
  /** The queue ends before our offset: a recovery lost its end (`raft recover`). */
  endLost(queue: ProcessQueue, maxOffset: number): void;
  failed(error: LedgerError): void;
}

interface Fetch {
  readonly link: Link;
  readonly atFollower: boolean;
  abandoned: boolean;
}

/** A queue's last contribution to the sums over all queues. */
interface Counted {
  messages: number;
  bytes: number;
}

/**
 * Runs one long poll at a time for each queue, at the leader of its broker group. A leader that finds the queue far
 * behind suggests a follower. The next pulls go there, until the follower sends the queue back to the leader, refuses
 * or is unreachable. An orderly consumer always reads from the leader. Pulling stops at the prefetch limits and
 * continues from `changed()`. Each queue may exceed them by one response.
 *
 * Half of the total prefetch limit is given out first come, first served. The other half is divided equally among the
 * queues, so that a topic with a large backlog cannot stop the others.
 */
export class Fetcher {
  readonly #core: ClientCore;
  readonly #settings: ConsumerSettings;
  readonly #member: string;
  readonly #events: FetcherEvents;
  readonly #pauses: Pauses;
  readonly #queues = new Set<ProcessQueue>();
  readonly #counted = new Map<ProcessQueue, Counted>();
  readonly #fetches = new Map<ProcessQueue, Fetch>();
  /** Queues that wait for a retry, and the leader term whose route does not end the wait. */
  readonly #resting = new Map<ProcessQueue, { readonly timer: Timer; readonly staleTerm: number }>();
  /** Queues that are read from a follower, with its replica id. */
  readonly #suggested = new Map<ProcessQueue, number>();
  readonly #recipient: MessageRecipient | null;
  readonly #forget: () => void;
  /** An empty response that came sooner was not a long poll. */
  readonly #shortestParkedMs: number;
  #heldMessages = 0;
  #heldBytes = 0;
  #closed = false;

  constructor(
    core: ClientCore,
    settings: ConsumerSettings,
    member: string,
    events: FetcherEvents,
    pauses = new Pauses(),
    recipient: MessageRecipient | null = null,
  ) {
    this.#recipient = recipient;
    this.#core = core;
    this.#settings = settings;
    this.#member = member;
    this.#events = events;
    this.#pauses = pauses;

    this.#shortestParkedMs = Math.max(PARKED_AT_LEAST_MS, Math.min(settings.pullWaitMs / 2, PARKED_FOR_SURE_MS));
    this.#forget = core.router.onChange(settings.filters.keys(), () => this.#routeChanged());
  }

  get heldMessages(): number {
    return this.#heldMessages;
  }
  get heldBytes(): number {
    return this.#heldBytes;
  }

  add(queue: ProcessQueue): void {
    this.#queues.add(queue);
    this.#fetch(queue);
  }

  remove(queue: ProcessQueue): void {
    this.#queues.delete(queue);
    this.#suggested.delete(queue);
    this.#awake(queue);

    const fetch = this.#fetches.get(queue);
    if (fetch !== undefined) fetch.abandoned = true;
    this.#fetches.delete(queue);
  }

  /** Messages were processed, dropped or lost. Continues the pulls that a prefetch limit had stopped. */
  changed(queue: ProcessQueue): void {
    const wasTight = this.#isTight();
    this.#count(queue);

    if (wasTight && !this.#isTight()) {
      for (const each of this.#queues) this.#fetch(each);
    } else {
      this.#fetch(queue);
    }
  }

  #count(queue: ProcessQueue): void {
    let counted = this.#counted.get(queue);
    if (counted === undefined) {
      counted = { messages: 0, bytes: 0 };
      this.#counted.set(queue, counted);
    }

    const isLost = queue.state === 'lost';
    const messages = isLost ? 0 : queue.undoneMessages;
    const bytes = isLost ? 0 : queue.heldBytes;
    this.#heldMessages += messages - counted.messages;
    this.#heldBytes += bytes - counted.bytes;

    counted.messages = messages;
    counted.bytes = bytes;
    if (isLost) this.#counted.delete(queue);
  }

  /** Whether the queue gets no further messages until some are processed. */
  isFull(queue: ProcessQueue): boolean {
    return queue.heldMessages >= this.#settings.prefetchMessagesPerQueue || this.#capacityBytes(queue) <= 0;
  }

  /** Pulls without the delay after a refusal: the reason for it may be gone. */
  retryNow(queue: ProcessQueue): void {
    this.#awake(queue);
    this.#fetch(queue);
  }

  close(): void {
    this.#closed = true;
    this.#forget();
    for (const queue of [...this.#queues]) this.remove(queue);
  }

  /** Half of the total prefetch limit is used up: each queue is limited to an equal part of the other half. */
  #isTight(): boolean {
    const { prefetchMessages, prefetchBytes } = this.#settings;
    return this.#heldMessages * 2 >= prefetchMessages || this.#heldBytes * 2 >= prefetchBytes;
  }

  /** Bytes that the queue may still prefetch; 0 or less: none. */
  #capacityBytes(queue: ProcessQueue): number {
    const { prefetchBytesPerQueue, prefetchBytes, prefetchMessages } = this.#settings;
    if (!this.#isTight()) return prefetchBytesPerQueue - queue.heldBytes;

    const parts = 2 * Math.max(1, this.#queues.size);
    if (queue.undoneMessages >= prefetchMessages / parts) return 0;
    return Math.min(prefetchBytesPerQueue, Math.ceil(prefetchBytes / parts)) - queue.heldBytes;
  }

  #mayFetch(queue: ProcessQueue): boolean {
    if (this.#closed || queue.state !== 'active' || queue.nextOffset < 0 || !this.#queues.has(queue)) return false;
    if (this.#fetches.has(queue) || this.#resting.has(queue) || this.#pauses.has(queue.queue.topic)) return false;
    if (queue.heldMessages >= this.#settings.prefetchMessagesPerQueue) return false;
    if (this.#capacityBytes(queue) > 0) return true;

    // A few remaining messages may keep whole responses in memory.
    queue.tidy(null);
    this.#count(queue);
    return this.#capacityBytes(queue) > 0;
  }

  #fetch(queue: ProcessQueue): void {
    if (!this.#mayFetch(queue)) return;

    const settings = this.#settings;
    const follower = this.#follower(queue);
    const link = follower ?? this.#core.router.leader(queue.queue.brokerName);
    if (link === null || !link.ready) {
      this.#core.router.suspect();
      this.#rest(queue, REDIRECT_BACKOFF.capMs);
      return;
    }

    const fetch: Fetch = { link, atFollower: follower !== null, abandoned: false };
    const { clock } = this.#core.io;
    const askedMs = clock.monotonicMs();
    const term = this.#core.router.term(queue.queue.brokerName);
    this.#fetches.set(queue, fetch);

    const { topic, queueId } = queue.queue;
    const maxBytes = Math.min(settings.pullBatchBytes, queue.pullBytes, this.#capacityBytes(queue));
    const freeMessages = settings.prefetchMessagesPerQueue - queue.heldMessages;
    const maxMessages = Math.min(settings.pullBatchSize, freeMessages);
    const request = {
      topic,
      queueId,
      offset: queue.nextOffset,
      maxBytes: Math.max(1, maxBytes),
      maxMessages: Math.max(1, maxMessages),
      waitMs: fetch.atFollower ? 0 : settings.pullWaitMs,
      group: settings.group,
      member: this.#member,
      epoch: queue.epoch,
      ...pullFilter(queue.filter),
      ...(fetch.atFollower ? { suggested: true } : {}),
      series: true,
    };

    const atLeader = { ms: settings.pullWaitMs + ANSWER_GRACE_MS, extension: () => this.#overdue(fetch) };
    link.request(Op.pull, request, fetch.atFollower ? FOLLOWER_TIMEOUT_MS : atLeader, (error, body, raw) => {
      if (fetch.abandoned) return;
      this.#fetches.delete(queue);
      this.#measure(queue, request.maxBytes, raw.length, clock.monotonicMs() - askedMs, error);

      if (error === null) this.#answered(queue, request.offset, askedMs, body as PullResponse, raw);
      else if (fetch.atFollower) this.#leaveFollower(queue);
      else this.#refused(queue, error, term);
    });
  }

  /**
   * A late pull stays open, because a repetition would only queue behind it. If another replica leads by now, the new
   * route abandons it.
   * @returns further ms for the answer
   */
  #overdue({ abandoned }: Fetch): number {
    if (abandoned) return 0;
    this.#core.router.suspect();
    return ANSWER_GRACE_MS;
  }

  #answered(queue: ProcessQueue, askedOffset: number, askedMs: number, body: PullResponse, raw: Uint8Array): void {
    // The buffer was cleared meanwhile, so this response starts too late: adding it would skip the dropped messages.
    if (queue.nextOffset !== askedOffset) {
      this.#fetch(queue);
      return;
    }

    const { nextOffset, batches, suggest = 0 } = body;
    if (suggest === 0 || this.#settings.ordered) this.#suggested.delete(queue);
    else this.#suggested.set(queue, suggest);

    // A broker with too many long polls, or asked not to wait, answers at once. Without a delay, all consumers would
    // overload it.
    const { clock, random } = this.#core.io;
    const isEmpty = batches.length === 0 && nextOffset === askedOffset;
    const notParked = isEmpty && clock.monotonicMs() - askedMs < this.#shortestParkedMs;
    if (notParked) this.#rest(queue, NOT_PARKED_DELAY_MS * (0.5 + random.unit() / 2));

    this.#took(queue, body, raw);
  }

  #measure(queue: ProcessQueue, askedBytes: number, gotBytes: number, tookMs: number, error: LedgerError | null): void {
    const tooLate = error?.code === 'DEADLINE_EXCEEDED' || error?.code === 'CONNECTION_LOST';
    // A long poll takes long for another reason, and returns only the few messages that have just arrived.
    const wasSlow = tookMs > SLOW_ANSWER_MS && gotBytes >= askedBytes / 2;

    if (tooLate || wasSlow) queue.pullBytes = Math.max(MIN_PULL_BYTES, Math.floor(askedBytes / 2));
    else if (gotBytes > 0 && tookMs < SLOW_ANSWER_MS / 2) queue.pullBytes *= 2;
  }

  /** Connection to the follower that the queue is read from; null: read from the leader. */
  #follower(queue: ProcessQueue): Link | null {
    const replicaId = this.#suggested.get(queue);
    if (replicaId === undefined) return null;
    const link = this.#core.router.replica(queue.queue.brokerName, replicaId);
    return link?.ready ? link : null;
  }

  /** After any error of a follower, the leader is asked: only its answer is authoritative. */
  #leaveFollower(queue: ProcessQueue): void {
    this.#suggested.delete(queue);
    this.#fetch(queue);
  }

  #took(queue: ProcessQueue, body: PullResponse, received: Uint8Array): void {
    const raw = compact(received);
    const arrival = new Arrival(raw.length);
    let added = 0;

    try {
      let at = 0;
      let openedBytes = 0;
      const receivedMs = this.#core.io.clock.monotonicMs();
      for (const { baseOffset, logTimeMs, sizeBytes, reference } of body.batches) {
        // The size limit of a pull applies to compressed data, which may grow a thousandfold. The remaining batches are
        // pulled again.
        if (openedBytes > 0 && this.#capacityBytes(queue) <= 0) break;

        const bytes = raw.subarray(at, at + sizeBytes);
        const batch = new ReceivedBatch(bytes, queue.queue, baseOffset, logTimeMs, reference);
        batch.receivedMs = receivedMs;
        batch.recipient = this.#recipient;

        added += queue.add(batch, arrival);
        this.#count(queue);
        at += sizeBytes;
        openedBytes += batch.openedBytes;
      }

      queue.tidy(arrival);
      if (at === raw.length) queue.nextOffset = Math.max(queue.nextOffset, body.nextOffset);
    } catch (error) {
      // Damaged in transit, or an unknown newer format: never skip it, pull it again.
      this.#rest(queue, REFUSED_DELAY_MS);
      this.#events.failed(error as LedgerError);
    }

    this.#count(queue);
    if (added > 0) this.#events.arrived(queue);
    this.#fetch(queue);
  }

  #refused(queue: ProcessQueue, error: LedgerError, term: number): void {
    switch (error.code) {
      case 'NOT_OWNER':
      case 'FENCED':
      case 'UNKNOWN_MEMBER':
        this.#rest(queue, REFUSED_DELAY_MS);
        this.#events.ownershipRefused(queue);
        return;
      case 'OFFSET_OUT_OF_RANGE':
        this.#events.failed(error);
        void this.#reposition(queue);
        return;
      default:
        if (isTransient(error)) {
          this.#core.router.suspect();
          const delayMs = backoffMs(REDIRECT_BACKOFF, 2, this.#core.io.random);
          if (error.code === 'NOT_LEADER') this.#rest(queue, ROUTE_WAIT_MS + delayMs, term);
          else this.#rest(queue, delayMs);
          return;
        }

        this.#events.failed(error);
        this.#rest(queue, REFUSED_DELAY_MS);
    }
  }

  /**
   * Our offset is outside the queue: retention deleted the messages there, or the queue lost its end and new offsets
   * are below ours.
   */
  async #reposition(queue: ProcessQueue): Promise<void> {
    this.#rest(queue, REFUSED_DELAY_MS);
    const { nextOffset } = queue;
    const { topic, queueId, brokerName } = queue.queue;

    try {
      const { body } = await this.#core.askLeader(brokerName, Op.queueRange, { topic, queueId, timeMs: 0 });
      const isStillBeyondEnd = nextOffset > body.maxOffset && queue.nextOffset === nextOffset;
      if (queue.nextOffset < body.minOffset) queue.nextOffset = body.minOffset;
      else if (isStillBeyondEnd && this.#queues.has(queue)) this.#events.endLost(queue, body.maxOffset);
    } catch (error) {
      this.#events.failed(error as LedgerError);
    }
  }

  /** @param staleTerm a route change that still has this term does not end the delay; -1: any route change does */
  #rest(queue: ProcessQueue, delayMs: number, staleTerm = -1): void {
    this.#awake(queue);
    // A removed queue needs no retry, and its timer would keep the process alive.
    if (!this.#queues.has(queue)) return;

    const timer = this.#core.io.clock.setTimer(delayMs, () => {
      this.#resting.delete(queue);
      this.#fetch(queue);
    });
    this.#resting.set(queue, { timer, staleTerm });
  }

  #awake(queue: ProcessQueue): void {
    const resting = this.#resting.get(queue);
    if (resting === undefined) return;
    this.#core.io.clock.clearTimer(resting.timer);
    this.#resting.delete(queue);
  }

  /** Abandons polls at a previous leader, and retries at once the queues that had no leader. */
  #routeChanged(): void {
    for (const queue of this.#queues) {
      const link = this.#core.router.leader(queue.queue.brokerName);
      if (link === null || !link.ready) continue;

      const fetch = this.#fetches.get(queue);
      if (fetch !== undefined && !fetch.atFollower && fetch.link !== link) {
        fetch.abandoned = true;
        this.#fetches.delete(queue);
      }

      const stale = this.#resting.get(queue)?.staleTerm === this.#core.router.term(queue.queue.brokerName);
      if (!this.#fetches.has(queue) && !stale) {
        this.#awake(queue);
        this.#fetch(queue);
      }
    }
  }
}
