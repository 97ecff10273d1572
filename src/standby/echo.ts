/**
 * Following the log shows only that the store leads from the serving site to the standby. A promotion needs the way
 * back, which a copied bucket, a missing right or a wrong key breaks. So each standby replica writes *calls*, which are
 * numbered by its wall clock. The serving leader repeats the newest number that it can read in its history's status:
 * the *echo*.
 */
import type { BrokerConfig } from '../config.ts';
import type { Clock, Timer } from '../io/clock.ts';
import type { ObjectStore } from '../io/object-store.ts';
import { folderOf } from './register.ts';

const CALL_MS = 120_000;
/** One call may get lost. */
const HEARD_MS = 2.5 * CALL_MS;
const RETRY_MS = 5_000;
const LISTEN_MS = 30_000;
/**
 * Calls further from the present are ignored, so that a clock that was once wrong hides no later ones. Older ones are
 * deleted.
 */
const WINDOW_MS = 3_600_000;
const NUMBER_DIGITS = 15;

const callsOf = (config: BrokerConfig, caller: string): string =>
  `${folderOf(config)}/calls-${caller}/${config.brokerName}`;
const nameOf = (number: number): string => String(Math.round(number)).padStart(NUMBER_DIGITS, '0');

/** The standby replica's part. Each call is a new object, since a bucket may forbid overwriting. */
export class Caller {
  /** Why the last call was not written; '': it was. */
  error = '';
  readonly #store: ObjectStore;
  readonly #clock: Clock;
  readonly #folder: string;
  #echo: number | undefined;
  #pruneAtMs = 0;
  #timer: Timer | null = null;
  #isClosed = false;

  constructor(store: ObjectStore, clock: Clock, config: BrokerConfig) {
    this.#store = store;
    this.#clock = clock;
    this.#folder = callsOf(config, config.clusterId);
  }

  start(): void {
    void this.#call();
  }

  close(): void {
    this.#isClosed = true;
    if (this.#timer !== null) this.#clock.clearTimer(this.#timer);
  }

  /** @param echo of the newest status. A new leader begins with 0, and a status that 0.5.0 has stored has none */
  echoed(echo: number | undefined): void {
    this.#echo = echo === 0 ? (this.#echo ?? 0) : echo;
  }

  /** undefined: the other site gives no echo. */
  get isHeard(): boolean | undefined {
    return this.#echo === undefined ? undefined : this.#clock.wallMs() - this.#echo < HEARD_MS;
  }

  async #call(): Promise<void> {
    try {
      await this.#store.put(`${this.#folder}/${nameOf(this.#clock.wallMs())}`, Buffer.from('{}'));
      this.error = '';
      // A bucket may forbid deleting.
      if (!this.#isClosed) this.#prune().catch(() => undefined);
    } catch (error) {
      this.error = (error as Error).message;
    }
    if (!this.#isClosed)
      this.#timer = this.#clock.setTimer(this.error === '' ? CALL_MS : RETRY_MS, () => void this.#call());
  }

  async #prune(): Promise<void> {
    if (this.#clock.monotonicMs() < this.#pruneAtMs) return;
    this.#pruneAtMs = this.#clock.monotonicMs() + WINDOW_MS;
    const oldest = nameOf(this.#clock.wallMs() - WINDOW_MS);
    for (const name of await this.#store.list(this.#folder))
      if (name < oldest) await this.#store.delete(`${this.#folder}/${name}`);
  }
}

/** The serving leader's part. */
export class Listener {
  /** Number of the newest call that it has read; 0: none. */
  echo = 0;
  /** Why the last look has failed; '': it has not. */
  error = '';
  readonly #store: ObjectStore;
  readonly #clock: Clock;
  readonly #folder: string;
  #dueMs = 0;

  constructor(store: ObjectStore, clock: Clock, config: BrokerConfig) {
    this.#store = store;
    this.#clock = clock;
    this.#folder = callsOf(config, config.standbyOf);
  }

  /** Looks for a new call, if that is due. Never rejects. */
  async poll(): Promise<void> {
    if (this.#clock.monotonicMs() < this.#dueMs) return;
    this.#dueMs = Number.POSITIVE_INFINITY;
    const nowMs = this.#clock.wallMs();

    try {
      const names = await this.#store.list(this.#folder, nameOf(nowMs - WINDOW_MS));
      const newest = names.findLast((name) => Number(name) < nowMs + WINDOW_MS);
      const isNew = newest !== undefined && Number(newest) !== this.echo;
      // Only reading it shows that this site has the other one's key.
      if (isNew && (await this.#store.get(`${this.#folder}/${newest}`)) !== null) this.echo = Number(newest);
      this.error = '';
    } catch (error) {
      this.error = (error as Error).message;
    }
    this.#dueMs = this.#clock.monotonicMs() + (nowMs - this.echo < CALL_MS ? LISTEN_MS : RETRY_MS);
  }
}
