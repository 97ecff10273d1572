/** The command line imports this file before it has checked Node's version, so it imports nothing. */

/** Before it, a socket cannot move to another thread on every system, which the ports for RocketMQ's clients need. */
export const OLDEST_NODE = '26.7';

/**
 * Bun and Deno report the Node that they imitate. Deno 2.9 reports one below 26.7, but it runs only the client, which
 * moves no socket.
 */
const OLDEST_IN_DENO = '26.1';

function rankOf(version: string): number {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major * 1_000 + minor;
}

/** @returns what is wrong when the version of Node is too old, else null */
export function nodeRefusal({ node, deno }: { readonly node: string; readonly deno?: string }): string | null {
  const oldest = deno === undefined ? OLDEST_NODE : OLDEST_IN_DENO;
  return rankOf(node) < rankOf(oldest) ? `needs Node ${oldest} or newer; this is Node ${node}` : null;
}
