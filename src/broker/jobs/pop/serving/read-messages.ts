import { readU32 } from '../../../../base/bytes.ts';
import { formatMessageId } from '../../../../protocol/message-id.ts';
import { findPropertyRange } from '../../../../protocol/properties.ts';
import { batchCount, batchIdHigh, batchIdLow, Unit, unitAt } from '../../../../protocol/record-batch.ts';
import type { ReadResult } from '../../../streams/pull/pull-result.ts';

const DECODER = new TextDecoder();

/** Message `index` of the batch that begins at `at` in `bytes`. */
export interface ReadMessage {
  readonly bytes: Uint8Array;
  readonly at: number;
  readonly index: number;
  /** Log time at which it entered its queue. */
  readonly logTimeMs: number;
}

/**
 * Finds single messages in the batches of a read, without decoding them, so that the broker can look at their
 * properties.
 * @returns a function that must be called with ascending offsets. It gives null for a message that the read has left
 * out
 */
export function messagesOf({ batches, raw: bytes, headroomBytes }: ReadResult): (offset: number) => ReadMessage | null {
  let next = 0;
  let at = headroomBytes;
  return (offset) => {
    for (
      let batch = batches[next];
      bytes !== null && batch !== undefined && batch.baseOffset <= offset;
      batch = batches[++next]
    ) {
      const { baseOffset, reference, sizeBytes, logTimeMs } = batch;
      const count = reference === undefined ? batchCount(bytes, at) : (reference.count ?? 1);
      if (offset < baseOffset + count)
        return { bytes, at, index: offset - baseOffset + (reference?.messageIndex ?? 0), logTimeMs };
      at += sizeBytes;
    }
    return null;
  };
}

export const idOf = ({ bytes, at, index }: ReadMessage): string =>
  formatMessageId({ high: batchIdHigh(bytes, at), low: batchIdLow(bytes, at) + index });

/** Where the value of a property lies in the message's `bytes`; null if it has none. */
export function propertyRange({ bytes, at, index }: ReadMessage, name: string): ReturnType<typeof findPropertyRange> {
  const unit = unitAt(at, index);
  const from = unitAt(at, batchCount(bytes, at)) + readU32(bytes, unit + Unit.propertiesAt);
  return findPropertyRange(bytes, from, from + readU32(bytes, unit + Unit.propertiesBytes), name);
}

/** null if the message has no such property. */
export function textOf(message: ReadMessage, name: string): string | null {
  const range = propertyRange(message, name);
  return range && DECODER.decode(message.bytes.subarray(range.from, range.to));
}
