import type { ClientIo } from '../connections/link.ts';
import type { Router } from '../connections/router.ts';
import type { ProducerOptions } from '../options.ts';
import type { Tracing } from '../tracing/tracing.ts';
import type { MessageQueueSelector } from '../types.ts';
import { BufferPool } from './buffer-pool.ts';
import { CallOrder, type ClientBulks } from './bulks/call-order.ts';
import { ProducerCore } from './producer-core.ts';
import { type ProducerSettings, producerSettings } from './producer-settings.ts';

/** A core that was idle for this long is closed when another one is returned. */
const MAX_IDLE_MS = 60_000;
const MAX_IDLE_CORES = 1_024;

/**
 * The cores with which the producers of a client send. A producer has a core only while some of its sends are
 * unsettled; then the next producer can use it. So a producer that is created for one request and never closed leaves
 * nothing behind, neither here nor at the brokers, which remember each core.
 */
export class ProducerPool {
  readonly #io: ClientIo;
  readonly #router: Router;
  readonly #tracing: Tracing | null;
  readonly #buffers = new BufferPool();
  readonly #bulks: ClientBulks = { weight: 0, sendings: new Set() };
  /** Busy and idle ones. */
  readonly #cores = new Set<ProducerCore>();
  /** In the order of their last use. */
  readonly #idle: { readonly core: ProducerCore; readonly sinceMs: number }[] = [];
  #refusing: ProducerCore | null = null;
  #closed = false;

  constructor(io: ClientIo, router: Router, tracing: Tracing | null = null) {
    this.#io = io;
    this.#router = router;
    this.#tracing = tracing;
  }

  /** Number of cores. It grows only with the number of producers that send at the same time. */
  get size(): number {
    return this.#cores.size;
  }

  /** One for each call whose messages have not all reached a core yet. */
  get sendings(): ReadonlySet<Promise<unknown>> {
    return this.#bulks.sendings;
  }

  newOrder(): CallOrder {
    return new CallOrder(this.#io.clock, this.#router, this.#bulks);
  }

  /**
   * Returns the same object as an idle core with equal settings, if there is one: take() compares by identity.
   * Selectors may differ, because a function that is written in the call is a new one each time.
   * @throws LedgerError BAD_REQUEST
   */
  settings(options: ProducerOptions, sendsJobs: boolean): ProducerSettings {
    const settings = producerSettings(options, sendsJobs);
    return this.#idle.findLast(({ core }) => isSame(core.settings, settings))?.core.settings ?? settings;
  }

  /** A core that refuses every send with CLOSED. */
  get refusing(): ProducerCore {
    if (this.#refusing === null) {
      this.#refusing = this.#made(producerSettings({}));
      void this.#refusing.close();
    }
    return this.#refusing;
  }

  /** The caller must return the core with give() when everything that was sent with it has settled. */
  take(settings: ProducerSettings, selector: MessageQueueSelector): ProducerCore {
    if (this.#closed) return this.refusing;
    const core = this.#takeIdle(settings) ?? this.#added(settings);
    core.selector = selector;
    return core;
  }

  #takeIdle(settings: ProducerSettings): ProducerCore | undefined {
    const at = this.#idle.findLastIndex(({ core }) => core.settings === settings);
    if (at < 0) return undefined;
    return (at === this.#idle.length - 1 ? this.#idle.pop() : this.#idle.splice(at, 1)[0])?.core;
  }

  #added(settings: ProducerSettings): ProducerCore {
    const core = this.#made(settings);
    this.#cores.add(core);
    return core;
  }

  give(core: ProducerCore): void {
    if (this.#closed) return;
    const nowMs = this.#io.clock.monotonicMs();
    this.#idle.push({ core, sinceMs: nowMs });
    const oldest = this.#idle[0];
    if (oldest === undefined || (this.#idle.length <= MAX_IDLE_CORES && nowMs - oldest.sinceMs < MAX_IDLE_MS)) return;
    this.#idle.shift();
    this.#cores.delete(oldest.core);
    void oldest.core.close();
  }

  /** Rejects further sends and waits until the others have settled, for up to deliveryTimeoutMs. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#idle.length = 0;
    await Promise.all(Array.from(this.#cores, (core) => core.close()));
    this.#cores.clear();
  }

  #made(settings: ProducerSettings): ProducerCore {
    return new ProducerCore(this.#io, this.#router, settings, this.#tracing, this.#buffers);
  }
}

function isSame(a: object, b: object): boolean {
  const names = Object.keys(a) as (keyof typeof a)[];
  return names.every((name) => {
    const one: unknown = a[name];
    const other: unknown = b[name];
    return (
      name === 'messageQueueSelector' ||
      Object.is(one, other) ||
      (typeof one === 'object' && one !== null && isSame(one, other as object))
    );
  });
}
