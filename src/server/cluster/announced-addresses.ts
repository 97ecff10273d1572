import type { BrokerConfig } from '../../config.ts';
import type { AddressHints } from '../../io/net.ts';
import type { BrokerRecord } from '../../routing/records.ts';

type Announcement = Pick<BrokerRecord, 'address' | 'ip'>;

/**
 * The IP addresses that recently started brokers announce by gossip, for dials while name servers still have their
 * former ones.
 *
 * A member is the process that answers at the member's name, so the name server's answer is tried first: a clone gets
 * nothing while the original answers. An address counts only for the name and ports that its broker advertises. It is
 * part of an authenticated record, so a stranger cannot supply one, not even by replaying datagrams from its own
 * address.
 */
export class AnnouncedAddresses implements AddressHints {
  /**
   * Completes the short names in `replicas`, as it completes this broker's own. A copy in another domain has another
   * one.
   */
  readonly #domain: string;
  readonly #brokers: () => readonly Announcement[];

  /** @param brokers those that gossip has admitted and that are not dead, including this one */
  constructor(
    config: Pick<BrokerConfig, 'advertisedHost' | 'replicaId' | 'replicas'>,
    brokers: () => readonly Announcement[],
  ) {
    const { advertisedHost, replicaId, replicas } = config;
    const short = replicas.find((replica) => replica.replicaId === replicaId)?.host ?? advertisedHost;
    this.#domain = advertisedHost.startsWith(`${short}.`) ? advertisedHost.slice(short.length) : '';
    this.#brokers = brokers;
  }

  addressesOf(host: string, port: number, resolved: readonly string[]): readonly string[] {
    const names = [host, host + this.#domain].map((name) => name.toLowerCase());
    // A record has the peer port. The client port is one lower.
    const brokers = this.#brokers().filter(
      ({ address, ip }) => ip !== undefined && (port === address.port || port === address.port - 1),
    );
    const announced = brokers.find(({ address }) => names.includes(address.host.toLowerCase()))?.ip;
    if (announced === undefined || resolved.includes(announced)) return resolved;
    // The former address may have passed to another broker, which would accept the connection.
    const isReused = (address: string): boolean => brokers.some(({ ip }) => ip === address);
    return [...resolved.filter((address) => !isReused(address)), announced, ...resolved.filter(isReused)];
  }
}
