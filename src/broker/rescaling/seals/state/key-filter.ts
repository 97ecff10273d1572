/**
 * A Bloom filter of the hashes of ordering keys, small enough for a datagram. With it, leaders tell each other which
 * keys have unfinished messages before a seal (`../waits.ts`). A false match only makes a key wait longer. `|` unites
 * two filters.
 */
export type KeyFilter = bigint;

const BITS = 6_144;
/** Leaders exchange filters, so these never change. */
const MULTIPLIERS = [0x9e37_79b1, 0x85eb_ca6b, 0xc2b2_ae35] as const;
/** With 100 keys, one other key in 10,000 matches. With this many, one in four does. */
export const MAX_FILTER_KEYS = 2_048;

const bitOf = (hash: number, multiplier: number): bigint => 1n << BigInt((Math.imul(hash, multiplier) >>> 8) % BITS);

export function filterOf(hashes: readonly number[]): KeyFilter {
  let filter = 0n;
  for (const hash of hashes) for (const multiplier of MULTIPLIERS) filter |= bitOf(hash, multiplier);
  return filter;
}

export const mayHave = (filter: KeyFilter, hash: number): boolean =>
  MULTIPLIERS.every((each) => (filter & bitOf(hash, each)) !== 0n);

/** Encodes a filter for a leader note, whose only list has ids of 32 hexadecimal digits. */
export function idsOfFilter(filter: KeyFilter): string[] {
  const digits = filter.toString(16).padStart(BITS / 4, '0');
  return digits.match(/.{32}/g) ?? [];
}

export const filterOfIds = (ids: readonly string[]): KeyFilter => BigInt(`0x0${ids.join('')}`);
