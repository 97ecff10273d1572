import type { FlowWindow } from '../flow-window.ts';
import type { OutBatch } from './out-batch.ts';
import type { ProducerSettings } from './producer-settings.ts';

/** How long a send may wait behind others, once an overload has lasted. */
const OVERLOADED_WAIT_MS = 3_000;
/** An overload is over when no send was late for this time. */
const CALM_MS = 5_000;

/**
 * Decides which unsent batches of one broker group are refused, because they have waited too long behind others.
 *
 * At first a batch may wait as long as its answer can still come in time, so a short peak loses no send. The first late
 * batch shows that the peak is longer than that. Further waiting stores no more messages, and would keep the producer
 * slow long after the peak's end. So the allowed wait shrinks by a second in each second, from about 28 s to 3 s by
 * default. It does not drop at once, because a producer that catches up after an outage also has a few late batches.
 */
export class LateSends {
  readonly #settings: ProducerSettings;
  readonly #window: FlowWindow;
  /** When the first and the last batch of the latest overload were late, monotonic ms. */
  #firstLateMs = Number.NEGATIVE_INFINITY;
  #lastLateMs = Number.NEGATIVE_INFINITY;
  #leaderMissedMs = Number.NEGATIVE_INFINITY;

  constructor(settings: ProducerSettings, window: FlowWindow) {
    this.#settings = settings;
    this.#window = window;
  }

  /** The sends until that time wait for a leader, and not for an overload. So they keep their whole time limit. */
  missedLeader(untilMs: number): void {
    this.#leaderMissedMs = untilMs;
  }

  /**
   * @param isThrottled the batch waits for a quota, which is no overload. `maxQuotaWaitMs` can shorten that wait
   * @returns how long the first message of the batch has waited, if that is too long; otherwise null
   */
  judge({ deadlineAt }: Pick<OutBatch, 'deadlineAt'>, nowMs: number, isThrottled = false): number | null {
    const { deliveryTimeoutMs, callerTimeoutMs = deliveryTimeoutMs } = this.#settings;
    const calledMs = deadlineAt - deliveryTimeoutMs;
    const timeoutMs = calledMs > this.#leaderMissedMs ? callerTimeoutMs : deliveryTimeoutMs;
    const longestMs = timeoutMs - this.#window.reserveMs(timeoutMs);
    if (isThrottled || nowMs - this.#lastLateMs > CALM_MS) this.#firstLateMs = nowMs;
    const allowedMs = Math.max(longestMs - (nowMs - this.#firstLateMs), Math.min(longestMs, OVERLOADED_WAIT_MS));

    const waitedMs = nowMs - calledMs;
    if (waitedMs <= allowedMs) return null;
    this.#lastLateMs = nowMs;
    return waitedMs;
  }
}
