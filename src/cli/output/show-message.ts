import { declaredText } from '../../client/messages/body-text.ts';
import type { ReceivedMessage } from '../../client/messages/message.ts';
import type { ScheduleOccurrence } from '../../protocol/occurrence.ts';
import { Property } from '../../protocol/properties.ts';

export interface ShownMessage {
  readonly msgId: string;
  /** The id that a RocketMQ client gave to its message. */
  readonly uniqueKey?: string;
  readonly topic: string;
  readonly brokerName: string;
  readonly queueId: number;
  readonly offset: number;
  readonly tag: string | null;
  readonly keys: readonly string[];
  readonly orderKey: string | null;
  readonly properties: Readonly<Record<string, string>>;
  readonly bornTimeMs: number;
  readonly storeTimeMs: number;
  readonly expiresAtMs?: number;
  readonly priority?: number;
  readonly schedule?: ScheduleOccurrence;
  /** The body as UTF-8 text; null when it is not valid UTF-8, or cannot be decompressed. */
  readonly body: string | null;
  /** Replaces `body` when that is not valid UTF-8. */
  readonly bodyBase64?: string;
}

/** A message as `--json` prints it. */
export function shownMessage(message: ReceivedMessage): ShownMessage {
  const {
    msgId,
    topic,
    brokerName,
    queueId,
    offset,
    tag,
    keys,
    orderingKey,
    properties,
    bornTimeMs,
    storeTimeMs,
    expiresAtMs,
    priority,
  } = message;
  const uniqueKey = message.property(Property.uniqueKey);
  const { schedule } = message;
  return {
    msgId,
    ...(uniqueKey === undefined ? {} : { uniqueKey }),
    topic,
    brokerName,
    queueId,
    offset,
    tag: tag ?? null,
    keys,
    orderKey: orderingKey ?? null,
    properties,
    bornTimeMs,
    storeTimeMs,
    ...(expiresAtMs === undefined ? {} : { expiresAtMs }),
    ...(priority === undefined ? {} : { priority }),
    ...(schedule === undefined ? {} : { schedule }),
    ...shownBody(message),
  };
}

const strictUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export function shownBody(message: ReceivedMessage): { body: string | null; bodyBase64?: string } {
  if (!message.hasBody) return { body: null };
  const body = message.bodyView;
  try {
    return { body: strictUtf8.decode(body) };
  } catch {
    return { body: null, bodyBase64: Buffer.from(body.buffer, body.byteOffset, body.byteLength).toString('base64') };
  }
}

/**
 * The body for people, in its charset. JSON has shownBody() instead, from which an import restores the bytes. null if
 * it is no text.
 */
export function readableBody(message: ReceivedMessage): string | null {
  return message.hasBody ? (declaredText(message.bodyView, message.charset) ?? shownBody(message).body) : null;
}
