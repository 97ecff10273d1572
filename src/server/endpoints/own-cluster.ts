import { hostPort, isLoopback } from '../../base/host-port.ts';
import type { BrokerConfig } from '../../config.ts';
import type { OwnCluster } from '../../gateway/requests/own-brokers.ts';

export function ownCluster(config: BrokerConfig): OwnCluster {
  const trusted = config.clientTls === 'off' ? {} : { trusted: trustedFiles(config) };
  return { endpoints: [ownEndpoint(config)], ...innerAddressesOf(config), ...trusted };
}

/** Often all brokers have the same certificate, and then need no CA. */
function trustedFiles({ caFile, tlsCertFile }: BrokerConfig): string[] {
  return [caFile, tlsCertFile].filter((file) => file !== '');
}

/**
 * The address under which a broker reaches its own client port. With TLS, it is one for which the certificate is valid.
 */
export function ownEndpoint({ host, port, advertisedHost, clientTls }: BrokerConfig): string {
  if (clientTls !== 'off') return `wss://${hostPort(advertisedHost, port)}`;
  return `ws://${hostPort(reachableHost(host), port)}`;
}

/** A port that listens on all addresses is reached through the loopback address. */
function reachableHost(host: string): string {
  if (host === '0.0.0.0') return '127.0.0.1';
  return host === '::' ? '::1' : host;
}

/** The client ports of the other replicas in the configuration. */
export function otherEndpoints({ replicas, replicaId, clientTls }: BrokerConfig): string[] {
  const others = replicas.filter((replica) => replica.replicaId !== replicaId);
  return others.map(({ host, port }) => `${clientTls === 'off' ? 'ws' : 'wss'}://${hostPort(host, port)}`);
}

/**
 * Replicas in containers may tell their clients an address of the host machine, like `localhost`. From here, that
 * address would lead back to this container.
 */
export function innerAddressesOf({
  replicas,
  advertisedHost,
  clientTls,
}: BrokerConfig): Pick<OwnCluster, 'innerAddresses'> {
  const others = replicas.filter(({ host }) => !isLoopback(host));
  if (clientTls !== 'off' || !isLoopback(advertisedHost) || others.length === 0) return {};
  const url = (host: string, port: number): string => `ws://${hostPort(host, port)}`;
  return {
    innerAddresses: Object.fromEntries(others.map(({ host, port }) => [url(advertisedHost, port), url(host, port)])),
  };
}
