import { DiskError, type DiskFile } from '../../io/disk.ts';
import { BLOCK_BYTES } from '../layout.ts';
import { freeSpace, type Pace, unlink } from './large-files.ts';
import { COMPRESSED, encodeSegmentHeader, segmentName } from './segment.ts';
import type { Segment, SegmentFiles } from './segment-files.ts';
import { type SegmentSpaceOptions, TEMPORARY } from './segment-space.ts';

const COPY_BYTES = 1024 * 1024;
/** An expansion syncs after this many bytes. A write of the log would wait behind one large sync at the end. */
const SYNC_BYTES = 8 * COPY_BYTES;

/** Writes the new file. It should give up, and resolve to false, once `isCurrent()` is false. */
type Fill = (file: DiskFile, isCurrent: () => boolean) => Promise<boolean>;

/**
 * Exchanges the raw file of a segment for a compressed one, or the reverse. The new file is written under a temporary
 * name, synced and renamed. The old one is deleted only when that name is durable. So a crash leaves one whole file or
 * both, and then the raw one counts.
 *
 * The new file gets a new Segment in the store's list. Reads that are under way finish with the old one, as they do
 * after a trim.
 */
export class SegmentForms {
  readonly #options: SegmentSpaceOptions;
  readonly #segments: Segment[];
  readonly #files: SegmentFiles;
  readonly #expanding = new Map<Segment, Promise<unknown>>();
  #renaming: Promise<unknown> = Promise.resolve();

  constructor(options: SegmentSpaceOptions, segments: Segment[], files: SegmentFiles) {
    this.#options = options;
    this.#segments = segments;
    this.#files = files;
  }

  /** The first block of a segment. Its content is known without the file. */
  headerOf({ base }: Segment): Uint8Array {
    const header = new Uint8Array(BLOCK_BYTES);
    encodeSegmentHeader(header, base, this.#options.segmentBytes, this.#options.clusterHash);
    return header;
  }

  /**
   * Runs work that creates or deletes files of closed segments, while no files are exchanged. It does not wait for a
   * file to be filled.
   */
  exclusive<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#renaming.then(work);
    this.#renaming = done.catch(() => undefined);
    return done;
  }

  /**
   * Gives a segment its other form. Rejects like `fill`, or with a DiskError; after a full disk it may be repeated.
   * @param pace spreads the deletion of the old file over time
   * @returns false when `fill` gave up, or the segment was written to or removed meanwhile
   */
  async exchange(segment: Segment, fill: Fill, pace: Pace = async () => false): Promise<boolean> {
    const { disk, directory, segmentBytes } = this.#options;
    const isRaw = segment.compressedBytes === null;
    const path = `${directory}/${segmentName(segment.base)}${isRaw ? COMPRESSED : ''}`;
    const { writesEnded } = segment;
    const isCurrent = (): boolean => !segment.removed && segment.writesBegun === writesEnded;

    const sizeBytes = await this.#writeTemporary(path + TEMPORARY, (file) => fill(file, isCurrent));
    if (sizeBytes === null) return false;

    const next = { ...this.#files.newSegment(segment.base, path), filledBytes: segmentBytes };
    // A raw file that is not synced yet would count after a crash, and no later sync would find it.
    const mayReplace = (): boolean => isCurrent() && !segment.dirty;
    const replaced = await this.exclusive(async () => {
      if (!mayReplace()) return disk.remove(path + TEMPORARY).then(() => null);

      await disk.rename(path + TEMPORARY, path).catch(async (error: unknown) => {
        await disk.remove(path + TEMPORARY);
        throw error;
      });
      await disk.syncDirectory(directory);
      if (!mayReplace()) return unlink(disk, path, 0).then(() => null);

      const replacement = isRaw ? { ...next, compressedBytes: sizeBytes } : { ...next, isExpanded: true };
      this.#segments[this.#segments.indexOf(segment)] = replacement;
      const isIdle = await this.#files.retire(segment);
      const file = await unlink(disk, segment.path, isRaw && isIdle ? segmentBytes : 0);
      return { file };
    });

    // This runs outside of exclusive(), because a trim stops all writes while it waits for that.
    if (replaced?.file) await freeSpace(replaced.file, pace);
    return replaced !== null;
  }

  /**
   * Makes a compressed segment raw, so that it can be written. Damaged frames become zeros. Rejects like exchange().
   */
  async expand(segment: Segment): Promise<void> {
    let running = this.#expanding.get(segment);
    if (running === undefined) {
      const fill: Fill = (file, isCurrent) => this.#copyRaw(segment, file, isCurrent);
      running = this.exchange(segment, fill).finally(() => this.#expanding.delete(segment));
      this.#expanding.set(segment, running);
    }
    await running;
  }

  /** Resolves when no segment is being expanded. */
  async whenIdle(): Promise<void> {
    await Promise.allSettled(this.#expanding.values());
  }

  async #copyRaw(segment: Segment, file: DiskFile, isCurrent: () => boolean): Promise<boolean> {
    const { disk, directory, segmentBytes } = this.#options;
    // An attempt that cannot succeed would take the last space from the log.
    const { freeBytes } = await disk.space(directory);
    if (freeBytes < segmentBytes) throw new DiskError('ENOSPC', 'write', file.path);

    const buffer = new Uint8Array(Math.min(COPY_BYTES, segmentBytes));
    for (let at = 0; at < segmentBytes; at += COPY_BYTES) {
      if (!isCurrent()) return false;

      const bytes = buffer.subarray(0, segmentBytes - at);
      await this.#files.read(segment, bytes, at);
      if (at === 0) bytes.set(this.headerOf(segment));
      await file.write(bytes, at);
      if ((at + COPY_BYTES) % SYNC_BYTES === 0) await file.sync();
    }
    return true;
  }

  /** @returns the size of the synced file; null when `fill` gave up. An incomplete file is removed */
  async #writeTemporary(path: string, fill: (file: DiskFile) => Promise<boolean>): Promise<number | null> {
    const { disk } = this.#options;
    const write = async (file: DiskFile): Promise<number | null> => {
      await file.truncate(0);
      const isFilled = await fill(file);
      if (!isFilled) return null;

      await file.sync();
      return file.sizeBytes();
    };

    let sizeBytes: number | null = null;
    try {
      const file = await disk.open(path, { access: 'readwrite', create: true });
      sizeBytes = await write(file).finally(() => file.close());
      return sizeBytes;
    } catch (error) {
      // Buffered writes may find the disk full only in their sync. The log has not failed, as this file is discarded.
      if (error instanceof DiskError && ['ENOSPC', 'EDQUOT'].includes(error.code)) {
        throw new DiskError(error.code, 'write', path);
      }
      throw error;
    } finally {
      if (sizeBytes === null) await disk.remove(path);
    }
  }
}
