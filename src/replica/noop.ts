/**
 * The body of the no-op that opens a term. It is a checksum of the rest, followed by an optional byte that earlier
 * releases ignore.
 */
import { writeU32 } from '../base/bytes.ts';
import { crc32 } from '../base/crc.ts';
import type { AppliedEntry } from './types.ts';

const CHECKSUM_BYTES = 4;

/**
 * @param keepsOffsets true after `raft recover --keep-offsets`. A command would come too late to say so, because the
 * no-op is the first entry after the loss
 */
export function encodeNoop(keepsOffsets: boolean): Uint8Array {
  const body = new Uint8Array(CHECKSUM_BYTES + (keepsOffsets ? 1 : 0)).fill(1);
  writeU32(body, 0, crc32(body.subarray(CHECKSUM_BYTES)));
  return body;
}

export const keepsOffsets = ({ body }: AppliedEntry): boolean => body[CHECKSUM_BYTES] === 1;
