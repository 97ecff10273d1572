import { expect, test } from 'vitest';
import { readU32, writeU32 } from '../../../src/base/bytes.ts';
import { crc32 } from '../../../src/base/crc.ts';
import { LogForeign } from '../../../src/log/errors.ts';
import { BLOCK_BYTES } from '../../../src/log/layout.ts';
import { encodeHardState, HardStateFile } from '../../../src/log/metadata/hard-state.ts';
import { decodeSnapshotHeader, encodeSnapshotHeader } from '../../../src/log/metadata/snapshot-format.ts';
import { checkSegmentHeader, encodeSegmentHeader } from '../../../src/log/segments/segment.ts';
import { pack } from '../../../src/protocol/msgpack.ts';
import { decodeMembership } from '../../../src/replica/membership/membership.ts';
import { newDisk } from '../../tools/support/log/support.ts';

const VERSION_AT = 4;

/** Makes it an intact file of format 2. */
function ofNextFormat(bytes: Uint8Array, checksumAt: number): Uint8Array {
  expect(readU32(bytes, VERSION_AT)).toBe(1);
  expect(readU32(bytes, checksumAt)).toBe(crc32(bytes.subarray(0, checksumAt)));
  writeU32(bytes, VERSION_AT, 2);
  writeU32(bytes, checksumAt, crc32(bytes.subarray(0, checksumAt)));
  return bytes;
}

const READERS: Readonly<Record<string, () => unknown>> = {
  'seg-1': () => {
    const block = new Uint8Array(BLOCK_BYTES);
    encodeSegmentHeader(block, 0, 1 << 20, 7);
    checkSegmentHeader(ofNextFormat(block, 60), 'seg-1', 0, 1 << 20, 7);
  },
  'snap-1': () => {
    const meta = {
      index: 1,
      term: 1,
      position: 1,
      logTimeMs: 1,
      previousChecksum: 1,
      stateDigest: 1,
      sizeBytes: 1,
      stateChecksum: 1,
    };
    const header = encodeSnapshotHeader(meta);
    decodeSnapshotHeader(ofNextFormat(header, header.length - 4), 'snap-1');
  },
  '/data/raft/hard-state': async () => {
    const { disk } = newDisk();
    await (await HardStateFile.open(disk, '/data/raft')).close();
    const slot = disk.allocateAligned(4_096);
    encodeHardState({ term: 3, votedFor: 1, durableEndPosition: 0, voteFloor: 0, opaque: new Uint8Array(0) }, 1, slot);
    const file = await disk.open('/data/raft/hard-state', { access: 'readwrite' });
    await file.write(ofNextFormat(slot, 508), 4_096);
    await file.close();
    await HardStateFile.open(disk, '/data/raft');
  },
  // Its other fields have another form, too.
  'a membership in the log': () =>
    decodeMembership(Buffer.concat([new Uint8Array(4), pack({ version: 2, voters: { 1: 'yes' } })])),
};

test.each(Object.entries(READERS))(
  '%s of a newer release is refused with the remedy, and not taken for damaged',
  async (name, read) => {
    const error = await Promise.resolve()
      .then(read)
      .catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(LogForeign);
    expect(String(error)).toContain(name);
    expect(String(error)).toMatch(/format 2 .*is not known to this release; start the release that wrote it/);
  },
);
