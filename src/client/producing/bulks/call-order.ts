import type { Clock } from '../../../io/clock.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import type { Router } from '../../connections/router.ts';
import { PRODUCER_DEFAULTS } from '../../options.ts';
import { nameOf } from '../../typed/typed-topic.ts';
import type { AnyMessage, SendResult } from '../../types.ts';
import { Bulk, type BulkItem, type BulkLoad, type BulkTarget } from './bulk.ts';

/** The fields of a message that decide which other messages it must not overtake. Nothing has checked them yet. */
type Keyed = Pick<AnyMessage, 'topic' | 'orderingKey' | 'dedupKey' | 'queue'>;

/** Resolves when a call has no unsent messages: with null, or with the error of those that it has given up. */
type Sending = Promise<LedgerError | null>;

/** The last job with a deduplication key that is not answered yet. */
interface Unanswered {
  readonly priority: number;
  /** What it has to wait for; null: nothing. */
  readonly earlier: Sending | null;
  /** Resolves when it and all earlier jobs of its key are answered. */
  readonly answered: Sending;
}

/** What the bulks of a client have in common. */
export interface ClientBulks extends BulkLoad {
  /** One for each call with unsent messages. */
  readonly sendings: Set<Sending>;
}

export interface OrderedTarget extends BulkTarget {
  /** The application chooses the queues, by any field. */
  readonly hasSelector: boolean;
  /** The call sends nothing before this resolves, and later calls with its keys wait, too. */
  readonly ready?: Promise<null>;
}

/**
 * Keeps the order of the calls of one producer, or of a client's job queues, although a bulk is sent in parts. A call
 * that shares a key with unsent messages waits until their call has sent all, and fails if that gives up. Other calls
 * go ahead.
 */
export class CallOrder {
  readonly #clock: Clock;
  readonly #router: Router;
  readonly #ofClient: ClientBulks;
  /** By topic and key: the last call that has unsent messages. */
  readonly #lastSendings = new Map<string, Sending>();
  readonly #sendings = new Set<Sending>();
  /** By topic and deduplication key. */
  readonly #unanswered = new Map<string, Unanswered>();

  constructor(clock: Clock, router: Router, ofClient: ClientBulks) {
    this.#clock = clock;
    this.#router = router;
    this.#ofClient = ofClient;
  }

  /** One for each call with unsent messages. */
  get sendings(): ReadonlySet<Promise<unknown>> {
    return this.#sendings;
  }

  /** Whether a message must be sent with behind(). */
  holdsBack(target: OrderedTarget, item: Keyed): boolean {
    return this.#lastSendings.size > 0 && this.#earlier(target, [item]).size > 0;
  }

  /**
   * Calls `send` when the earlier calls with the keys of `item` have sent all.
   * @throws LedgerError BUSY if too many calls wait
   */
  behind<Result>(target: OrderedTarget, item: Keyed, send: () => Promise<Result>): Promise<Result> {
    return this.#after(target, this.#earlier(target, [item]), this.#keysOf(target, [item]), send);
  }

