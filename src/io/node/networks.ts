import { BlockList, isIP, isIPv6 } from 'node:net';

/** @returns null if the text is not an IP address */
export function familyOf(text: string): 'ipv4' | 'ipv6' | null {
  const version = isIP(text);
  if (version === 0) return null;
  return version === 4 ? 'ipv4' : 'ipv6';
}

/** @returns the address, or the network with its prefix length, in standard form; null if `typed` is neither */
export function networkOf(typed: string): string | null {
  const [address = '', bits, ...rest] = typed.trim().split('/');
  const family = isIP(address);
  if (family === 0 || rest.length > 0) return null;
  if (bits === undefined) return address;
  return /^\d{1,3}$/.test(bits) && Number(bits) <= (family === 6 ? 128 : 32) ? `${address}/${Number(bits)}` : null;
}

/** Addresses and networks, in the form that networkOf() returns. */
export class NetworkList {
  readonly #list = new BlockList();

  constructor(networks: readonly string[]) {
    for (const network of networks) {
      const [address = '', bits] = network.split('/');
      const family = isIPv6(address) ? 'ipv6' : 'ipv4';
      if (bits === undefined) this.#list.addAddress(address, family);
      else this.#list.addSubnet(address, Number(bits), family);
    }
  }

  has(address: string): boolean {
    return this.#list.check(address, isIPv6(address) ? 'ipv6' : 'ipv4');
  }
}
