import { readU32, readU53, writeU32, writeU53 } from '../../base/bytes.ts';
import { crc32 } from '../../base/crc.ts';
import { LogForeign, ofOtherRelease } from '../errors.ts';
import { BLOCK_BYTES, FORMAT_VERSION } from '../layout.ts';

export const DEFAULT_SEGMENT_BYTES = 1024 * 1024 * 1024;
const SEGMENT_MAGIC = 0x53514d4c;
const NAME_DIGITS = 20;
/** Ending of the file of a compressed segment. */
export const COMPRESSED = '.zst';

const Header = { magic: 0, version: 4, basePosition: 8, segmentBytes: 16, clusterHash: 24, checksum: 60 } as const;

export function segmentName(basePosition: number): string {
  return String(basePosition).padStart(NAME_DIGITS, '0');
}

/** @returns null when the name is not that of a raw segment */
export function segmentBase(name: string): number | null {
  return /^\d{20}$/.test(name) ? Number(name) : null;
}

/**
 * The file of each segment, by base, among a directory's sorted `names`. If a crash left both forms, the raw one wins.
 */
export function segmentFilesIn(names: readonly string[]): Map<number, string> {
  const files = new Map<number, string>();
  for (const name of names) {
    const rawName = name.endsWith(COMPRESSED) ? name.slice(0, -COMPRESSED.length) : name;
    const base = segmentBase(rawName);
    if (base !== null) files.getOrInsert(base, name);
  }
  return files;
}

export function baseOf(position: number, segmentBytes: number): number {
  return position - (position % segmentBytes);
}

/**
 * Position of a group of `sizeBytes` that follows `endPosition`: `endPosition` if the group fits into the rest of the
 * segment, else the head of the next segment. It depends only on these values, so that leader, follower and recovery
 * agree without a marker in the file.
 */
export function placeOf(endPosition: number, sizeBytes: number, segmentBytes: number): number {
  const used = endPosition % segmentBytes;
  if (used === 0) return endPosition + BLOCK_BYTES;
  return used + sizeBytes <= segmentBytes ? endPosition : endPosition - used + segmentBytes + BLOCK_BYTES;
}

/**
 * Whether a group may follow `endPosition`: it starts there, or at the head of the next segment, even if it would have
 * fitted before.
 */
export function mayFollow(
  endPosition: number,
  group: { readonly position: number; readonly sizeBytes: number },
  segmentBytes: number,
): boolean {
  const used = group.position % segmentBytes;
  if (used + group.sizeBytes > segmentBytes) return false;
  if (used !== 0 && group.position === endPosition) return true;

  const isFull = endPosition % segmentBytes === 0;
  const nextBase = isFull ? endPosition : baseOf(endPosition, segmentBytes) + segmentBytes;
  return group.position === nextBase + BLOCK_BYTES;
}

/** Fills the first block of a segment; the rest of the block is left as it is (zero). */
export function encodeSegmentHeader(
  into: Uint8Array,
  basePosition: number,
  segmentBytes: number,
  clusterHash: number,
): void {
  writeU32(into, Header.magic, SEGMENT_MAGIC);
  writeU32(into, Header.version, FORMAT_VERSION);
  writeU53(into, Header.basePosition, basePosition);
  writeU53(into, Header.segmentBytes, segmentBytes);
  writeU32(into, Header.clusterHash, clusterHash);
  writeU32(into, Header.checksum, crc32(into.subarray(0, Header.checksum)));
}

/**
 * Whether the block is not an intact segment header. Then it does not tell to which cluster and log the file belongs.
 */
export function isDamagedHeader(block: Uint8Array): boolean {
  if (readU32(block, Header.magic) !== SEGMENT_MAGIC) return true;
  if (readU32(block, Header.checksum) !== crc32(block.subarray(0, Header.checksum))) return true;
  return block.subarray(Header.checksum + 4).some((byte) => byte !== 0);
}

/** The size of segments that a segment's header names; null if the header is damaged. */
export function segmentBytesIn(block: Uint8Array): number | null {
  return isDamagedHeader(block) ? null : readU53(block, Header.segmentBytes);
}

/** @throws LogForeign when the header does not match the file's name, the cluster or the configured segment size. */
export function checkSegmentHeader(
  block: Uint8Array,
  path: string,
  basePosition: number,
  segmentBytes: number,
  clusterHash: number,
): void {
  const refuse = (what: string): never => {
    throw new LogForeign(`${path}: ${what}`);
  };

  if (readU32(block, Header.magic) !== SEGMENT_MAGIC) refuse('the file is not a CommitLog segment');
  if (readU32(block, Header.checksum) !== crc32(block.subarray(0, Header.checksum))) {
    refuse('the segment header is damaged');
  }

  const version = readU32(block, Header.version);
  if (version !== FORMAT_VERSION) throw ofOtherRelease(`${path}: format ${version} of the file`);
  if (readU32(block, Header.clusterHash) !== clusterHash) refuse('the file belongs to another cluster');

  const storedBytes = readU53(block, Header.segmentBytes);
  if (storedBytes !== segmentBytes) {
    refuse(`the segment has ${storedBytes} bytes, but ${segmentBytes} are configured`);
  }

  const storedBase = readU53(block, Header.basePosition);
  if (storedBase !== basePosition) {
    refuse(`the segment begins at position ${storedBase}, not at ${basePosition}`);
  }

  if (block.subarray(Header.checksum + 4).some((byte) => byte !== 0)) refuse('the segment header is damaged');
}
