import { getCACertificates } from 'node:tls';
import type { ClientOptions } from '../../client/options.ts';
import type { Io } from '../../io/io.ts';
import { DialTls } from '../../io/node/dial-tls.ts';
import { nodeIo } from '../../io/node/io.ts';
import { InnerNet } from '../inner-net.ts';

/** How a thread of a broker reaches the cluster as a client. */
export interface OwnCluster {
  readonly endpoints: readonly string[];
  /** Where to reach brokers, by the address that they tell their clients. Missing: there. */
  readonly innerAddresses?: Readonly<Record<string, string>>;
  /** Files with certificates of brokers or of their CAs. Missing: connections have no TLS. */
  readonly trusted?: readonly string[];
}

export type OwnBrokers = ClientOptions & { readonly endpoints: readonly string[]; readonly io: Io };

/** The options of such a client. */
export function ownBrokers({ endpoints, innerAddresses, trusted }: OwnCluster): OwnBrokers {
  const tls =
    trusted && new DialTls({ ca: [...getCACertificates('default'), ...trusted], isPartialChainTrusted: true });
  const io = nodeIo({ tls });
  return {
    endpoints,
    relay: 'never',
    io: innerAddresses === undefined ? io : { ...io, net: new InnerNet(innerAddresses) },
  };
}