  /**
   * Keeps the order of the jobs with one deduplication key, which decides which of them stays. Each priority is a queue
   * with its own batches, so a job waits for the answers to earlier ones with another priority.
   * @throws LedgerError BUSY if too many calls wait
   */
  acrossPriorities<Result>(target: OrderedTarget, job: AnyMessage, send: () => Promise<Result>): Promise<Result> {
    const key = `${nameOf(job.topic)} ${job.dedupKey}`;
    const priority = job.priority ?? 0;
    const last = this.#unanswered.get(key);
    const earlier = (last?.priority === priority ? last.earlier : last?.answered) ?? null;
    const result = earlier === null ? send() : this.#after(target, new Set([earlier]), [], send);

    const answered = Promise.all([result.then(() => null, timeoutOf), last?.answered]).then(([failure]) => {
      if (this.#unanswered.get(key)?.answered === answered) this.#unanswered.delete(key);
      return failure;
    });
    this.#unanswered.set(key, { priority, earlier, answered });
    return result;
  }

  /** @param keys with which later calls wait for this one */
  #after<Result>(
    target: OrderedTarget,
    earlier: ReadonlySet<Sending>,
    keys: readonly string[],
    send: () => Promise<Result>,
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      const sending = failureOf(this.#admit(target, earlier)).then((failure) => {
        if (failure === null) resolve(send());
        else reject(failure);
        return failure;
      });
      void this.#hold(keys, sending);
    });
  }

  /** @returns the result of each message @throws LedgerError BUSY if too many calls wait */
  async many(target: OrderedTarget, items: readonly BulkItem[]): Promise<PromiseSettledResult<SendResult>[]> {
    const earlier = this.#admit(target, this.#earlier(target, items));
    const bulk = new Bulk(this.#clock, this.#ofClient, target, items);
    const sending =
      earlier.size === 0
        ? bulk.send()
        : failureOf(earlier).then((failure) => (failure ? bulk.giveUp(failure) : bulk.send()));

    if (bulk.sent < items.length) await this.#hold(this.#keysOf(target, items.slice(bulk.sent)), sending);
    await bulk.settled;
    return bulk.results;
  }

  /** @returns the calls to wait for */
  #admit(target: OrderedTarget, earlier: ReadonlySet<Sending>): ReadonlySet<Sending> {
    if (earlier.size > 0 && this.#sendings.size >= PRODUCER_DEFAULTS.maxWaitingSends)
      throw new LedgerError(
        'BUSY',
        `${this.#sendings.size} calls wait behind ${target.words.call}: wait for earlier calls`,
      );
    return earlier;
  }

  #earlier(target: OrderedTarget, items: readonly (Keyed | LedgerError)[]): ReadonlySet<Sending> {
    const keys = this.#lastSendings.size === 0 ? [] : this.#keysOf(target, items);
    const earlier = new Set(keys.flatMap((key) => this.#lastSendings.get(key) ?? []));
    return target.ready === undefined ? earlier : earlier.add(target.ready);
  }

  async #hold(keys: readonly string[], sending: Sending): Promise<void> {
    for (const key of keys) this.#lastSendings.set(key, sending);
    this.#sendings.add(sending);
    this.#ofClient.sendings.add(sending);

    await sending;

    this.#ofClient.sendings.delete(sending);
    this.#sendings.delete(sending);
    for (const key of keys) if (this.#lastSendings.get(key) === sending) this.#lastSendings.delete(key);
  }

  /**
   * The topic alone is the key that all its messages share, when their own keys do not tell which of them are ordered.
   */
  #keysOf(target: OrderedTarget, items: readonly (Keyed | LedgerError)[]): string[] {
    const keys = new Set<string>();
    for (const item of items) {
      if (item instanceof Error) continue;
      const { orderingKey, dedupKey, queue } = item;
      const topic = nameOf(item.topic);
      // A topic with one queue keeps the order of all messages, and a topic without a route may be one.
      if (target.hasSelector || (this.#router.topic(topic)?.queues.length ?? 1) === 1) keys.add(topic);
      if (typeof orderingKey === 'string') keys.add(`${topic} ${orderingKey}`);
      if (typeof dedupKey === 'string') keys.add(`${topic} ${dedupKey}`);
      if (queue !== undefined) keys.add(`${topic} ${queue?.brokerName} ${queue?.queueId}`);
    }
    return [...keys];
  }
}

/** The error for the jobs behind one that has failed; null if that failure says nothing about them. */
function timeoutOf(error: unknown): LedgerError | null {
  if (!(error instanceof LedgerError) || !['RETRIES_EXHAUSTED', 'OUTCOME_UNKNOWN'].includes(error.code)) return null;
  return new LedgerError('RETRIES_EXHAUSTED', 'not sent, because an earlier job with its dedupKey has failed', [error]);
}

/**
 * A call fails with the one before it. To try after that has given up would take a further timeout for each call in the
 * line.
 */
async function failureOf(earlier: ReadonlySet<Sending>): Sending {
  return (await Promise.all(earlier)).find((each) => each !== null) ?? null;
}
