import type { ScheduleOccurrence } from '../../protocol/occurrence.ts';
import { declaredText } from './body-text.ts';

/** Maximum part of a body that logs show. */
const MAX_SHOWN_BYTES = 1_024;
const MAX_SHOWN_BINARY_BYTES = 32;

/** The fields of a message that logs show. */
interface Shown {
  readonly topic: string;
  readonly msgId: string;
  readonly brokerName: string;
  readonly queueId: number;
  readonly offset: number;
  readonly reconsumeTimes: number;
  readonly storeTimeMs: number;
  readonly hasSoundProperties: boolean;
  readonly hasBody: boolean;
  readonly tag: string | undefined;
  readonly keys: readonly string[];
  readonly orderingKey: string | undefined;
  readonly expiresAtMs: number | undefined;
  readonly priority: number | undefined;
  readonly schedule: ScheduleOccurrence | undefined;
  readonly properties: Readonly<Record<string, string>>;
  readonly bodyView: Uint8Array;
  readonly charset: string | undefined;
}

/** A message in the form that `console.log()` and JSON can show. Its own fields are getters, which both would omit. */
export function messageView(message: Shown): Readonly<Record<string, unknown>> {
  const { topic, msgId, brokerName, queueId, offset, reconsumeTimes, storeTimeMs, hasSoundProperties, hasBody } =
    message;
  const place = { topic, msgId, brokerName, queueId, offset, reconsumeTimes, storeTimeMs };
  if (!hasSoundProperties) return { ...place, properties: '(cannot be decoded)' };
  const { tag, keys, orderingKey, properties, expiresAtMs, priority, schedule } = message;
  const described = {
    ...place,
    tag,
    keys,
    orderingKey,
    properties,
    ...(expiresAtMs !== undefined && { expiresAtMs }),
    ...(priority !== undefined && { priority }),
    ...(schedule && { schedule }),
  };
  return hasBody
    ? { ...described, bodyBytes: message.bodyView.length, body: shownBody(message) }
    : { ...described, body: '(cannot be decompressed)' };
}

/** The body as text, or in hex if it is none. Truncated, so that large messages do not produce long log lines. */
function shownBody({ bodyView: body, charset }: Shown): string {
  const isCut = body.length > MAX_SHOWN_BYTES;
  const start = body.subarray(0, MAX_SHOWN_BYTES);
  try {
    // In stream mode, the decoder omits a character that was cut at the end instead of throwing.
    const text =
      declaredText(start, charset, isCut) ?? new TextDecoder('utf-8', { fatal: true }).decode(start, { stream: isCut });
    return isCut ? `${text}…` : text;
  } catch {
    const hex = Buffer.from(body.subarray(0, MAX_SHOWN_BINARY_BYTES)).toString('hex');
    return `(binary) ${hex}${body.length > MAX_SHOWN_BINARY_BYTES ? '…' : ''}`;
  }
}
