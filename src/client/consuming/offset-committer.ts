import type { Timer } from '../../io/clock.ts';
import { ERRORS, errorCodeOf, LedgerError } from '../../protocol/errors.ts';
import { itemError } from '../../protocol/item-errors.ts';
import { MAX_OFFSETS_PER_COMMIT } from '../../protocol/operations/offsets.ts';
import { Op, type ResponseBody } from '../../protocol/operations.ts';
import type { ClientCore } from '../client-core.ts';
import type { ProcessQueue } from './process-queue.ts';
import { OWNERSHIP } from './send-back.ts';

export interface OffsetCommitterOptions {
  readonly group: string;
  readonly member: string;
  readonly intervalMs: number;
}

export interface OffsetCommitterEvents {
  ownershipRefused(queue: ProcessQueue): void;
  /** The broker refuses commits until an operator acts. */
  failed(error: LedgerError): void;
}

/** Stores the offsets of processed messages: at the brokers, or in a store of a broadcasting member. */
export interface OffsetKeeper {
  start(): void;
  /** Stores the final offsets. */
  close(timeoutMs: number): Promise<void>;
}

interface Round {
  readonly brokerName: string;
  readonly epoch: number;
  readonly queues: ProcessQueue[];
  readonly offsets: number[];
}

/**
 * Commits changed offsets every interval, with one request for each leader and epoch, or several if one is too small.
 * Each broker group has its own round in flight: a group without a leader must not delay the commits of the others.
 */
export class OffsetCommitter implements OffsetKeeper {
  readonly #core: ClientCore;
  readonly #options: OffsetCommitterOptions;
  readonly #queues: ReadonlyMap<string, ProcessQueue>;
  readonly #events: OffsetCommitterEvents;
  #timer: Timer | null = null;
  /** Rounds in flight, by brokerName. */
  readonly #busy = new Map<string, Promise<void>>();
  #closed = false;

  constructor(
    core: ClientCore,
    options: OffsetCommitterOptions,
    queues: ReadonlyMap<string, ProcessQueue>,
    events: OffsetCommitterEvents,
  ) {
    this.#core = core;
    this.#options = options;
    this.#queues = queues;
    this.#events = events;
  }

  start(): void {
    if (this.#closed) return;
    this.#timer = this.#core.io.clock.setTimer(this.#options.intervalMs, () => {
      for (const brokerName of this.#brokerNames()) {
        if (this.#busy.has(brokerName)) continue;
        const round = this.#commit(brokerName, this.#core.requestTimeoutMs).finally(() =>
          this.#busy.delete(brokerName),
        );
        this.#busy.set(brokerName, round);
      }
      this.start();
    });
  }

  /** Commits the offset of one queue now. Also resolves if that fails. */
  async commitNow(queue: ProcessQueue): Promise<void> {
    if (this.#closed || queue.released) return;
    const round = {
      brokerName: queue.queue.brokerName,
      epoch: queue.epoch,
      queues: [queue],
      offsets: [queue.doneOffset],
    };
    await this.#send(round, this.#core.requestTimeoutMs);
  }

  async close(timeoutMs: number): Promise<void> {
    this.#closed = true;
    if (this.#timer !== null) this.#core.io.clock.clearTimer(this.#timer);
    await Promise.all([...this.#brokerNames()].map((brokerName) => this.#commitLast(brokerName, timeoutMs)));
  }

  async #commitLast(brokerName: string, timeoutMs: number): Promise<void> {
    const { clock } = this.#core.io;
    const deadlineAt = clock.monotonicMs() + timeoutMs;
    const busy = this.#busy.get(brokerName);
    if (busy !== undefined) await this.#core.within(busy, timeoutMs);
    await this.#commit(brokerName, Math.max(1, deadlineAt - clock.monotonicMs()));
  }

  #brokerNames(): Set<string> {
    return new Set([...this.#queues.values()].map(({ queue }) => queue.brokerName));
  }

  async #commit(brokerName: string, timeoutMs: number): Promise<void> {
    await Promise.all(this.#rounds(brokerName).map((round) => this.#send(round, timeoutMs)));
  }

  #rounds(brokerName: string): Round[] {
    const full: Round[] = [];
    const rounds = new Map<number, Round>();
    for (const queue of this.#queues.values()) {
      if (queue.queue.brokerName !== brokerName) continue;
      const offset = queue.doneOffset;
      // The release of a queue included its final offset.
      if (offset < 0 || offset === queue.committedOffset || queue.state === 'lost' || queue.released) continue;
      const round = rounds.getOrInsert(queue.epoch, { brokerName, epoch: queue.epoch, queues: [], offsets: [] });
      round.queues.push(queue);
      round.offsets.push(offset);
      if (round.queues.length < MAX_OFFSETS_PER_COMMIT) continue;
      full.push(round);
      rounds.delete(queue.epoch);
    }
    return [...full, ...rounds.values()];
  }

  async #send({ brokerName, epoch, queues, offsets }: Round, timeoutMs: number): Promise<void> {
    const { group, member } = this.#options;
    const request = {
      group,
      member,
      epoch,
      offsets: queues.map(({ queue: { topic, queueId } }, i) => ({ topic, queueId, offset: offsets[i] as number })),
    };
    let body: ResponseBody<'offsetCommit'>;
    try {
      ({ body } = await this.#core.askLeader(brokerName, Op.offsetCommit, request, timeoutMs));
    } catch (error) {
      // No leader, or the request was rejected: the next round commits these offsets, and a heartbeat triggers the
      // rejoin.
      if (error instanceof LedgerError && isLasting(error) && !this.#closed) this.#events.failed(error);
      return;
    }
    const full = ERRORS.TOO_MANY.number;
    if (body.errors.includes(full) && !this.#closed)
      this.#events.failed(itemError(body, full, `cannot commit the offsets of ${group}`));
    queues.forEach((queue, i) => {
      const error = body.errors[i] ?? 0;
      if (error === 0) queue.committedOffset = Math.max(queue.committedOffset, offsets[i] as number);
      else if (OWNERSHIP.has(errorCodeOf(error)) && !this.#closed) this.#events.ownershipRefused(queue);
    });
  }
}

const isLasting = ({ code, causes }: LedgerError): boolean => code === 'TOO_MANY' || causes.some(isLasting);
