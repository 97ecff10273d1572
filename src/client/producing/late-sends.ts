import type { FlowWindow } from '../connections/flow-window.ts';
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
 * default.
 * It does not drop at once, because the peak may end soon after its first late batch.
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

  /** The sends until that time wait for a leader. */
  missedLeader(untilMs: number): void {
    this.#leaderMissedMs = untilMs;
  }

  /**
   * @param isThrottled the batch has waited for a quota
   * @returns how long the first message of the batch has waited, if that is too long; otherwise null
   */
  judge(batch: Pick<OutBatch, 'deadlineAt' | 'callerTimeoutMs'>, nowMs: number, isThrottled: boolean): number | null {
    const { deliveryTimeoutMs, lingerMs } = this.#settings;
    const calledMs = batch.deadlineAt - deliveryTimeoutMs;
    const waitedMs = nowMs - calledMs;
    const isOverloaded = nowMs - this.#lastLateMs <= CALM_MS;
    // A wait for a quota or for a leader begins no overload, and may take the whole time.
    if (!isOverloaded && (isThrottled || calledMs <= this.#leaderMissedMs))
      return waitedMs > this.#longestWaitMs(deliveryTimeoutMs) ? waitedMs : null;

    if (!isOverloaded) this.#firstLateMs = nowMs;
    const longestMs = this.#longestWaitMs(Math.min(deliveryTimeoutMs, batch.callerTimeoutMs ?? deliveryTimeoutMs));
    const shortestMs = Math.min(longestMs, lingerMs + OVERLOADED_WAIT_MS);
    if (waitedMs <= Math.max(longestMs - (nowMs - this.#firstLateMs), shortestMs)) return null;
    this.#lastLateMs = nowMs;
    return waitedMs;
  }

  #longestWaitMs(timeoutMs: number): number {
    return timeoutMs - this.#window.reserveMs(timeoutMs);
  }
}
