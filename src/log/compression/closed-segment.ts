import { LogCorrupt } from '../errors.ts';
import { type GroupHeader, LARGEST_GROUP_BYTES, readGroupHeader } from '../group-codec.ts';
import { BLOCK_BYTES } from '../layout.ts';
import { readWhatCan, verifyRun } from '../recovery/group-walk.ts';
import type { ByteSource, LogCursor } from '../types.ts';
import { FRAME_BYTES, packFrame } from './frames.ts';

const SAMPLES = 64;
/** Its multiples spread evenly over 0…1 without a period, which a regular load could match. */
const GOLDEN_RATIO = 0.618_033_988_75;
/** Bytes that are read and verified at once, unless a single group is larger. */
const READ_BYTES = 256 * 1024;

/** Positions of some blocks, spread evenly over a segment. */
function samplesOf(base: number, segmentBytes: number): number[] {
  const blocks = segmentBytes / BLOCK_BYTES - 1;
  const length = Math.min(SAMPLES, Math.ceil(blocks / 8));
  return Array.from({ length }, (_, at) => {
    const share = ((at + 1) * GOLDEN_RATIO) % 1;
    return base + BLOCK_BYTES * (1 + Math.floor(share * blocks));
  });
}

/** Whether at least half of a segment is padding. All replicas sample the same blocks, and so decide alike. */
export async function isMostlyPadding(source: ByteSource, base: number, segmentBytes: number): Promise<boolean> {
  const samples = samplesOf(base, segmentBytes);
  let paddingBytes = 0;
  for (const position of samples) {
    const header = await headerAt(source, position);
    if (header !== null) paddingBytes += header.sizeBytes - header.dataBytes;
  }
  return 2 * paddingBytes >= samples.length * BLOCK_BYTES;
}

/** The share of a segment that its compressed file would take, judged by the same blocks. */
export async function compressedShare(source: ByteSource, base: number, segmentBytes: number): Promise<number> {
  const samples = samplesOf(base, segmentBytes);
  const bytes = new Uint8Array(samples.length * BLOCK_BYTES);
  for (const [at, position] of samples.entries()) {
    const block = bytes.subarray(at * BLOCK_BYTES, (at + 1) * BLOCK_BYTES);
    await readWhatCan(source, block, position);
  }

  let packedBytes = 0;
  for (let at = 0; at < bytes.length; at += FRAME_BYTES) {
    packedBytes += packFrame(bytes.subarray(at, at + FRAME_BYTES)).length;
  }
  return packedBytes / bytes.length;
}

/**
 * The verified groups of a closed segment. The first group of the next segment proves that no group is missing at the
 * end. Each part is valid until the next one is taken.
 * @throws LogCorrupt
 */
export async function* verifiedBytes(
  source: ByteSource,
  base: number,
  segmentBytes: number,
): AsyncGenerator<Uint8Array> {
  const end = base + segmentBytes;
  const first = await headerAt(source, base + BLOCK_BYTES);
  const next = await headerAt(source, end + BLOCK_BYTES);
  if (first === null || next === null) {
    const damagedBase = first === null ? base : end;
    throw new LogCorrupt(damagedBase + BLOCK_BYTES, 'no group begins the segment');
  }

  const buffer = Buffer.allocUnsafe(Math.min(LARGEST_GROUP_BYTES, segmentBytes));
  const { firstIndex, position, previousChecksum } = first;
  let cursor: LogCursor = { index: firstIndex - 1, endPosition: position, previousChecksum, term: 0, logTimeMs: 0 };
  const read = async (sizeBytes: number): Promise<ReturnType<typeof verifyRun>> => {
    const got = await readWhatCan(source, buffer.subarray(0, sizeBytes), cursor.endPosition);
    return verifyRun(buffer.subarray(0, got), cursor.endPosition, cursor, next.firstIndex - 1);
  };

  while (cursor.index < next.firstIndex - 1) {
    let run = await read(READ_BYTES);
    if (run === 'short') run = await read(buffer.length);
    if (typeof run === 'string') throw new LogCorrupt(cursor.endPosition, run);

    yield run.bytes;
    cursor = run.end;
  }
  if (cursor.previousChecksum !== next.previousChecksum) throw new LogCorrupt(cursor.endPosition, 'chain');
}

async function headerAt(source: ByteSource, position: number): Promise<GroupHeader | null> {
  const block = new Uint8Array(BLOCK_BYTES);
  const got = await readWhatCan(source, block, position);
  const header = readGroupHeader(block.subarray(0, got));
  return typeof header === 'string' || header.position !== position ? null : header;
}
