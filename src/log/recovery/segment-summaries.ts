import { Packr } from 'msgpackr';
import { readU32, writeU32 } from '../../base/bytes.ts';
import { crc32 } from '../../base/crc.ts';
import { type Disk, DiskError, isOutOfSpace } from '../../io/disk.ts';
import type { GroupIndex, GroupSummary } from '../../raft/group-index.ts';
import { type GroupHeader, readGroupHeader } from '../group-codec.ts';
import { BLOCK_BYTES } from '../layout.ts';
import { segmentBase, segmentName } from '../segments/segment.ts';
import type { SegmentStore } from '../segments/segment-store.ts';
import { readWhatCan } from './group-walk.ts';

/** Summary of a closed segment whose entries are all committed. With it a start need not read the group headers. */
export interface SegmentSummary extends GroupSummary {
  readonly base: number;
  /** Chain checksum before its first group. */
  readonly previousChecksum: number;
  /** Chain checksum after its last group, which the next segment's first group has as its previousChecksum. */
  readonly lastChecksum: number;
}

const VERSION = 1;
const CHECKSUM_BYTES = 4;
const packr = new Packr({ useRecords: false });

type Packed = readonly [
  version: number,
  base: number,
  lastIndex: number,
  previousChecksum: number,
  lastChecksum: number,
  marks: readonly number[],
  terms: readonly number[],
];

export interface SegmentSummariesOptions {
  readonly disk: Disk;
  /** Undefined: no summaries are stored. */
  readonly directory: string | undefined;
  readonly store: SegmentStore;
  readonly index: GroupIndex;
  readonly segmentBytes: number;
}

/**
 * Summaries of segments, one file each, with the segment's name. They are derived from the log and never synced. If one
 * is missing, torn or of another version, the start reads that segment's headers. Recovery compares the chain checksums
 * at both ends and ignores a summary that does not match the log.
 */
export class SegmentSummaries {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #store: SegmentStore;
  readonly #index: GroupIndex;
  readonly #segmentBytes: number;
  readonly #bases: Set<number>;
  /** Summaries that were loaded but not confirmed. keep() writes them again. */
  readonly #unconfirmed = new Set<number>();

  private constructor(options: SegmentSummariesOptions & { readonly directory: string }, bases: Set<number>) {
    this.#disk = options.disk;
    this.#directory = options.directory;
    this.#store = options.store;
    this.#index = options.index;
    this.#segmentBytes = options.segmentBytes;
    this.#bases = bases;
  }

  /** Rejects with a DiskError. @returns null when no summaries are stored */
  static async open(options: SegmentSummariesOptions): Promise<SegmentSummaries | null> {
    const { disk, directory } = options;
    if (directory === undefined) return null;

    await disk.mkdir(directory);
    const names = await disk.list(directory);
    const bases = names.map(segmentBase).filter((base) => base !== null);
    return new SegmentSummaries({ ...options, directory }, new Set(bases));
  }

