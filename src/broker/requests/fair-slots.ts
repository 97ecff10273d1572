import { hasFairCapacity } from '../../base/fair-share.ts';
import type { LedgerError } from '../../protocol/errors.ts';

/**
 * Makes the error for a request that cannot wait any more.
 * @param own how many of the waiting requests are from the refused client
 */
type Refusal = (waiting: number, own: number) => LedgerError;

/**
 * Limits how many requests of a kind run at once, such as pulls that read segment files. The others wait, and clients
 * rotate, so that one client's backlog does not delay all.
 */
export class FairSlots {
  readonly #slots: number;
  readonly #maxWaiting: number;
  readonly #refusal: Refusal;
  #taken = 0;
  /** Waiting requests by client. The client that is next comes first. */
  readonly #waiting = new Map<object, (() => void)[]>();
  #waitingCount = 0;

  constructor(slots: number, maxWaiting: number, refusal: Refusal) {
    this.#slots = slots;
    this.#maxWaiting = maxWaiting;
    this.#refusal = refusal;
  }

  /**
   * Resolves when this client has a slot; call leave() afterwards.
   * @throws LedgerError the refusal, if too many requests are waiting
   */
  async enter(client: object): Promise<void> {
    if (this.#taken < this.#slots) {
      this.#taken++;
      return;
    }
    const own = this.#waiting.get(client) ?? [];
    if (!hasFairCapacity(this.#waitingCount, own.length, this.#maxWaiting))
      throw this.#refusal(this.#waitingCount, own.length);
    this.#waiting.set(client, own);
    this.#waitingCount++;
    await new Promise<void>((resolve) => own.push(resolve));
  }

  /**
   * Passes the slot directly to the next request. If it were freed first, a new one could take it too, and exceed the
   * limit.
   */
  leave(): void {
    const [first] = this.#waiting;
    if (first === undefined) {
      this.#taken--;
      return;
    }
    const [client, own] = first;
    const next = own.shift();
    this.#waiting.delete(client);
    if (own.length > 0) this.#waiting.set(client, own);
    this.#waitingCount--;
    next?.();
  }
}
