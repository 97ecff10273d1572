/**
 * Lower limit of the window, about one batch of many small messages. A smaller window would cost more than it saves.
 */
const MIN_WINDOW_BYTES = 256 * 1024;
/** The window grows by this fraction of the answered bytes: it doubles after 8 times its size was answered. */
const GROWTH = 1 / 8;

/**
 * An answer may take this much longer than one at low load. That is enough to keep a broker and a line busy whose speed
 * varies; more unanswered bytes would only make all messages wait longer, also the small ones of other topics.
 */
const MAX_QUEUEING_MS = 200;
/** Weight of a new measurement of the time at low load, if it has grown. */
const SMOOTHING = 1 / 8;

/**
 * Limits the unanswered bytes of a connection to what the broker and the line handle in a short time. The broker's own
 * window does not consider their speed: if it was always filled, each message would wait behind 16 MiB, and on a slow
 * line no answer would come in time.
 *
 * Requests are served in their order, so an answer shows how long the unanswered bytes took at that time, and how many
 * fit into the time allowed. The window shrinks only if a frame is slow that was sent after another slow answer: a
 * short pause of the broker slows all frames in flight, but no later ones.
 */
export class SendWindow {
  readonly #timeoutMs: number;
  #bytes = Number.POSITIVE_INFINITY;
  #shrunkAtMs = Number.NEGATIVE_INFINITY;
  /** How long an answer takes when hardly any bytes are ahead of its frame. */
  #idleMs = Number.POSITIVE_INFINITY;
  /** Time of the first slow answer since the last quick one or since the window shrank; infinity if there is none. */
  #slowSinceMs = Number.POSITIVE_INFINITY;
  /** Bytes of frames that timed out and may still wait in the socket, before all others. */
  #lateBytes = 0;
  #lateAtMs = Number.NEGATIVE_INFINITY;

  /** @param timeoutMs how long an answer may take */
  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Maximum number of unanswered bytes.
   * @param socketBytes bytes that wait in the socket, including those of other senders
   */
  capacity(socketBytes: number): number {
    return this.#bytes - Math.min(socketBytes, this.#lateBytes);
  }

  /** @param unansweredBytes when the frame was sent, including the frame */
  answered(sizeBytes: number, unansweredBytes: number, sentAtMs: number, nowMs: number): void {
    // The answered frame was sent after the late ones through the same socket, so they have left it.
    if (sentAtMs > this.#lateAtMs) this.#lateBytes = 0;
    const tookMs = nowMs - sentAtMs;
    if (tookMs < this.#idleMs) this.#idleMs = tookMs;
    else if (unansweredBytes <= MIN_WINDOW_BYTES) this.#idleMs += (tookMs - this.#idleMs) * SMOOTHING;
    const allowedMs = this.#idleMs + MAX_QUEUEING_MS;
    if (tookMs <= allowedMs) {
      this.#slowSinceMs = Number.POSITIVE_INFINITY;
      this.#bytes += sizeBytes * GROWTH;
    } else if (sentAtMs < this.#slowSinceMs) this.#slowSinceMs = Math.min(this.#slowSinceMs, nowMs);
    else {
      this.#slowSinceMs = nowMs;
      this.#bytes = Math.max(MIN_WINDOW_BYTES, Math.min(this.#bytes, (unansweredBytes * allowedMs) / tookMs));
    }
  }

  /**
   * Frames that were sent together time out together and shrink the window only once.
   * @param unansweredBytes including the frame that has just timed out
   */
  timedOut(sizeBytes: number, unansweredBytes: number, nowMs: number): void {
    this.#lateBytes += sizeBytes;
    this.#lateAtMs = nowMs;
    if (nowMs - this.#shrunkAtMs < this.#timeoutMs / 2) return;
    this.#shrunkAtMs = nowMs;
    this.#bytes = Math.max(MIN_WINDOW_BYTES, Math.min(this.#bytes, unansweredBytes) / 2);
  }
}
