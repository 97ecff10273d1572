import { readU32, readU53 } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/crc.ts';
import { shortCrc32 } from '../../../base/short-crc.ts';
import { ENTRY_HEADER_BYTES, ENTRY_MAGIC, Entry } from '../../../log/layout.ts';
import { bringsMessages, EntryType } from '../../../replica/types.ts';

/**
 * Whether the bytes are the intact batch entry that was stored at `position`. Verifies both checksums: a segment file
 * may have been damaged since it was written, and damaged bytes must never be served.
 * @param entry header and body, exactly
 */
export function isIntactBatchEntry(entry: Uint8Array, position: number): boolean {
  return (
    isIntactEntry(entry, position) &&
    (bringsMessages(entry[Entry.type] as number) || entry[Entry.type] === EntryType.relocated)
  );
}

/** For entries whose body begins with its checksum: batches and commands. */
export function isIntactEntry(entry: Uint8Array, position: number): boolean {
  return (
    entry.length > ENTRY_HEADER_BYTES &&
    readU32(entry, Entry.magic) === ENTRY_MAGIC &&
    readU32(entry, Entry.sizeBytes) === entry.length &&
    readU53(entry, Entry.position) === position &&
    readU32(entry, Entry.checksum) === shortCrc32(entry, 0, Entry.checksum) &&
    readU32(entry, Entry.bodyChecksum) === readU32(entry, ENTRY_HEADER_BYTES) &&
    readU32(entry, Entry.bodyChecksum) === crc32(entry.subarray(ENTRY_HEADER_BYTES + 4))
  );
}
