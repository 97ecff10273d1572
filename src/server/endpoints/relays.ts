import { crc32 } from '../../base/crc.ts';
import { hostPort } from '../../base/host-port.ts';
import { peerSecretsOf } from '../../config/peer-secrets.ts';
import type { BrokerConfig } from '../../config.ts';
import { Relays, withoutScheme } from '../../gateway/relay/relays.ts';
import type { Io } from '../../io/io.ts';
import { MAX_KNOWN_BROKERS } from '../../protocol/operations/connection.ts';
import type { GossipRouting } from '../../routing/gossip-routing.ts';
import { innerAddressesOf } from './own-cluster.ts';

/**
 * @param formedWith incarnations with which the group was formed. Its replicas know them even if no datagram arrives
 */
export function relaysOf(
  config: BrokerConfig,
  { clock, scheduler, random, net }: Pick<Io, 'clock' | 'scheduler' | 'random' | 'net'>,
  routing: Pick<GossipRouting, 'route' | 'members'>,
  formedWith: readonly string[],
): Relays {
  const { innerAddresses = {} } = innerAddressesOf(config);
  const find = (advertised: string): string | null => {
    const replicas = routing.route([]).brokers.flatMap((broker) => broker.replicas);
    const found = replicas.find(({ endpoint }) => withoutScheme(endpoint) === advertised);
    return found === undefined ? null : withoutScheme(innerAddresses[found.endpoint] ?? found.endpoint);
  };
  const knownBrokers = (): number[] => {
    // In a large cluster, all brokers choose the same ones: those with the lowest checksums.
    const gossiped = routing.members().map(({ broker }) => checksumOf(broker.incarnation));
    return [...new Set([...formedWith.map(checksumOf), ...gossiped.sort((a, b) => a - b)])].slice(0, MAX_KNOWN_BROKERS);
  };
  const cluster = { own: hostPort(config.advertisedHost, config.port), find, knownBrokers };
  return new Relays({
    clock,
    scheduler,
    random,
    net,
    cluster,
    secrets: peerSecretsOf(config),
    maxRelays: config.maxRelays,
  });
}

const checksumOf = (incarnation: string): number => crc32(Buffer.from(incarnation));
