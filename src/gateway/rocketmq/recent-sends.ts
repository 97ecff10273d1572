import type { SendResult } from '../../client/types.ts';

const KEPT_MS = 60_000;
const MAX_KEPT = 100_000;

interface Sent {
  readonly result: Promise<SendResult>;
  readonly sinceMs: number;
}

/**
 * Sends by client, and by the id that it gave to the message. A client that got no answer in time sends the message
 * again, under the same id, and then gets the result of its first attempt. So the message is stored once, as long as
 * the client uses the same broker.
 */
export class RecentSends {
  readonly #monotonicMs: () => number;
  /** In the order of their beginning. */
  readonly #sent = new Map<string, Sent>();

  constructor(monotonicMs: () => number) {
    this.#monotonicMs = monotonicMs;
  }

  once(name: string, send: () => Promise<SendResult>): Promise<SendResult> {
    const known = this.#sent.get(name);
    if (known !== undefined) return known.result;
    const nowMs = this.#monotonicMs();
    this.#forgetBefore(nowMs - KEPT_MS);
    const result = send();
    this.#sent.set(name, { result, sinceMs: nowMs });
    // Another attempt may succeed.
    result.catch(() => this.#sent.delete(name));
    return result;
  }

  #forgetBefore(timeMs: number): void {
    for (const [id, { sinceMs }] of this.#sent) {
      if (sinceMs >= timeMs && this.#sent.size < MAX_KEPT) return;
      this.#sent.delete(id);
    }
  }
}
