import type { BrokerConfig } from '../../config.ts';
import { TrustedProxies } from '../../dashboard/http/proxies.ts';
import type { FrameConnection } from '../../io/net.ts';

/**
 * @returns a function that finds the address of a client, which may have connected through one of the trusted proxies
 */
export function clientAddressOf({
  trustedProxies,
}: Pick<BrokerConfig, 'trustedProxies'>): (socket: FrameConnection) => string {
  const proxies = new TrustedProxies(trustedProxies === '' ? [] : trustedProxies.split(','));
  return ({ remoteAddress: address, forwardedFor }) =>
    forwardedFor === undefined
      ? address
      : proxies.browserOf({ address, isEncrypted: false }, { 'x-forwarded-for': forwardedFor }).address;
}
