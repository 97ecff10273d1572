import { hasFairCapacity } from '../../base/fair-share.ts';
import type { Clock } from '../../io/clock.ts';

/** A number of places or bytes that all hosts share. One host cannot take all of them. */
export class HostShares {
  readonly capacity: number;
  readonly #byHost = new Map<string, number>();
  /** In the order of their arrival. */
  readonly #waiting = new Set<{ readonly host: string; readonly end: (isTaken: boolean) => void }>();
  #total = 0;

  constructor(capacity: number) {
    this.capacity = capacity;
  }

  get total(): number {
    return this.#total;
  }

  /**
   * The last amount may exceed the capacity.
   * @returns false if there is no place for this host; otherwise give() must follow
   */
  take(host: string, amount = 1): boolean {
    const own = this.#byHost.get(host) ?? 0;
    if (!hasFairCapacity(this.#total, own, this.capacity)) return false;
    this.#total += amount;
    this.#byHost.set(host, own + amount);
    return true;
  }

  /** As take(), but waits for a place. A host that has its share delays no other one. */
  takeWithin(host: string, clock: Clock, timeoutMs: number): Promise<boolean> {
    if (this.take(host)) return Promise.resolve(true);
    return new Promise((resolve) => {
      const end = (isTaken: boolean): void => {
        this.#waiting.delete(waiter);
        clock.clearTimer(timer);
        resolve(isTaken);
      };
      const waiter = { host, end };
      const timer = clock.setTimer(timeoutMs, () => end(false));
      this.#waiting.add(waiter);
    });
  }

  give(host: string, amount = 1): void {
    const left = (this.#byHost.get(host) ?? 0) - amount;
    this.#total -= amount;
    if (left > 0) this.#byHost.set(host, left);
    else this.#byHost.delete(host);

    for (const waiter of this.#waiting) {
      if (this.#total >= this.capacity) return;
      if (this.take(waiter.host)) waiter.end(true);
    }
  }
}
