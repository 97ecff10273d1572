import { createRequire } from 'node:module';
import { crc32 as ofNode } from 'node:zlib';

export type Crc32 = (bytes: Uint8Array, seed?: number) => number;

/**
 * Returns the fastest CRC-32 that is available. The native package is first; it does not exist for every system and
 * processor, and an installation may omit it. Node's own has a third of its speed.
 * A bundle of the client finds the native package only if @node-rs/crc32 is installed beside it.
 * @param load loads the native package; throws where it is missing
 */
export function fastestCrc32(load: () => { readonly crc32: Crc32 }): Crc32 {
  try {
    return load().crc32;
  } catch {
    return ofNode;
  }
}

const fastest = fastestCrc32(() => createRequire(import.meta.url)('@node-rs/crc32') as { readonly crc32: Crc32 });

/**
 * CRC-32 (IEEE 802.3), the checksum of batches, entries, groups, votes and snapshots.
 * It reaches 13 GB/s over 1 MB but only 5 GB/s over 1 KB, so it runs once over a whole batch and never over single
 * messages.
 * @param seed the CRC of the preceding bytes, to compute one CRC over several parts
 */
export function crc32(bytes: Uint8Array, seed = 0): number {
  return fastest(bytes, seed);
}
