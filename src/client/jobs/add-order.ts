import { LedgerError } from '../../protocol/errors.ts';
import type { ClientCore } from '../client-core.ts';
import { PRODUCER_DEFAULTS } from '../options.ts';
import type { AnyMessage, Message, SendResult } from '../types.ts';
import { Bulk, type BulkLoad, type BulkTarget } from './bulk.ts';
import { copyOfJob } from './held-calls.ts';

/** The fields of a job that decide which other jobs it must not overtake. */
type Keyed = Pick<Message, 'orderingKey' | 'dedupKey' | 'queue'>;

/** Resolves when a call has no unsent jobs: with null, or with the error of those that it has given up. */
type Sending = Promise<LedgerError | null>;

/** The key that all jobs share when their own keys do not tell which of them are ordered. */
const ALL = Symbol('all jobs');
type Key = string | typeof ALL;

export interface AddTarget<Job> extends BulkTarget<Job> {
  readonly topic: string;
  /** The application chooses the queues, by any field. */
  readonly hasSelector: boolean;
}

/**
 * Keeps the order of add() and addMany() in one client, although a bulk is sent in parts. A call that shares a key with unsent jobs waits
 * until their call has sent all, and fails if that gives up. Other calls go ahead.
 */
export class AddOrder {
  readonly #core: ClientCore;
  readonly #load: BulkLoad = { weight: 0 };
  /** By topic and key: the last call that has unsent jobs. */
  readonly #lastSendings = new Map<string, Map<Key, Sending>>();
  readonly #sendings = new Set<Sending>();

  constructor(core: ClientCore) {
    this.#core = core;
  }

  /** One for each call with unsent jobs. */
  get sendings(): readonly Promise<unknown>[] {
    return [...this.#sendings];
  }

  /** Adds one job. */
  one(target: AddTarget<never>, job: AnyMessage): Promise<SendResult> {
    if (this.#sendings.size === 0 || this.#earlier(target, [job]).size === 0) return target.store(job);
    return this.#oneBehind(target, job);
  }

  async #oneBehind(target: AddTarget<never>, job: AnyMessage): Promise<SendResult> {
    const [result] = await this.many({ ...target, encode: (message: Message) => message }, [copyOfJob(job)]);
    if (result?.status === 'fulfilled') return result.value;
    throw result?.reason;
  }

  /** @returns the result of each job @throws LedgerError BUSY if too many calls wait */
  async many<Job extends Keyed>(target: AddTarget<Job>, jobs: readonly Job[]): Promise<PromiseSettledResult<SendResult>[]> {
    const earlier = this.#earlier(target, jobs);
    if (earlier.size > 0 && this.#sendings.size >= PRODUCER_DEFAULTS.maxWaitingSends)
      throw new LedgerError('BUSY', `${this.#sendings.size} calls wait behind addMany(): wait for earlier calls`);
    const bulk = new Bulk(this.#core.io.clock, this.#load, target, jobs);
    const sending = earlier.size === 0 ? bulk.send() : sendAfter(earlier, bulk);
    if (bulk.sent < jobs.length) await this.#hold(target, this.#keysOf(target, jobs.slice(bulk.sent)), sending);
    await bulk.settled;
    return bulk.results;
  }

  #earlier(target: AddTarget<never>, jobs: readonly Keyed[]): ReadonlySet<Sending> {
    const last = this.#lastSendings.get(target.topic);
    if (last === undefined) return new Set();
    return new Set(this.#keysOf(target, jobs).flatMap((key) => last.get(key) ?? []));
  }

  async #hold({ topic }: AddTarget<never>, keys: readonly Key[], sending: Sending): Promise<void> {
    const last = this.#lastSendings.get(topic) ?? new Map<Key, Sending>();
    for (const key of keys) last.set(key, sending);
    if (last.size > 0) this.#lastSendings.set(topic, last);
    this.#sendings.add(sending);
    await sending;
    this.#sendings.delete(sending);
    for (const key of keys) if (last.get(key) === sending) last.delete(key);
    if (this.#lastSendings.get(topic)?.size === 0) this.#lastSendings.delete(topic);
  }

  #keysOf({ topic, hasSelector }: AddTarget<never>, jobs: readonly Keyed[]): Key[] {
    // A topic with one queue keeps the order of all jobs, and a topic without a route may be one.
    const keys = new Set<Key>(hasSelector || (this.#core.router.topic(topic)?.queues.length ?? 1) === 1 ? [ALL] : []);
    for (const { orderingKey, dedupKey, queue } of jobs) {
      if (orderingKey !== undefined) keys.add(orderingKey);
      if (dedupKey !== undefined) keys.add(dedupKey);
      if (queue !== undefined) keys.add(`${queue?.brokerName} ${queue?.queueId}`);
    }
    return [...keys];
  }
}

/** To try after an earlier call has given up would take a further timeout for each call in the line. */
async function sendAfter<Job>(earlier: ReadonlySet<Sending>, bulk: Bulk<Job>): Sending {
  const failure = (await Promise.all(earlier)).find((each) => each !== null);
  return failure === undefined ? bulk.send() : bulk.giveUp(failure);
}
