import { type Disk, DiskError } from '../io/disk.ts';
import { LogRefused } from '../log/errors.ts';
import { newestIndexed } from '../log/indexes/index-file.ts';
import { BLOCK_BYTES } from '../log/layout.ts';
import { decodeHardState } from '../log/metadata/hard-state.ts';
import { type Meta, parseMeta, readText } from '../log/metadata/meta.ts';
import { readCopy } from '../log/metadata/meta-copy.ts';
import { readAround } from '../log/recovery/group-walk.ts';
import { LAST_WRITE_FILE_BYTES, LAST_WRITE_NAME, readLastWrite } from '../log/recovery/last-write.ts';
import { RING_BYTES, RING_NAME, readRing } from '../log/recovery/ring.ts';
import { type Copy, NOTHING_RECORDED, type Recorded } from '../log/recovery/write-record.ts';
import { segmentBase } from '../log/segments/segment.ts';

/** What the small files of a data directory say about its log. Any of them may be missing or damaged. */
export interface DirectoryMarks {
  readonly meta: Meta | null;
  /** The log was durable up to this position. */
  readonly durablePosition: number;
  /**
   * The replica has applied the entry at this position, so its group is committed. The commit index is stored nowhere,
   * but applying a message adds an item to the index of ids, which is written twice a second and at a stop.
   */
  readonly appliedPosition: number;
  /** The newest groups, which the segments may lack. */
  readonly copies: readonly Copy[];
  /**
   * The newest record of a write is damaged or missing. Then `copies` may be incomplete, or from before a truncation.
   */
  readonly isEndUnknown: boolean;
}

export async function readMarks(disk: Disk, directory: string): Promise<DirectoryMarks> {
  const meta =
    (await unlessDamaged(async () => parseMeta(await readText(disk, `${directory}/meta.json`), directory))) ??
    (await unlessDamaged(async () => (await readCopy(disk, directory))?.meta ?? null));
  const slots = await readPart(disk, `${directory}/raft/hard-state`, 0, 2 * BLOCK_BYTES);
  const hardState = [slots.subarray(0, BLOCK_BYTES), slots.subarray(BLOCK_BYTES)]
    .map(decodeHardState)
    .filter((slot) => typeof slot !== 'string')
    .sort((a, b) => b.sequence - a.sequence)[0]?.state;
  // After a run that recorded no writes, the file describes an older log.
  const isRecorded = hardState?.recordsWrites === true;
  const { end, copies } = isRecorded ? await readRecords(disk, `${directory}/raft`) : NOTHING_RECORDED;
  let appliedPosition = 0;
  for (const name of await disk.list(`${directory}/index`)) {
    if (segmentBase(name) === null) continue;
    appliedPosition = Math.max(
      appliedPosition,
      await newestIndexed((at, size) => readPart(disk, `${directory}/index/${name}`, at, size)),
    );
  }
  const durablePosition = Math.max(hardState?.durableEndPosition ?? 0, end?.endPosition ?? 0);
  return { meta, durablePosition, appliedPosition, copies, isEndUnknown: isRecorded && end === null };
}

/** If both files have a record, the segments agree with `last-write`. */
async function readRecords(disk: Disk, directory: string): Promise<Recorded> {
  const last = readLastWrite(await readPart(disk, `${directory}/${LAST_WRITE_NAME}`, 0, LAST_WRITE_FILE_BYTES));
  return last.end !== null ? last : readRing(await readPart(disk, `${directory}/${RING_NAME}`, 0, RING_BYTES));
}

/**
 * Whether the replica is the only voter of its group. Then all entries in its log are committed, or will be at its next
 * start.
 */
export function votesAlone({ others, formedWith }: Meta): boolean {
  return others === undefined ? Object.keys(formedWith ?? {}).length === 1 : others.length === 0;
}

/** Reads a range of a file. Bytes that are missing or cannot be read are zeros. */
export async function readPart(disk: Disk, path: string, position: number, sizeBytes: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(sizeBytes);
  await unlessDamaged(async () => {
    const file = await disk.open(path, { access: 'read' });
    try {
      await readAround(file, bytes, position);
    } finally {
      await file.close();
    }
  });
  return bytes;
}

/**
 * @returns null if the file is missing or damaged. Other failures, such as a missing permission, must not pass for
 * damage
 */
async function unlessDamaged<T>(read: () => Promise<T>): Promise<T | null> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof LogRefused || (error instanceof DiskError && ['ENOENT', 'EIO'].includes(error.code)))
      return null;
    throw error;
  }
}
