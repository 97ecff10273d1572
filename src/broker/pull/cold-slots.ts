import { hasFairCapacity } from '../../base/fair-share.ts';
import { LedgerError } from '../../protocol/errors.ts';

/**
 * Limits how many pulls read segment files at once. The others wait, and clients rotate, so that one backlog does not
 * delay all.
 */
export class ColdSlots {
  readonly #slots: number;
  readonly #maxWaiting: number;
  #taken = 0;
  /** Waiting pulls by client. The client that is next comes first. */
  readonly #waiting = new Map<object, (() => void)[]>();
  #waitingCount = 0;

  constructor(slots: number, maxWaiting: number) {
    this.#slots = slots;
    this.#maxWaiting = maxWaiting;
  }

  /**
   * Resolves when this client has a slot; call leave() afterwards.
   * @throws LedgerError TOO_MANY if too many pulls are waiting
   */
  async enter(client: object): Promise<void> {
    if (this.#taken < this.#slots) {
      this.#taken++;
      return;
    }
    const own = this.#waiting.get(client) ?? [];
    if (!hasFairCapacity(this.#waitingCount, own.length, this.#maxWaiting))
      throw new LedgerError(
        'TOO_MANY',
        `${this.#waitingCount} pulls are waiting for the disk, ${own.length} of them from this client, and ${this.#maxWaiting} may wait; try again, or let fewer consumers catch up at once`,
      );
    this.#waiting.set(client, own);
    this.#waitingCount++;
    await new Promise<void>((resolve) => own.push(resolve));
  }

  /**
   * Passes the slot directly to the next pull. If it were freed first, a new pull could take it too, and exceed the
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
