import { TextDecoder } from 'node:util';

const UTF8 = new TextDecoder();

/** Why a body for which exactBodyText() gives null is no JSON. */
export const NOT_TEXT = 'its bytes are not UTF-8; let the sender encode it as UTF-8, or decode `body` yourself';

/** The encoding that a byte order mark of UTF-16 names. No text in UTF-8 begins with these bytes. */
export function markedCharsetOf(body: Uint8Array): string | undefined {
  // Two further zeros make it the mark of UTF-32.
  if (body[0] === 0xff && body[1] === 0xfe) return body[2] === 0 && body[3] === 0 ? undefined : 'utf-16le';
  return body[0] === 0xfe && body[1] === 0xff ? 'utf-16be' : undefined;
}

/** @returns null if this build of Node.js does not know the charset */
export function decoderOf(charset: string): TextDecoder | null {
  try {
    return new TextDecoder(charset);
  } catch {
    return null;
  }
}

/** A byte order mark decides first, then the sender's charset, and then UTF-8. */
export function bodyText(body: Uint8Array, declared: string | undefined): string {
  const charset = markedCharsetOf(body) ?? declared;
  const decoder = charset === undefined ? null : decoderOf(charset);
  return (decoder ?? UTF8).decode(body);
}

/** Like bodyText(). @returns null if that would replace bytes with U+FFFD */
export function exactBodyText(body: Uint8Array, declared: string | undefined): string | null {
  const text = bodyText(body, declared);
  if (!text.includes('\uFFFD')) return text;
  return declaredText(body, markedCharsetOf(body) ?? declared ?? 'utf-8');
}

/**
 * For readers that can fall back to the bytes, and so need not replace any.
 * @param isCut the bytes may end within a character
 * @returns null if there is no charset, or the bytes are no text in it
 */
export function declaredText(bytes: Uint8Array, charset: string | undefined, isCut = false): string | null {
  if (charset === undefined) return null;
  try {
    return new TextDecoder(charset, { fatal: true }).decode(bytes, { stream: isCut });
  } catch {
    return null;
  }
}
