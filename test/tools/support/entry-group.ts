import { completeHeaders, writeEntry, writeGroupHeader } from '../../../src/log/group-codec.ts';
import { BLOCK_BYTES, ENTRY_HEADER_BYTES, GROUP_HEADER_BYTES } from '../../../src/log/layout.ts';

interface OneEntry {
  readonly index: number;
  readonly type: number;
  /** Begins with its checksum. */
  readonly body: Uint8Array;
  readonly bodyChecksum: number;
  /** Position of the group in the log. */
  readonly position: number;
  readonly previousChecksum: number;
  /** Default: 1. */
  readonly term?: number;
}

/** A write group of one block with one entry, as it lies in a segment. */
export function entryGroup(one: OneEntry): { readonly bytes: Uint8Array; readonly checksum: number } {
  const { index, position, body, previousChecksum } = one;
  const bytes = new Uint8Array(BLOCK_BYTES);
  const common = { position, term: one.term ?? 1, logTimeMs: 7 };
  const entry = { ...one, ...common, position: position + GROUP_HEADER_BYTES, topicId: 1, queueId: 0 };
  const dataBytes = GROUP_HEADER_BYTES + ENTRY_HEADER_BYTES + body.length;
  writeEntry(bytes, GROUP_HEADER_BYTES, entry);
  const checksum = completeHeaders(bytes, GROUP_HEADER_BYTES, dataBytes, common.logTimeMs, previousChecksum);
  const header = {
    ...common,
    firstIndex: index,
    lastIndex: index,
    sizeBytes: BLOCK_BYTES,
    entryCount: 1,
    dataBytes,
    previousChecksum,
  };
  writeGroupHeader(bytes, 0, header);
  return { bytes, checksum };
}
