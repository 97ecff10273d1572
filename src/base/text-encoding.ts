export type TextEncoding = 'utf-8' | 'utf-16le' | 'utf-16be';

export interface FoundEncoding {
  readonly encoding: TextEncoding;
  /** Bytes of the byte order mark; 0 without one. */
  readonly markBytes: number;
}

/** Number of bytes that are examined to find the encoding. */
const SAMPLE_BYTES = 256;

/**
 * Guesses the encoding of a file from its first bytes. Windows tools write UTF-16 with a byte order mark.
 * `iconv -t UTF-16LE` writes none, but then most letters have a zero byte, and each line feed is a whole character: in
 * UTF-8 lines with UTF-16 contents it is one byte. Everything else counts as UTF-8; the caller must handle bytes that
 * are not valid UTF-8.
 */
export function encodingOf(head: Uint8Array): FoundEncoding {
  if (head[0] === 0xef && head[1] === 0xbb && head[2] === 0xbf) return { encoding: 'utf-8', markBytes: 3 };
  if (head[0] === 0xff && head[1] === 0xfe) return { encoding: 'utf-16le', markBytes: 2 };
  if (head[0] === 0xfe && head[1] === 0xff) return { encoding: 'utf-16be', markBytes: 2 };
  const units = Math.floor(Math.min(head.length, SAMPLE_BYTES) / 2);
  const zeros: [number, number] = [0, 0];
  for (let at = 0; at < 2 * units; at++) if (head[at] === 0) zeros[at % 2 === 0 ? 0 : 1]++;
  const [even, odd] = zeros;
  // Allows for a few characters with the zero in the other byte, such as U+0100 and U+1F600.
  if (units >= 2 && 8 * even < odd && odd > units / 2 && hasWholeLineFeeds(head, 0))
    return { encoding: 'utf-16le', markBytes: 0 };
  if (units >= 2 && 8 * odd < even && even > units / 2 && hasWholeLineFeeds(head, 1))
    return { encoding: 'utf-16be', markBytes: 0 };
  return { encoding: 'utf-8', markBytes: 0 };
}

/** @param lowByte place of the lower byte in a UTF-16 character: 0 or 1 */
function hasWholeLineFeeds(head: Uint8Array, lowByte: 0 | 1): boolean {
  for (let at = head.indexOf(0x0a); at >= 0; at = head.indexOf(0x0a, at + 1)) {
    if (at % 2 !== lowByte || head[lowByte === 0 ? at + 1 : at - 1] !== 0) return false;
  }
  return true;
}

/**
 * Decodes a whole file, without its byte order mark.
 * @throws TypeError when the bytes are not valid in the detected encoding
 */
export function decodeText(bytes: Uint8Array): string {
  const { encoding, markBytes } = encodingOf(bytes);
  return new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(bytes.subarray(markBytes));
}
