import { type Disk, DiskError, type DiskFile } from '../../io/disk.ts';
import { readAround } from '../recovery/group-walk.ts';
import { COMPRESSED } from '../segments/segment.ts';
import { FRAME_BYTES, type FrameRow, ROW_BYTES, readRow, rowAt, unpackFrame } from './frames.ts';

/** Frames that are read at once, and so are decompressed in one turn of the event loop. */
const FRAMES_PER_READ = 16;
/**
 * Reads give up only the sectors that fail, so the lost frames do not depend on where a read begins. Otherwise a repair
 * could leave out a frame that it can read, while the expansion of the segment replaces it with zeros.
 */
const SECTOR_BYTES = 512;

/** Reads a segment by the offsets of its raw form. */
export type SegmentReader = Pick<DiskFile, 'read' | 'close'>;

/** Opens the file of a segment, raw or compressed. The caller must not read beyond the segment's size. */
export async function openSegment(disk: Disk, path: string, base: number): Promise<SegmentReader> {
  const opened = disk.open(path, { access: 'read' });
  if (!path.endsWith(COMPRESSED)) return opened;

  try {
    return new CompressedReader(await opened, base);
  } catch (error) {
    if (error instanceof DiskError && error.code === 'ENOENT') return new CompressedReader(MISSING_FILE, base);
    throw error;
  }
}

const MISSING_FILE: SegmentReader = { read: async () => 0, close: async () => undefined };

/**
 * A frame that is damaged, unreadable or missing reads as zeros, like a lost write in a raw file. All readers of the
 * log verify its bytes, so they find that damage and have it repaired in the same way.
 */
export class CompressedReader implements SegmentReader {
  readonly #file: SegmentReader;
  readonly #base: number;
  /** For walks from header to header. Reads of several frames bypass it, so that a scrub sees the file. */
  #last: { readonly frame: number; readonly bytes: Uint8Array } | null = null;

  constructor(file: SegmentReader, base: number) {
    this.#file = file;
    this.#base = base;
  }

  async read(into: Uint8Array, offset: number): Promise<number> {
    const first = Math.floor(offset / FRAME_BYTES);
    const count = Math.ceil((offset + into.length) / FRAME_BYTES) - first;
    const copy = (frame: number, bytes: Uint8Array): void => {
      const at = frame * FRAME_BYTES - offset;
      into.set(bytes.subarray(Math.max(0, -at), into.length - at), Math.max(0, at));
    };

    into.fill(0);
    if (count === 1 && this.#last?.frame === first) copy(first, this.#last.bytes);
    else await this.visit(first, count, copy);
    return into.length;
  }

  /** Position of a frame in the log. */
  positionOf(frame: number): number {
    return this.#base + frame * FRAME_BYTES;
  }

  close(): Promise<void> {
    this.#last = null;
    return this.#file.close();
  }

  /** Visits the intact ones of `count` frames. */
  async visit(first: number, count: number, visit: (frame: number, bytes: Uint8Array) => void): Promise<void> {
    const table = await this.#bytes(rowAt(first), count * ROW_BYTES);
    for (let frame = first; frame < first + count;) {
      const rows = adjacentRows(table.subarray((frame - first) * ROW_BYTES));
      const head = rows[0];
      const tail = rows.at(-1);
      if (head === undefined || tail === undefined) {
        frame++;
        continue;
      }

      const packed = await this.#bytes(head.offset, tail.offset + tail.sizeBytes - head.offset);
      for (const row of rows) {
        const at = row.offset - head.offset;
        const bytes = unpackFrame(packed.subarray(at, at + row.sizeBytes), row, this.positionOf(frame));
        this.#last = bytes === null ? null : { frame, bytes };
        if (bytes !== null) visit(frame, bytes);
        frame++;
      }
    }
  }

  async #bytes(offset: number, sizeBytes: number): Promise<Uint8Array> {
    const bytes = Buffer.allocUnsafe(sizeBytes);
    await readAround(this.#file, bytes, offset, SECTOR_BYTES);
    return bytes;
  }
}

/** The first rows of `table` whose frames lie back to back, as all do in an intact file. */
function adjacentRows(table: Uint8Array): FrameRow[] {
  const rows: FrameRow[] = [];
  for (let at = 0; at < table.length && rows.length < FRAMES_PER_READ; at += ROW_BYTES) {
    const row = readRow(table, at);
    const previous = rows.at(-1);
    if (row === null) break;
    if (previous !== undefined && row.offset !== previous.offset + previous.sizeBytes) break;
    rows.push(row);
  }
  return rows;
}
