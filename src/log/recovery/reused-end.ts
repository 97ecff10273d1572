/**
 * Finds where the log ends in a reused file, after a crash. Such a file has the groups of a deleted segment behind the
 * log's end, so a torn write shows old bytes where it would show zeros otherwise. The rule:
 *
 *   The log ends at its recorded end, or after the intact groups that continue it from there.
 *
 * No write is acknowledged before it is recorded (write-recorder.ts), so bad bytes behind the record were never relied
 * on. Intact groups there are kept, because the newest record may be the damaged part. Recovery sees only the bytes
 * before that end, and judges them like those of any segment: old bytes among them are damage.
 */
import { LARGEST_GROUP_BYTES, readGroupHeader, verifyGroup } from '../group-codec.ts';
import { BLOCK_BYTES } from '../layout.ts';
import type { ByteSource } from '../types.ts';
import { readAround, readWhatCan } from './group-walk.ts';
import type { RecordedEnd } from './write-record.ts';
import type { WriteRecorder } from './write-recorder.ts';

export type WholeEnd = Pick<RecordedEnd, 'endPosition' | 'index'>;

/**
 * The end up to which the log must be whole. If recovery ignores the recorded end, that is before the copies: their
 * writes may be torn.
 */
export function wholeEndOf({ found, stored }: Pick<WriteRecorder, 'found' | 'stored'>): WholeEnd | null {
  const [copy] = stored.copies;
  if (found.end !== null || stored.end === null || copy === undefined) return stored.end;

  const first = readGroupHeader(copy.bytes);
  if (typeof first === 'string') return stored.end;
  return { endPosition: copy.position, index: first.firstIndex - 1 };
}

/**
 * @param base position of the segment
 * @param fileEnd position at which its file ends
 * @param recorded null: the record is lost
 * @returns the position behind the last byte of the segment that may belong to the log
 */
export async function reusedEnd(
  source: ByteSource,
  base: number,
  fileEnd: number,
  recorded: WholeEnd | null,
): Promise<number> {
  const head = base + BLOCK_BYTES;
  const buffer = new Uint8Array(Math.min(LARGEST_GROUP_BYTES, fileEnd - base));
  if (recorded === null) return Math.min(fileEnd, await endOfLastHeader(source, head, fileEnd, buffer));

  let end = Math.max(head, recorded.endPosition);
  // An old message may contain bytes that look like a group of this position. But such bytes cannot predict the index,
  // and cannot lie at the segment's head.
  let index = end === head ? null : recorded.index;
  while (end < fileEnd) {
    const headerBytes = await readWhatCan(source, buffer.subarray(0, BLOCK_BYTES), end);
    const header = readGroupHeader(buffer.subarray(0, headerBytes));
    if (typeof header === 'string' || header.position !== end) break;
    if (index !== null && header.firstIndex !== index + 1) break;

    const group = buffer.subarray(0, header.sizeBytes);
    const groupBytes = await readWhatCan(source, group, end);
    if (!verifyGroup(group.subarray(0, groupBytes)).ok) break;

    end += header.sizeBytes;
    index = header.lastIndex;
  }

  return Math.min(fileEnd, end);
}

/**
 * Without a record, any group whose header names the position at which it lies may have been acknowledged. Old groups
 * name an earlier position.
 */
async function endOfLastHeader(source: ByteSource, head: number, fileEnd: number, buffer: Uint8Array): Promise<number> {
  for (let end = fileEnd; end > head; end -= buffer.length) {
    const from = Math.max(head, end - buffer.length);
    await readAround(source, buffer.subarray(0, end - from), from);

    for (let at = end - BLOCK_BYTES; at >= from; at -= BLOCK_BYTES) {
      const header = readGroupHeader(buffer, at - from);
      if (typeof header !== 'string' && header.position === at) return at + header.sizeBytes;
    }
  }
  return head;
}
