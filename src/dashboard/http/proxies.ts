import { hostOf, hostPort } from '../../base/host-port.ts';
import { plainAddress } from '../../io/node/any-address.ts';
import { familyOf, NetworkList } from '../../io/node/networks.ts';
import type { PageRequest } from './exchange.ts';

/** Further entries of X-Forwarded-For are ignored. */
const MAX_HOPS = 16;

/** The connection of a browser. */
export type Browser = Pick<PageRequest, 'address' | 'isEncrypted'>;

/** Headers of a request; names are in lower case. */
export type Headers = Readonly<Record<string, string | readonly string[] | undefined>>;

/** Reverse proxies whose headers say who the browser is. Any other sender could write what it likes into them. */
export class TrustedProxies {
  readonly #networks: NetworkList;

  /** @param networks addresses and networks, in the form that networkOf() returns */
  constructor(networks: readonly string[]) {
    this.#networks = new NetworkList(networks);
  }

  /**
   * Each proxy appends the address of its own client to X-Forwarded-For. So the list is read from its end, and only as
   * long as a trusted proxy wrote the entry: the entries before it come from the browser.
   * @param peer the connection that the request came through
   */
  browserOf(peer: Browser, headers: Headers): Browser {
    if (!this.#networks.has(hostOf(peer.address))) return peer;
    let { address } = peer;
    for (const entry of listOf(headers['x-forwarded-for']).slice(-MAX_HOPS).reverse()) {
      const host = addressIn(entry);
      if (host === null) break;
      address = hostPort(host, 0);
      if (!this.#networks.has(host)) break;
    }
    return {
      address,
      isEncrypted: peer.isEncrypted || listOf(headers['x-forwarded-proto'])[0]?.toLowerCase() === 'https',
    };
  }
}

function listOf(header: Headers[string]): string[] {
  return header === undefined ? [] : String(header).split(/\s*,\s*/);
}

/** Some proxies add the port, or brackets. @returns null for other text, such as `unknown` */
function addressIn(entry: string): string | null {
  const [, bracketed, withPort] = /^\[(.+)\](?::\d+)?$|^([\d.]+):\d+$/.exec(entry) ?? [];
  const host = plainAddress((bracketed ?? withPort ?? entry).replace(/%.*/, '').toLowerCase());
  return familyOf(host) === null ? null : host;
}
