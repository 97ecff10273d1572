/** The command line imports this file before it has checked Node's version, so it imports nothing. */

/** The client needs zstd. */
export const OLDEST_CLIENT_NODE = '22.15';
/** Before it, Node's server takes a request that offers HTTP/2 for an upgrade, which is then refused. */
export const OLDEST_BROKER_NODE = '24.9';

/** Node 23 got zstd only in this release. */
const OLDEST_NODE_23 = '23.8';

function rankOf(version: string): number {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major * 1_000 + minor;
}

const isBefore = (version: string, other: string): boolean => rankOf(version) < rankOf(other);

/** @returns what is wrong when the version of Node is too old, else null */
export function nodeRefusal(version: string, oldest: string): string | null {
  const needed = version.startsWith('23.') && isBefore(oldest, OLDEST_NODE_23) ? OLDEST_NODE_23 : oldest;
  return isBefore(version, needed) ? `needs Node ${needed} or newer; this is Node ${version}` : null;
}
