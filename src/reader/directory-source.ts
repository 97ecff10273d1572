import { crc32 } from '../base/crc.ts';
import type { Disk } from '../io/disk.ts';
import { CompressedReader, openSegment } from '../log/compression/compressed-reader.ts';
import { ofOtherRelease } from '../log/errors.ts';
import { LARGEST_GROUP_BYTES, readGroupHeader, verifyGroup } from '../log/group-codec.ts';
import { BLOCK_BYTES } from '../log/layout.ts';
import {
  announcedTrims,
  decodeSnapshotHeader,
  SNAPSHOT_HEADER_BYTES,
  SnapshotDamagedError,
  snapshotIndex,
  snapshotName,
  snapshotPosition,
} from '../log/metadata/snapshot-format.ts';
import { readAround } from '../log/recovery/group-walk.ts';
import type { Copy } from '../log/recovery/write-record.ts';
import { baseOf, COMPRESSED, segmentFilesIn } from '../log/segments/segment.ts';
import { readSegmentBytes } from '../log/segments/segment-size.ts';
import { type DirectoryMarks, readMarks, readPart, votesAlone } from './directory-marks.ts';
import {
  Faults,
  type LogSource,
  type SegmentFile,
  type Snapshot,
  type SnapshotName,
  SourceError,
  type SourceGroup,
} from './source.ts';

/** Holds the largest group twice, so that little is read again for a group that crosses the end of a read. */
const READ_BYTES = 2 * LARGEST_GROUP_BYTES;
/** The limit of the setting `segmentBytes`. */
const MAX_SEGMENT_BYTES = 16 * 1024 ** 3;

interface Files {
  /** The file of each segment, by ascending base. */
  readonly paths: ReadonlyMap<number, string>;
  readonly segmentBytes: number;
  readonly snapshots: readonly SnapshotName[];
}

/**
 * The data directory of a stopped replica. Files are only opened for reading: unlike a replica's recovery, it repairs
 * nothing.
 */
export class DirectorySource implements LogSource {
  readonly name: string;
  readonly brokerName: string;
  readonly segmentBytes: number;
  readonly startPosition: number;
  readonly endPosition: number;
  readonly committedPosition: number;
  readonly snapshots: readonly SnapshotName[];
  readonly faults = new Faults();
  readonly #disk: Disk;
  readonly #paths: ReadonlyMap<number, string>;
  readonly #copies: readonly Copy[];

