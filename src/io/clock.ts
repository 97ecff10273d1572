/** An armed one-shot timer. Only the clock that created it uses its content. */
export type Timer = { readonly timer: unique symbol } | object;

/**
 * Source of time. Only the Node implementation of this interface asks the operating system for the time,
 * so that the whole broker can run in simulated time.
 */
export interface Clock {
  /** Wall clock, integer ms since 1970. It may jump forwards and backwards, so it must not be used to order events. */
  wallMs(): number;
  /** Monotonic clock, fractional ms, for timeouts and latencies. */
  monotonicMs(): number;
  /** Calls back once, `delayMs` (>= 0) from now or later. */
  setTimer(delayMs: number, callback: () => void): Timer;
  /** Disarms the timer. Does nothing if it has fired or was cleared. */
  clearTimer(timer: Timer): void;
  /**
   * Calls back at the end of this turn of the event loop, after the sockets that were ready in it. Used to send one
   * write group and one frame with acknowledgements per turn. In a busy process the call can come some turns later;
   * calls keep their order.
   */
  defer(callback: () => void): void;
}
