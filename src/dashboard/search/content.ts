import { declaredText } from '../../client/messages/body-text.ts';
import type { ReceivedMessage } from '../../client/messages/message.ts';
import type { BodyStart, MessageContent } from '../api/messages.ts';

const MAX_TEXT_BYTES = 64 * 1024;
const MAX_BINARY_BYTES = 4 * 1024;
const START_TEXT_BYTES = 120;
const START_BINARY_BYTES = 16;

/** The body and the properties of a message for a page: large bodies are cut. */
export function contentOf(message: ReceivedMessage): MessageContent {
  const properties = message.hasSoundProperties ? message.properties : {};
  const none = { text: null, base64: null, cut: false, properties };
  if (!message.hasBody) return { ...none, fault: 'The body cannot be decompressed: it is damaged.' };
  const fault = message.hasSoundProperties ? null : 'The properties cannot be decoded: they are damaged.';
  const { bodyView: body, charset } = message;
  const text = textOf(body, MAX_TEXT_BYTES, charset);
  if (text !== null) return { ...none, text, cut: body.length > MAX_TEXT_BYTES, fault };
  const base64 = Buffer.from(body.subarray(0, MAX_BINARY_BYTES)).toString('base64');
  return { ...none, base64, cut: body.length > MAX_BINARY_BYTES, fault };
}

/** null if the body is damaged */
export function bodyStartOf(message: ReceivedMessage): BodyStart | null {
  return message.hasBody ? startOf(message.bodyView, message.charset) : null;
}

export function startOf(body: Uint8Array, charset: string | undefined): BodyStart {
  const text = textOf(body, START_TEXT_BYTES, charset);
  if (text !== null) return { text, isBinary: false, cut: body.length > START_TEXT_BYTES };
  const bytes = Array.from(body.subarray(0, START_BINARY_BYTES), (byte) => byte.toString(16).padStart(2, '0'));
  return { text: bytes.join(' '), isBinary: true, cut: body.length > START_BINARY_BYTES };
}

/** The beginning of a body as text, exactly as it is; null if it is neither in the charset nor UTF-8. */
export function textOf(body: Uint8Array, maxBytes = body.length, charset?: string): string | null {
  const start = body.subarray(0, maxBytes);
  const isCut = body.length > maxBytes;
  try {
    // A byte order mark belongs to the text: the body may be edited and sent again. In stream mode, a character cut at
    // the end is left out.
    const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
    return declaredText(start, charset, isCut) ?? decoder.decode(start, { stream: isCut });
  } catch {
    return null;
  }
}

/** Tag, keys and size, as far as the message can be decoded. */
export function labelsOf(message: ReceivedMessage): {
  readonly tag: string | null;
  readonly keys: readonly string[];
  readonly size: number;
} {
  const size = message.hasBody ? message.bodyBytes : message.sizeBytes;
  return message.hasSoundProperties
    ? { tag: message.tag ?? null, keys: message.keys, size }
    : { tag: null, keys: [], size };
}