  private constructor(disk: Disk, directory: string, brokerName: string, files: Files, marks: DirectoryMarks) {
    this.#disk = disk;
    this.name = directory;
    this.brokerName = brokerName;
    this.segmentBytes = files.segmentBytes;
    this.snapshots = files.snapshots;
    this.#paths = files.paths;
    this.#copies = marks.copies;
    if (marks.isEndUnknown)
      this.faults.add(`${directory}/raft: the record of the newest write is damaged, so the log may lack its end`);
    this.startPosition = (files.paths.keys().next().value ?? 0) + BLOCK_BYTES;
    // A snapshot at a segment's head lies behind the unused end of the segment before, where no group ends.
    const saved = files.snapshots.at(-1)?.position ?? 0;
    const applied = Math.max(marks.appliedPosition, saved);
    this.committedPosition = marks.meta !== null && votesAlone(marks.meta) ? Number.POSITIVE_INFINITY : applied;
    this.endPosition = Math.max(
      ...[marks.durablePosition, marks.appliedPosition, saved].filter((end) => !this.#isHead(end)),
      0,
    );
  }

  /**
   * @param brokerName needed only if the directory has lost meta.json and its copy
   * @throws SourceError if it is no data directory; DiskError
   */
  static async open(disk: Disk, directory: string, brokerName?: string): Promise<DirectorySource> {
    const files = segmentFilesIn(await disk.list(`${directory}/commitlog`));
    const paths = new Map([...files].map(([base, file]) => [base, `${directory}/commitlog/${file}`]));
    if (paths.size === 0)
      throw new SourceError(
        `${directory} is not the data directory of a replica: it has no segments in ${directory}/commitlog`,
      );
    const marks = await readMarks(disk, directory);
    const name = marks.meta?.brokerName ?? brokerName;
    if (name === undefined)
      throw new SourceError(
        `${directory}/meta.json is missing or damaged; name the replica's broker group with --broker-group`,
      );
    if (brokerName !== undefined && brokerName !== name)
      throw new SourceError(`${directory} belongs to broker group ${name}, not to ${brokerName}`);
    const names = await disk.list(`${directory}/snapshot`);
    // A crash interrupted a trim. The segments that it has left may have no snapshot to begin with.
    const trimmedTo = Math.max(0, ...announcedTrims(names).filter((position) => paths.has(position - BLOCK_BYTES)));
    for (const base of paths.keys()) if (base + BLOCK_BYTES < trimmedTo) paths.delete(base);
    const snapshots = names
      .filter((file) => /^\d{20}-\d+$/.test(file))
      .map((file) => ({ position: snapshotPosition(file), index: snapshotIndex(file) }));
    const found = { paths, segmentBytes: await segmentBytesOf(disk, paths), snapshots };
    const copies = marks.isEndUnknown ? await uncontradicted(disk, found, marks.copies) : marks.copies;
    return new DirectorySource(disk, directory, name, found, { ...marks, copies });
  }

  async loadSnapshot(name: SnapshotName): Promise<Snapshot | null> {
    const path = `${this.name}/snapshot/${snapshotName(name)}`;
    try {
      const meta = decodeSnapshotHeader(await readPart(this.#disk, path, 0, SNAPSHOT_HEADER_BYTES), path);
      const state = await readPart(this.#disk, path, SNAPSHOT_HEADER_BYTES, meta.sizeBytes);
      if (snapshotName(meta) === snapshotName(name) && crc32(state) === meta.stateChecksum) return { meta, state };
      this.faults.add(`${path}: the state is damaged`);
    } catch (error) {
      if (!(error instanceof SnapshotDamagedError)) throw error;
      this.faults.add(error.message);
    }
    return null;
  }

  async segmentFile(base: number): Promise<SegmentFile> {
    const path = this.#path(base);
    const file = await this.#disk.open(path, { access: 'read' });
    return { compressed: path.endsWith(COMPRESSED), fileBytes: await file.sizeBytes().finally(() => file.close()) };
  }

  async *groups(fromPosition: number, toPosition: number): AsyncGenerator<SourceGroup> {
    const buffer = new Uint8Array(READ_BYTES);
    for (const base of this.#paths.keys()) {
      const from = Math.max(fromPosition, base + BLOCK_BYTES);
      const to = Math.min(toPosition, base + this.segmentBytes);
      if (from < to) yield* this.#scan(base, from, to, buffer);
    }
  }

  async read(position: number, sizeBytes: number): Promise<Uint8Array | null> {
    const base = baseOf(position, this.segmentBytes);
    if (!this.#paths.has(base)) return null;
    const bytes = await readSegment(this.#disk, this.#path(base), base, position, sizeBytes);
    this.#applyCopies(bytes, position);
    return bytes;
  }

  /**
   * Tries every block that no intact header covers. A group names its own position, so old groups in a reused file do
   * not count.
   */
  async *#scan(base: number, from: number, to: number, buffer: Uint8Array): AsyncGenerator<SourceGroup> {
    const path = this.#path(base);
    const file = await this.#disk.open(path, { access: 'read' });
    try {
      const isCompressed = path.endsWith(COMPRESSED);
      const reader = isCompressed ? new CompressedReader(file, base) : file;
      const copyEnds = this.#copies.map((copy) => copy.position + copy.bytes.length);
      const end = isCompressed ? to : Math.min(to, Math.max(base + (await file.sizeBytes()), ...copyEnds));
      for (let position = from; position < end;) {
        const start = position;
        await readAround(reader, buffer.fill(0).subarray(0, base + this.segmentBytes - start), start - base);
        this.#applyCopies(buffer, start);
        while (position < end && position - start < buffer.length) {
          const rest = buffer.subarray(position - start);
          const header = readGroupHeader(rest);
          if (header === 'version')
            throw ofOtherRelease(`${path}: the format of the write group at byte ${position - base}`);
          if (typeof header === 'string' || header.position !== position) {
            position += BLOCK_BYTES;
            continue;
          }
          if (header.sizeBytes > rest.length) break;
          const group = verifyGroup(rest);
          if (group.ok) yield { header, lastChecksum: group.lastChecksum, bytes: rest.subarray(0, header.sizeBytes) };
          else this.faults.add(`${path}: the write group at byte ${position - base} is damaged (${group.reason})`);
          position += header.sizeBytes;
        }
      }
    } finally {
      await file.close();
    }
  }

  /** The copies replace the segment's bytes, as in a replica's recovery: these may be torn, or not written yet. */
  #applyCopies(bytes: Uint8Array, position: number): void {
    for (const copy of this.#copies) {
      const from = Math.max(position, copy.position);
      const to = Math.min(position + bytes.length, copy.position + copy.bytes.length);
      if (from < to) bytes.set(copy.bytes.subarray(from - copy.position, to - copy.position), from - position);
    }
  }

  #isHead(position: number): boolean {
    return position % this.segmentBytes === BLOCK_BYTES;
  }

  #path(base: number): string {
    return this.#paths.get(base) as string;
  }
}

/**
 * The copies that only fill gaps. Where a segment has other bytes, the log may have been truncated and written again.
 */
async function uncontradicted(disk: Disk, { paths, segmentBytes }: Files, copies: readonly Copy[]): Promise<Copy[]> {
  const kept: Copy[] = [];
  for (const copy of copies) {
    const base = baseOf(copy.position, segmentBytes);
    const path = paths.get(base);
    if (path === undefined) continue;
    const stored = await readSegment(disk, path, base, copy.position, copy.bytes.length);
    if (stored.every((byte, at) => byte === 0 || byte === copy.bytes[at])) kept.push(copy);
  }
  return kept;
}

/** Bytes that are missing or cannot be read are zeros. */
async function readSegment(
  disk: Disk,
  path: string,
  base: number,
  position: number,
  sizeBytes: number,
): Promise<Uint8Array> {
  const bytes = new Uint8Array(sizeBytes);
  const reader = await openSegment(disk, path, base);
  await readAround(reader, bytes, position - base).finally(() => reader.close());
  return bytes;
}

/** If all headers are damaged, any size will do that has the same segment heads within the files. */
async function segmentBytesOf(disk: Disk, paths: ReadonlyMap<number, string>): Promise<number> {
  const sizeBytes = await readSegmentBytes(disk, paths);
  if (sizeBytes !== null) return sizeBytes;
  const divisor = (a: number, b: number): number => (b === 0 ? a : divisor(b, a % b));
  return [...paths.keys()].reduce(divisor, 0) || MAX_SEGMENT_BYTES;
}
