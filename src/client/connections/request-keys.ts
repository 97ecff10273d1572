import type { Random } from '../../io/random.ts';
import { operationOf, type RequestOp } from '../../protocol/operations.ts';
import type { RequestKey } from '../../protocol/request-key.ts';

/**
 * Assigns keys to requests, by which brokers detect a repeated request. Each key also tells them which earlier requests
 * are finished.
 */
export class RequestKeys {
  readonly #random: Random;
  /** Random id of this client; 0 until the first request. */
  #client = 0;
  #next = 1;
  /** Numbers of unfinished requests, in ascending order. */
  readonly #open = new Set<number>();

  constructor(random: Random) {
    this.#random = random;
  }

  /** @returns null if the operation is safe to repeat without a key */
  begin(op: RequestOp): RequestKey | null {
    if (operationOf(op)?.isRemembered !== true) return null;
    if (this.#client === 0) this.#client = (this.#random.u32() & 0x1f_ffff) * 0x1_0000_0000 + this.#random.u32();
    const number = this.#next++;
    this.#open.add(number);
    const [open = number] = this.#open;
    return { client: this.#client, number, open };
  }

  /** Marks a request as finished: it will not be sent again. */
  end(key: RequestKey | null): void {
    if (key !== null) this.#open.delete(key.number);
  }
}
