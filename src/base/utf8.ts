const DECODER = new TextDecoder('utf-8', { fatal: true });

/** Completes the error for a file or a line that utf8Text() refuses. */
export const NOT_UTF8 =
  'is not UTF-8 text; save it as UTF-8, or convert it, for example with `iconv -f UTF-16 -t UTF-8`';

/**
 * Decodes text that people write, without its byte order mark. A zero counts as no text: UTF-16 without a mark is often
 * valid UTF-8, with a zero beside each letter.
 * @returns null for any other bytes
 */
export function utf8Text(bytes: Uint8Array): string | null {
  if (bytes.includes(0)) return null;
  try {
    return DECODER.decode(bytes);
  } catch {
    return null;
  }
}
