/** While requests queue, the window grows by this fraction of what was answered. Otherwise it grows by all of it. */
const GROWTH = 1 / 8;
/** An answer that takes up to this many times as long as one at low load has not queued: the times vary that much. */
const IDLE_MARGIN = 1.5;
/**
 * The longest time that a window aims at. With many clients, each takes the queue of the others for the time at low
 * load, and they would lengthen it for each other without end.
 */
const LONGEST_MS = 2_000;
/** Weight of a new measurement of the time at low load, if it has grown. */
const SMOOTHING = 1 / 8;
/** A request needs this many times as long as the last answers took, because their times vary. */
const ANSWER_MARGIN = 4;
/** Bounds for that time, as parts of the request's whole time limit. */
const RESERVE = { least: 1 / 20, most: 1 / 2 } as const;

export interface WindowBounds {
  readonly least: number;
  readonly first: number;
  /** The most that may queue at the broker. What is on its way to a distant broker and back does not count. */
  readonly most: number;
  /**
   * An answer may take this much longer than one at low load. It must be enough to keep a broker busy whose speed
   * varies. More would only make all other requests wait longer, also those of workers and other clients.
   */
  readonly queueingMs: number;
}

/**
 * Limits what a client has unanswered at a broker to what the broker and the line handle in a short time. The surplus
 * of a peak then waits in the client, where it delays no worker, and costs the broker nothing if its time runs out.
 * Sends have such a window, counted in bytes. Lookups and waits for results each have one, counted in requests.
 *
 * Requests are served in their order, so an answer shows how long the unanswered ones took at that time, and how many
 * fit into the time allowed. For example, 1 MB takes 1 s, an idle broker answers in 4 ms, and sends may queue for
 * 200 ms: the window becomes 206 KB. It shrinks only if answers stay slow, because a short pause of the broker slows
 * all requests in flight, but no later ones.
 */
export class FlowWindow {
  readonly #bounds: WindowBounds;
  #size: number;
  /** How long an answer takes when hardly anything is ahead of its request. */
  #idleMs = Number.POSITIVE_INFINITY;
  /** The quickest answer of all. Unlike the time above, it contains no queue of other clients. */
  #tripMs = Number.POSITIVE_INFINITY;
  /** How long the last answer took that no single pause has delayed. */
  #answerMs = 0;
  /** When the last slow answer came, and how long it took. Requests that were in flight beside it do not count. */
  #slowAtMs = Number.NEGATIVE_INFINITY;
  #slowMs = 0;

  constructor(bounds: WindowBounds) {
    this.#bounds = bounds;
    this.#size = bounds.first;
  }

  get size(): number {
    return this.#size;
  }

  /**
   * The time that a request must have left to be worth sending. Under a lasting peak, the oldest request would otherwise
   * always leave just before its deadline: the broker would do all the work, and each caller would get an error.
   * @param timeoutMs the whole time limit of the request
   */
  reserveMs(timeoutMs: number): number {
    return Math.min(Math.max(ANSWER_MARGIN * this.#answerMs, RESERVE.least * timeoutMs), RESERVE.most * timeoutMs);
  }

  /**
   * @param unanswered when the request was sent, including its own size
   * @param servedBefore the size of earlier requests that were served too, but whose times are unknown
   */
  answered(size: number, unanswered: number, sentAtMs: number, nowMs: number, servedBefore = 0): void {
    const { least, queueingMs } = this.#bounds;
    const tookMs = nowMs - sentAtMs;
    const wasAlone = unanswered <= Math.max(size, least);
    this.#tripMs = Math.min(this.#tripMs, tookMs);
    if (tookMs < this.#idleMs) this.#idleMs = tookMs;
    else if (wasAlone) this.#idleMs += (tookMs - this.#idleMs) * SMOOTHING;

    const allowedMs = Math.min(IDLE_MARGIN * this.#idleMs + queueingMs, LONGEST_MS);
    const followsSlow = sentAtMs >= this.#slowAtMs && sentAtMs < this.#slowAtMs + this.#slowMs;
    if (tookMs <= allowedMs) {
      // A cheap request can overtake slow ones, so its answer does not show that those have become quick.
      if (followsSlow) return;
      this.#answerMs = tookMs;
      // A window that is hardly used has not shown that a larger one would be answered in time.
      if (2 * unanswered >= this.#size) this.#grow(size + servedBefore, unanswered, tookMs);
      return;
    }

    if (sentAtMs >= this.#slowAtMs) {
      this.#slowAtMs = nowMs;
      this.#slowMs = tookMs;
    }
    // After a pause, the answers to all requests in flight would have come together.
    const isTrickling = nowMs - this.#slowAtMs > LONGEST_MS;
    if (!followsSlow && !isTrickling) return;
    this.#answerMs = tookMs;
    this.#size = Math.max(least, Math.min(this.#size, (unanswered * allowedMs) / tookMs));
  }

  #grow(served: number, unanswered: number, tookMs: number): void {
    const hasQueued = tookMs > IDLE_MARGIN * this.#tripMs;
    const onTheWay = hasQueued ? (unanswered * this.#tripMs) / tookMs : unanswered;
    this.#size = Math.min(
      this.#bounds.most + onTheWay,
      this.#size + Math.min(served, unanswered) * (hasQueued ? GROWTH : 1),
    );
  }
}
