const DECODER = new TextDecoder('utf-8', { fatal: true });

/** Completes the error for a file or a line that utf8Text() refuses. */
export const NOT_UTF8 =
  'is not UTF-8 text; save it as UTF-8, or convert it with `iconv -f ENCODING -t UTF-8` (on Windows, ENCODING is often UTF-16 or WINDOWS-1252)';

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
