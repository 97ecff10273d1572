import type { Clock } from '../../../io/clock.ts';
import { asLedgerError, type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import { isTransient } from '../../client-core.ts';
import { epochMsOf } from '../../options/point-in-time.ts';
import type { AnyMessage, Message, SendResult } from '../../types.ts';

/*
 * The weight of a message estimates its cost: 1, and 1 for each KiB. A message whose delay differs from that of the
 * message before it needs a batch of its own.
 */
const BYTES_PER_WEIGHT = 1_024;
const OWN_BATCH_WEIGHT = 8;
/** The weight of one part. Two parts are under way, so that the brokers work while an answer travels. */
const PART = { least: 8, first: 1_024, most: 4_096 } as const;
/**
 * A part should be stored within this share of its timeout, and within a second, because other sends wait behind it.
 */
const AIM = { shareOfTimeout: 1 / 8, mostMs: 1_000 } as const;

/** Refusals that the remaining messages would get, too. */
const COMMON_FAILURES: ReadonlySet<ErrorCode> = new Set([
  'RETRIES_EXHAUSTED',
  'BUSY',
  'CLOSED',
  'NO_ROUTE',
  'TOPIC_NOT_FOUND',
  'SECOND_GROUP',
  'NO_PERMISSION',
  'AUTHENTICATION_FAILED',
]);

/** An encoded message or job, or the reason why it could not be encoded. */
export type BulkItem = Message | LedgerError;

/** How the messages of a bulk reach their queues. */
export interface BulkTarget {
  /** For errors. */
  readonly words: { readonly call: string; readonly item: string };
  readonly timeoutMs: number;
  store(message: AnyMessage): Promise<SendResult>;
}

/** The weight that all bulks of a client have under way. */
export interface BulkLoad {
  weight: number;
}

/**
 * Sends the messages of one call in parts. The timeout of a message begins when it is sent, so a part must be small
 * enough to be stored in time: its size follows the speed of the parts before it.
 */
export class Bulk {
  /** One for each message; complete when `settled` has resolved. */
  readonly results: PromiseSettledResult<SendResult>[];
  readonly #clock: Clock;
  readonly #load: BulkLoad;
  readonly #target: BulkTarget;
  readonly #items: readonly BulkItem[];
  #sent = 0;
  #partWeight = 0;
  #failure: LedgerError | null = null;
  #lastPart: Promise<void> = Promise.resolve();

  constructor(clock: Clock, load: BulkLoad, target: BulkTarget, items: readonly BulkItem[]) {
    this.#clock = clock;
    this.#load = load;
    this.#target = target;
    this.#items = items;
    this.results = new Array(items.length);
  }

  /** The number of messages that the producer has got. */
  get sent(): number {
    return this.#sent;
  }

  /**
   * Sends the first part at once.
   * @returns when no message waits any more: null, or the error of the messages that were given up
   */
  async send(): Promise<LedgerError | null> {
    // Many calls at the same time begin with small parts.
    this.#partWeight = Math.max(PART.least, Math.min(PART.first, PART.most - this.#load.weight));
    while (this.#sent < this.#items.length) {
      if (this.#failure !== null) return this.giveUp(notSent(this.#target, this.#failure));
      const before = this.#lastPart;
      const part = this.#sendPart();
      this.#lastPart = before.then(() => part);
      if (this.#sent < this.#items.length) await before;
    }
    return null;
  }

  /** Fails the messages that were not sent. */
  giveUp(reason: LedgerError): LedgerError {
    this.results.fill({ status: 'rejected', reason }, this.#sent);
    return reason;
  }

  /** Resolves when the messages that were sent so far have their results. */
  get settled(): Promise<void> {
    return this.#lastPart;
  }

  async #sendPart(): Promise<void> {
    const first = this.#sent;
    const sends: Promise<SendResult>[] = [];
    let weight = 0;
    let before: Message | undefined;
    while (this.#sent < this.#items.length && weight < this.#partWeight) {
      try {
        const message = this.#items[this.#sent++] as BulkItem;
        if (message instanceof Error) throw message;
        weight += weightOf(message, before ?? message);
        before = message;
        sends.push(this.#target.store(message));
      } catch (error) {
        sends.push(Promise.reject(asLedgerError(error)));
      }
    }
    const sentMs = this.#clock.monotonicMs();
    this.#load.weight += weight;
    const results = await Promise.allSettled(sends);
    this.#load.weight -= weight;
    this.#adapt(weight, this.#clock.monotonicMs() - sentMs);
    for (const [at, result] of results.entries()) {
      this.results[first + at] = result;
      if (result.status === 'rejected' && isCommon(result.reason)) this.#failure ??= result.reason;
    }
  }

  #adapt(weight: number, tookMs: number): void {
    const aimMs = Math.min(AIM.mostMs, this.#target.timeoutMs * AIM.shareOfTimeout);
    const fitting = (weight * aimMs) / Math.max(1, tookMs);
    this.#partWeight = Math.max(PART.least, Math.min(fitting, 2 * this.#partWeight, PART.most));
  }
}

function weightOf(message: Message, before: Message): number {
  const { body, delayMs, deliverAt, delayTimeLevel } = message;
  const sharesBatch =
    delayMs === before.delayMs &&
    Object.is(epochMsOf(deliverAt), epochMsOf(before.deliverAt)) &&
    delayTimeLevel === before.delayTimeLevel;
  // The producer has not checked the body yet.
  return (sharesBatch ? 1 : OWN_BATCH_WEIGHT) + Math.floor((body?.length ?? 0) / BYTES_PER_WEIGHT);
}

function isCommon(error: unknown): error is LedgerError {
  return error instanceof LedgerError && (COMMON_FAILURES.has(error.code) || isTransient(error));
}

/** The code must not leave open whether the message is stored. */
function notSent({ words: { call, item } }: BulkTarget, cause: LedgerError): LedgerError {
  const code = COMMON_FAILURES.has(cause.code) ? cause.code : 'RETRIES_EXHAUSTED';
  return new LedgerError(
    code,
    `the ${item} was not sent, because an earlier ${item} of ${call} has failed: ${cause.detail}`,
    [cause],
  );
}
