import { hasFairCapacity } from '../../base/fair-share.ts';

/** A number of places or bytes that all hosts share. One host cannot take all of them. */
export class HostShares {
  readonly capacity: number;
  readonly #byHost = new Map<string, number>();
  #total = 0;

  constructor(capacity: number) {
    this.capacity = capacity;
  }

  get total(): number {
    return this.#total;
  }

  /** The last amount may exceed the capacity. @returns false if there is no place for this host; otherwise give() must follow */
  take(host: string, amount = 1): boolean {
    const own = this.#byHost.get(host) ?? 0;
    if (!hasFairCapacity(this.#total, own, this.capacity)) return false;
    this.#total += amount;
    this.#byHost.set(host, own + amount);
    return true;
  }

  give(host: string, amount = 1): void {
    const left = (this.#byHost.get(host) ?? 0) - amount;
    this.#total -= amount;
    if (left > 0) this.#byHost.set(host, left);
    else this.#byHost.delete(host);
  }
}
