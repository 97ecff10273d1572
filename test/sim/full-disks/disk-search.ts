/** Finds marked messages in all files of a simulated disk, as a person with access to the machine would. */

import { FRAME_BYTES, readRow, rowAt, unpackFrame } from '../../../src/log/compression/frames.ts';
import { COMPRESSED } from '../../../src/log/segments/segment.ts';
import type { SimDisk } from '../disk.ts';
import { SEGMENT_BYTES } from './replica.ts';

const PREFIX = '@customer-';
const DIGITS = 4;
/** Without it, the number of a sector of the ring could pass for the last digit. */
const SUFFIX = '.test';
/** A frame of zeros packs to less, and no message does. */
const EMPTY_FRAME_BYTES = 32;

export const markOf = (number: number): string => PREFIX + String(number).padStart(DIGITS, '0') + SUFFIX;

/** @returns for each mark that is found, a file that has it */
export function marksOn(disk: SimDisk): Map<string, string> {
  const found = new Map<string, string>();
  // The segments come last, because the ring only has copies of them.
  for (const path of disk.paths('/data').reverse()) {
    for (const { buffer, byteOffset, length } of contentsOf(disk, path)) {
      const bytes = Buffer.from(buffer, byteOffset, length);
      for (let at = bytes.indexOf(PREFIX); at >= 0; at = bytes.indexOf(PREFIX, at + 1)) {
        found.set(bytes.toString('latin1', at, at + PREFIX.length + DIGITS + SUFFIX.length), path);
      }
    }
  }
  return found;
}

function* contentsOf(disk: SimDisk, path: string): Generator<Uint8Array> {
  const bytes = disk.visibleBytes(path) as Uint8Array;
  if (!path.endsWith(COMPRESSED)) return yield bytes;

  const base = Number(path.slice(path.lastIndexOf('/') + 1, -COMPRESSED.length));
  for (let frame = 0; frame < SEGMENT_BYTES / FRAME_BYTES; frame++) {
    const row = readRow(bytes, rowAt(frame));
    if (row !== null && row.sizeBytes <= EMPTY_FRAME_BYTES) continue;

    const unpacked =
      row && unpackFrame(bytes.subarray(row.offset, row.offset + row.sizeBytes), row, base + frame * FRAME_BYTES);
    if (unpacked === null) throw new Error(`frame ${frame} of ${path} on ${disk.name} is damaged`);
    yield unpacked;
  }
}
