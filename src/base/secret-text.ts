import { decodeText } from './text-encoding.ts';

/**
 * Returns the secret in a file's bytes. Line breaks at the end are not part of it, since `echo` and editors add them.
 * Bytes that are no text give characters that no secret may have, so that the caller's check reports them.
 */
export function secretIn(bytes: Uint8Array): string {
  let text: string;
  try {
    text = decodeText(bytes);
  } catch {
    text = Buffer.from(bytes).toString('latin1');
  }
  return text.replace(/[\r\n]+$/, '');
}
