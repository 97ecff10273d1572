import type { TlsKeys } from '../../io/net.ts';
import type { AcceptedSocket } from '../../io/node/socket-port.ts';
import type { GatewaySettings, Protocol } from './gateway.ts';
import type { GatewayCounts } from './gateway-counts.ts';
import type { SigningUser } from './logins.ts';

/** What the broker sends to the thread of the gateway. The settings come first, as the thread's own data. */
export type ToGateway =
  | { readonly kind: 'accept'; readonly protocol: Protocol; readonly socket: AcceptedSocket }
  | { readonly kind: 'keys'; readonly keys: TlsKeys }
  | { readonly kind: 'count' }
  /** The answer to `user`. */
  | { readonly kind: 'user'; readonly name: string; readonly user: SigningUser }
  | { readonly kind: 'drain'; readonly protocol: Protocol }
  | { readonly kind: 'linger' }
  | { readonly kind: 'close' };

export interface GatewayThreadData extends GatewaySettings {
  /**
   * Files with certificates of brokers or their CAs, if brokers are reached with TLS. They are read again at each
   * connect.
   */
  readonly trusted?: readonly string[];
  readonly tls: 'optional' | 'required';
  readonly keys: TlsKeys;
}

/** What the thread sends to the broker. */
export type FromGateway =
  | { readonly kind: 'loaded' }
  | { readonly kind: 'accepted' }
  | { readonly kind: 'counted'; readonly counts: GatewayCounts }
  | { readonly kind: `${Protocol}Drained` }
  /** The answer to `linger`. */
  | { readonly kind: 'unneeded' }
  /** A client logs in as this user. */
  | { readonly kind: 'user'; readonly name: string }
  | { readonly kind: 'loginFailed'; readonly user: string; readonly address: string; readonly reason: string }
  /** An error for the log of the broker. The gateway goes on. */
  | { readonly kind: 'failed'; readonly error: string }
  /** The gateway has rejected the certificate of a broker. */
  | { readonly kind: 'unverified'; readonly endpoint: string; readonly reason: string }
  /** A connection was closed because it broke the rules of TLS or of its protocol. */
  | { readonly kind: 'refused'; readonly address: string; readonly reason: string };
