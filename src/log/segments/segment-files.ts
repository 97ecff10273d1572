import { assert } from '../../base/assert.ts';
import type { Clock } from '../../io/clock.ts';
import type { Disk, DiskFile } from '../../io/disk.ts';
import { CompressedReader, openSegment, type SegmentReader } from '../compression/compressed-reader.ts';
import { FrameCache } from '../compression/frame-cache.ts';
import type { FlushMode } from '../types.ts';

/** Maximum number of segments with open descriptors. Beyond it the least recently used idle one is closed. */
const MAX_OPEN_SEGMENTS = 16;

export interface Segment {
  readonly base: number;
  readonly path: string;
  /** Both descriptors are opened at first use. Reads use the writer's when it is open. */
  reader: Promise<SegmentReader> | null;
  writer: Promise<DiskFile> | null;
  /** Size of the part that may be read and written. A raw file ends there. */
  filledBytes: number;
  /** Size of the file if it is compressed, and so cannot be written; null: it is raw. */
  compressedBytes: number | null;
  /** The file was made from a compressed one by this process. */
  isExpanded: boolean;
  /** Writes by this process. A copy of the file is current if no more have begun than had ended before the copy. */
  writesBegun: number;
  writesEnded: number;
  /** Between these offsets there may be holes, where a write fails on a full disk. Other filled space is allocated. */
  holeStart: number;
  holeEnd: number;
  /**
   * A reused file has the bytes of a deleted segment from this offset on. They are never read. null: the file has none.
   */
  oldFrom: number | null;
  /** Number of running operations. The descriptors stay open until it is 0. */
  users: number;
  removed: boolean;
  lastUse: number;
  /** Asynchronous flush: the file was written since the last fdatasync. */
  dirty: boolean;
  /** The header is damaged or the whole file is missing. restore() writes it again. */
  headless: boolean;
}

interface SegmentFilesOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly flush: FlushMode;
  readonly segmentBytes: number;
}

/** Opens the files of segments when they are used, and closes those that are idle when too many are open. */
export class SegmentFiles {
  readonly #options: SegmentFilesOptions;
  /** Segments with a descriptor. */
  readonly #open = new Set<Segment>();
  /** Whether the log no longer writes to the segment. */
  readonly #isComplete: (segment: Segment) => boolean;
  readonly #cache: FrameCache;
  #uses = 0;

  constructor(options: SegmentFilesOptions, isComplete: (segment: Segment) => boolean) {
    this.#options = options;
    this.#cache = new FrameCache(options.clock);
    this.#isComplete = isComplete;
  }

  newSegment(base: number, path: string): Segment {
    const lastUse = this.#uses++;
    return {
      base,
      path,
      reader: null,
      writer: null,
      filledBytes: 0,
      compressedBytes: null,
      isExpanded: false,
      writesBegun: 0,
      writesEnded: 0,
      holeStart: 0,
      holeEnd: 0,
      oldFrom: null,
      users: 0,
      removed: false,
      lastUse,
      dirty: false,
      headless: false,
    };
  }

  /** Takes the segment's descriptor for writes; done() gives it back. */
  async use(segment: Segment): Promise<DiskFile> {
    assert(segment.compressedBytes === null, 'write to a compressed segment');

    segment.writer ??= this.#options.disk.open(segment.path, {
      access: 'readwrite',
      durable: this.#options.flush === 'sync',
    });
    return this.#take(segment, segment.writer);
  }

  /** Reads at an offset of the segment's raw form. */
  async read(segment: Segment, into: Uint8Array, offset: number, mayCache = false): Promise<number> {
    if (segment.writer === null) {
      segment.reader ??= openSegment(this.#options.disk, segment.path, segment.base);
    }
    const opened = segment.writer ?? (segment.reader as Promise<SegmentReader>);
    const file = await this.#take(segment, opened);

    try {
      if (mayCache && file instanceof CompressedReader) {
        return await this.#cache.read(file, into, offset, this.#options.segmentBytes);
      }
      return await file.read(into, offset);
    } finally {
      await this.done(segment);
    }
  }

  /** Keeps a file that the caller has opened for later reads. */
  adopt(segment: Segment, reader: SegmentReader): void {
    segment.reader = Promise.resolve(reader);
    this.#open.add(segment);
  }

  async done(segment: Segment): Promise<void> {
    segment.users--;
    if (segment.users === 0 && segment.removed) await this.close(segment);
    else if (this.#open.size > MAX_OPEN_SEGMENTS) await this.closeIdle();
  }

  /**
   * The segment has left the store's list, and its file may be deleted when this resolves. A running read keeps its
   * descriptor until it is done.
   * @returns whether there is no such read
   */
  async retire(segment: Segment): Promise<boolean> {
    segment.removed = true;
    const isIdle = segment.users === 0;
    await (isIdle ? this.close(segment) : Promise.allSettled([segment.reader, segment.writer]));
    return isIdle;
  }

  async closeIdle(): Promise<void> {
    if (this.#open.size <= MAX_OPEN_SEGMENTS) return;

    const idle = [...this.#open].filter(
      (segment) => segment.users === 0 && !segment.dirty && this.#isComplete(segment),
    );
    idle.sort((a, b) => a.lastUse - b.lastUse);
    if (idle[0] !== undefined) await this.close(idle[0]);
  }

  async close(segment: Segment): Promise<void> {
    const { reader, writer } = segment;
    segment.reader = null;
    segment.writer = null;
    this.#open.delete(segment);

    const readerFile = await reader;
    await readerFile?.close();
    const writerFile = await writer;
    await writerFile?.close();
  }

  async #take<File>(segment: Segment, opened: Promise<File>): Promise<File> {
    segment.users++;
    segment.lastUse = this.#uses++;
    this.#open.add(segment);

    try {
      return await opened;
    } catch (error) {
      segment.users--;
      if (segment.writer === opened) segment.writer = null;
      if (segment.reader === opened) segment.reader = null;
      throw error;
    }
  }
}

/** @param segments ascending, without gaps */
export function segmentAt(segments: readonly Segment[], position: number, segmentBytes: number): Segment | null {
  const first = segments[0];
  if (first === undefined || position < first.base) return null;
  return segments[Math.floor((position - first.base) / segmentBytes)] ?? null;
}
