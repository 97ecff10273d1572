/** The command line imports this file before it has checked Node's version, so it imports nothing. */

/**
 * Before it, statfs() does not tell the size of a block. Bun and Deno report the Node that they imitate, so a higher
 * version may refuse them, too.
 */
export const OLDEST_NODE = '26.1';

function rankOf(version: string): number {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major * 1_000 + minor;
}

/** @returns what is wrong when the version of Node is too old, else null */
export function nodeRefusal(version: string): string | null {
  return rankOf(version) < rankOf(OLDEST_NODE) ? `needs Node ${OLDEST_NODE} or newer; this is Node ${version}` : null;
}
