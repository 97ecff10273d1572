import type { GatewayLimits } from './limits.ts';

/**
 * Unanswered requests are limited by their kind, so that none can displace another. Pulls and pops may be parked, and
 * so may the waits for the ends and events of jobs. Sends, heartbeats and commits are among the others.
 */
export class RequestKind {
  readonly name: string;
  readonly maxPending: number;
  readonly #maxWaiting: number;
  /** Unanswered requests of this kind in one session. */
  pending = 0;

  /**
   * @param isParked such a kind may have twice as many unanswered requests as may wait. Otherwise idle queues would
   * leave no capacity for reading further queues
   */
  constructor(name: string, { maxConnectionRequests }: GatewayLimits, isParked: boolean) {
    this.name = name;
    this.#maxWaiting = maxConnectionRequests;
    this.maxPending = isParked ? 2 * maxConnectionRequests : maxConnectionRequests;
  }

  /** Whether the request that was admitted last must be answered at once, although it asks to wait. */
  get mayNotWait(): boolean {
    return this.pending > this.#maxWaiting;
  }
}