  /**
   * Loads a stored summary. The caller compares it with the log and then calls confirm().
   * @returns null when there is no intact one
   */
  async load(base: number): Promise<SegmentSummary | null> {
    if (!this.#bases.has(base)) return null;

    this.#unconfirmed.add(base);
    return decode(await this.#read(base), base);
  }

  confirm(base: number): void {
    this.#unconfirmed.delete(base);
  }

  /**
   * Writes the missing summaries of the segments before `position`, which must all be committed.
   * Rejects with a DiskError.
   */
  async keep(position: number): Promise<void> {
    for (const base of this.#unconfirmed) await this.#forget(base);
    this.#unconfirmed.clear();

    for (const base of [...this.#store.bases]) {
      if (base + this.#segmentBytes + BLOCK_BYTES > position) return;
      const summary = this.#bases.has(base) ? null : await this.#make(base);
      if (summary === null) continue;

      try {
        await this.#save(summary);
      } catch (error) {
        // Without the summary the next start only takes longer.
        if (!isOutOfSpace(error)) throw error;
        return this.#forget(base);
      }
    }
  }

  /**
   * Durably removes the summaries before `base`. Call it before those segments are deleted, or a start would take them
   * for lost.
   */
  async removeBefore(base: number): Promise<void> {
    for (const known of [...this.#bases]) {
      if (known < base) await this.#forget(known);
    }
    await this.#disk.syncDirectory(this.#directory);
  }

  async removeAll(): Promise<void> {
    await this.removeBefore(Number.POSITIVE_INFINITY);
  }

  /** @returns null when the first group of this or the next segment is damaged, or a trim removed the segment */
  async #make(base: number): Promise<SegmentSummary | null> {
    const first = await this.#headerAt(base + BLOCK_BYTES);
    const next = await this.#headerAt(base + this.#segmentBytes + BLOCK_BYTES);
    if (first === null || next === null || first.firstIndex < this.#index.firstIndex) return null;

    const summary = this.#index.summary(first.firstIndex, next.firstIndex - 1);
    if (summary === null) return null;
    return { ...summary, base, previousChecksum: first.previousChecksum, lastChecksum: next.previousChecksum };
  }

  async #headerAt(position: number): Promise<GroupHeader | null> {
    const bytes = new Uint8Array(BLOCK_BYTES);
    const got = await readWhatCan(this.#store, bytes, position);
    const header = readGroupHeader(bytes.subarray(0, got));
    return typeof header === 'string' || header.position !== position ? null : header;
  }

  async #save(summary: SegmentSummary): Promise<void> {
    const path = this.#path(summary.base);
    await this.#disk.remove(path);

    const file = await this.#disk.open(path, { access: 'readwrite', create: true });
    try {
      await file.write(encode(summary), 0);
    } finally {
      await file.close();
    }

    this.#bases.add(summary.base);
  }

  async #forget(base: number): Promise<void> {
    this.#bases.delete(base);
    await this.#disk.remove(this.#path(base));
  }

  async #read(base: number): Promise<Uint8Array> {
    const file = await this.#disk.open(this.#path(base), { access: 'read' });
    try {
      const bytes = new Uint8Array(await file.sizeBytes());
      const got = await file.read(bytes, 0);
      return bytes.subarray(0, got);
    } catch (error) {
      if (error instanceof DiskError) return new Uint8Array(0);
      throw error;
    } finally {
      await file.close();
    }
  }

  #path(base: number): string {
    return `${this.#directory}/${segmentName(base)}`;
  }
}

function encode({ base, lastIndex, previousChecksum, lastChecksum, marks, terms }: SegmentSummary): Uint8Array {
  const packed: Packed = [
    VERSION,
    base,
    lastIndex,
    previousChecksum,
    lastChecksum,
    marks.flatMap(({ firstIndex, position }) => [firstIndex, position]),
    terms.flatMap(({ firstIndex, term }) => [firstIndex, term]),
  ];
  const body = packr.pack(packed);

  const bytes = new Uint8Array(CHECKSUM_BYTES + body.length);
  bytes.set(body, CHECKSUM_BYTES);
  writeU32(bytes, 0, crc32(body));
  return bytes;
}

function decode(bytes: Uint8Array, base: number): SegmentSummary | null {
  if (bytes.length <= CHECKSUM_BYTES) return null;
  const body = bytes.subarray(CHECKSUM_BYTES);
  if (readU32(bytes, 0) !== crc32(body)) return null;

  const [version, ...rest] = packr.unpack(body) as Packed;
  const [stored, lastIndex, previousChecksum, lastChecksum, marks, terms] = rest;
  if (version !== VERSION || stored !== base) return null;

  return {
    base,
    lastIndex,
    previousChecksum,
    lastChecksum,
    marks: pairs(marks).map(([firstIndex, position]) => ({ firstIndex, position })),
    terms: pairs(terms).map(([firstIndex, term]) => ({ firstIndex, term })),
  };
}

function pairs(flat: readonly number[]): [number, number][] {
  return Array.from({ length: flat.length / 2 }, (_, at) => [flat[2 * at] as number, flat[2 * at + 1] as number]);
}
