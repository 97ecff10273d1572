/**
 * Java's String.hashCode over UTF-16 units, as RocketMQ stores it for TAGS: h = 31·h + unit, 32 bits, wrapping.
 * @returns unsigned 32 bits (`| 0` gives Java's int); 0 for the empty string, which means "no tag"
 */
export function tagHash(tag: string): number {
  let hash = 0;
  for (let i = 0; i < tag.length; i++) hash = (Math.imul(31, hash) + tag.charCodeAt(i)) | 0;
  return hash >>> 0;
}

/**
 * The two bits that a tag hash sets in a 32-bit bloom filter. The multiplication spreads hashes of tags that differ
 * only in the last letter.
 */
export function tagBloomBits(hash: number): number {
  const mixed = Math.imul(hash, 0x9e3779b1);
  return ((1 << (mixed >>> 27)) | (1 << ((mixed >>> 22) & 31))) >>> 0;
}

/**
 * Whether a batch with this bloom filter may contain a message with one of the wanted tags. False is certain, true is
 * not. An empty list matches everything. A wanted hash of 0 cannot be distinguished from "no tag" and matches
 * everything too.
 */
export function tagBloomMatches(bloom: number, wanted: readonly number[]): boolean {
  if (wanted.length === 0) return true;
  for (let i = 0; i < wanted.length; i++) {
    const hash = wanted[i] as number;
    if (hash === 0) return true;
    const bits = tagBloomBits(hash);
    if ((bloom & bits) >>> 0 === bits) return true;
  }
  return false;
}
