import type { ClientCore } from '../client-core.ts';
import type { Listeners } from './listeners.ts';

/** Shorter than the 30 s after which Kubernetes kills a process by default, so that its log names the cause. */
const WARN_AFTER_MS = 20_000;
/**
 * A listener may await a promise of close() that the program has stored, and each would wait for the other for ever. No
 * message depends on the listeners, so this wait can have a limit.
 */
const LISTENERS_MS = 25_000;
/** Without releaseTimeoutMs: how long close() waits for a broker's answer that no running handler depends on. */
const LAST_ANSWER_MS = 5_000;

export const lastAnswerMs = (releaseTimeoutMs: number): number =>
  Number.isFinite(releaseTimeoutMs) ? releaseTimeoutMs : LAST_ANSWER_MS;

/**
 * The waits of one close() for the program's own code. Together they take at most releaseTimeoutMs, which by default is
 * no limit: a message that was handed on while its handler ran would be processed twice, and out of order.
 */
export class ClosingWaits {
  readonly #core: ClientCore;
  readonly #group: string;
  readonly #untilMs: number;

  constructor(core: ClientCore, { group, releaseTimeoutMs }: { group: string; releaseTimeoutMs: number }) {
    this.#core = core;
    this.#group = group;
    this.#untilMs = core.io.clock.monotonicMs() + releaseTimeoutMs;
  }

  /** @param what names the work in the warning about a long wait */
  async for(what: string, work: Promise<unknown>, mostMs = Number.POSITIVE_INFINITY): Promise<void> {
    const { io, warnings } = this.#core;
    const text = `close() of consumer group ${this.#group} has waited ${WARN_AFTER_MS / 1_000} s for ${what}`;
    const timer = io.clock.setTimer(WARN_AFTER_MS, () => warnings.warn(`slow close of ${this.#group}`, () => text));
    await this.#core.within(work, Math.max(0, Math.min(mostMs, this.#untilMs - io.clock.monotonicMs())));
    io.clock.clearTimer(timer);
  }

  forListeners(listeners: Listeners): Promise<void> {
    return this.for('a call of onError or onExpired', listeners.idle(), LISTENERS_MS);
  }
}
