import { hasFairCapacity } from '../base/fair-share.ts';
import { hostOf } from '../base/host-port.ts';

/**
 * Shares the gateway's connections among client machines: a machine with more than half of them cannot use the last
 * tenth. So a single machine can use almost all.
 */
export class ConnectionShares {
  readonly #maxConnections: number;
  readonly #what: string;
  readonly #counts = new Map<string, number>();
  #total = 0;

  /** @param what the connections in errors */
  constructor(
    maxConnections: number,
    what = 'client connections (setting maxConnections, or the limit on open files)',
  ) {
    this.#maxConnections = maxConnections;
    this.#what = what;
  }

  /** @returns why a further connection from there is refused, or null */
  refusal(address: string): string | null {
    const max = this.#maxConnections;
    const count = this.#counts.get(hostOf(address)) ?? 0;
    if (this.#total >= max) return `the replica has reached its limit of ${max} ${this.#what}`;
    if (hasFairCapacity(this.#total, count, max)) return null;
    return `${hostOf(address)} has ${count} of ${max} ${this.#what}; the rest is reserved for other machines`;
  }

  opened(address: string): void {
    const host = hostOf(address);
    this.#counts.set(host, (this.#counts.get(host) ?? 0) + 1);
    this.#total++;
  }

  closed(address: string): void {
    const host = hostOf(address);
    const left = (this.#counts.get(host) ?? 0) - 1;
    if (left > 0) this.#counts.set(host, left);
    else this.#counts.delete(host);
    this.#total--;
  }
}
