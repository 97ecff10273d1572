import { placeIn } from '../../../base/sorted.ts';
import { type BodiesRegion, bodiesWithin, partBytes, writePart } from '../../../protocol/batch-part.ts';
import { decompressBodies } from '../../../protocol/body-codecs.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import {
  BATCH_HEADER_BYTES,
  batchBodiesBytes,
  batchChecksum,
  batchCodec,
  batchCount,
  Codec,
  DEFAULT_BATCH_LIMITS,
} from '../../../protocol/record-batch.ts';
import { type BatchFilter, firstWanted } from './batch-filter.ts';

/**
 * Wanted messages that are further apart than this are sent as separate batches: one more header costs as much as the
 * gap.
 */
const GAP_BYTES = BATCH_HEADER_BYTES;
/**
 * A part is sent only when it is at most half of the stored batch: with less saving, the checksums cost more than the
 * bytes.
 */
const MIN_SAVING = 2;
/** Cache size of decompressed bodies: messages of one batch often fail together, and are delivered again together. */
const MAX_OPENED_BYTES = 8 * 1024 * 1024;
/**
 * A full cache shrinks to this size at once: V8 finds the first key of a Map only after skipping all that were deleted
 * before it.
 */
const SHRUNK_BYTES = (MAX_OPENED_BYTES * 7) / 8;

/** The most parts of an exact slice (`SliceRange.isExact`). Each part has a row in the header of the answer. */
const MAX_EXACT_PARTS = 256;

const ANY: BatchFilter = { tagHashes: [], sql: null };

/** Consecutive messages of a batch, from…to−1. */
export interface SliceBounds {
  readonly from: number;
  readonly to: number;
  readonly sizeBytes: number;
}

/** The part of a stored batch that a reader is sent. */
export interface Slice {
  /** null: the whole batch, as it is stored. */
  readonly parts: readonly SliceBounds[] | null;
  /** The uncompressed bodies from which the parts are written; null without parts. */
  readonly bodies: BodiesRegion | null;
  readonly sizeBytes: number;
  /** Number of wanted messages; all of them when the whole batch is sent without a filter. */
  readonly messages: number;
  /**
   * Index after the last message that the reader has dealt with; below the batch's count when a limit was reached
   * within the batch.
   */
  readonly end: number;
  /** Bytes of bodies that were decompressed for it. */
  readonly openedBytes: number;
}

/** Which messages of a batch a reader may want. */
export interface SliceRange {
  readonly from: number;
  readonly to: number;
  readonly filter: BatchFilter;
  /** Only the messages at these ascending indexes, all within the range; missing: all. */
  readonly only?: readonly number[] | undefined;
  /** Maximum number of wanted messages. */
  readonly maxMessages: number;
  /**
   * Send a part even if it saves no bytes. It must be one message, or have passed fitSeries(), so that it is not too
   * large.
   */
  readonly isAlwaysSliced?: boolean;
  /**
   * Send no other messages than the wanted ones, because the reader cannot tell them apart. The slice may end early
   * instead.
   */
  readonly isExact?: boolean;
}

/**
 * Extracts the messages that a reader wants from stored batches (src/protocol/batch-part.ts) when that saves more than
 * it costs. A batch that is wanted whole is not examined.
 */
export class Slicer {
  /** Decompressed bodies by log position and checksum; the most recently used is last. */
  readonly #opened = new Map<string, Uint8Array>();
  #openedBytes = 0;

  /**
   * @param at where a verified batch starts in `bytes`
   * @param sizeBytes size of the batch
   * @param position log position, part of the batch's key in the cache of decompressed bodies
   * @returns null when none of it is wanted
   */
  of(bytes: Uint8Array, at: number, sizeBytes: number, position: number, range: SliceRange): Slice | null {
    const count = batchCount(bytes, at);
    const { from, to, filter, maxMessages, isExact = false } = range;
    const only = range.only?.length === to - from && !isExact ? undefined : range.only;
    const isFiltered = filter.sql !== null || filter.tagHashes.length > 0 || only !== undefined;
    if (!isFiltered && from === 0 && to === count && maxMessages >= count) return wholeBatch(sizeBytes, count, count);
    const parts: SliceBounds[] = [];
    let messages = 0;
    let partsBytes = 0;
    let end = to;
    for (let i = from; i < to && messages < maxMessages;) {
      const first =
        only === undefined ? firstWanted(bytes, at, filter, i, to) : firstWantedOf(bytes, at, filter, only, i);
      if (first < 0) break;
      const last = isFiltered ? first + 1 : Math.min(to, first + maxMessages);
      if (isExact && messages > 0 && !fitsExact(parts, partsBytes + partBytes(bytes, at, first, last))) {
        end = first;
        break;
      }
      messages += last - first;
      partsBytes += addPart(parts, bytes, at, first, last, isExact ? 0 : GAP_BYTES);
      i = last;
      if (messages >= maxMessages) end = last;
    }
    if (messages === 0) return null;
    if (partsBytes * MIN_SAVING > sizeBytes && range.isAlwaysSliced !== true && !isExact)
      return wholeBatch(sizeBytes, messages, end);
    const opened = batchCodec(bytes, at) === Codec.none ? null : this.#open(bytes, at, sizeBytes, position);
    if (opened?.bodies === null) return wholeBatch(sizeBytes, messages, end);
    const bodies = opened?.bodies ?? bodiesWithin(bytes, at);
    return { parts, bodies, sizeBytes: partsBytes, messages, end, openedBytes: opened?.openedBytes ?? 0 };
  }

  /**
   * Makes a batch of the messages from…to−1, whatever that saves.
   * @returns null if they are the whole batch, or its bodies are malformed
   */
  only(
    bytes: Uint8Array,
    at: number,
    sizeBytes: number,
    position: number,
    from: number,
    to: number = from + 1,
  ): Uint8Array | null {
    const slice = this.of(bytes, at, sizeBytes, position, {
      from,
      to,
      filter: ANY,
      maxMessages: to - from,
      isAlwaysSliced: true,
    });
    return slice === null || slice.parts === null ? null : batchOf(bytes, at, slice);
  }

  /** Makes a batch of each of these messages; null when sending the whole batch costs less. */
  singles(
    bytes: Uint8Array,
    at: number,
    sizeBytes: number,
    position: number,
    indexes: readonly number[],
  ): Uint8Array[] | null {
    let singlesBytes = 0;
    const slices: Slice[] = [];
    for (const from of indexes) {
      const slice = this.of(bytes, at, sizeBytes, position, { from, to: from + 1, filter: ANY, maxMessages: 1 });
      singlesBytes += slice?.sizeBytes ?? 0;
      if (slice === null || slice.parts === null || singlesBytes * MIN_SAVING > sizeBytes) return null;
      slices.push(slice);
    }
    return slices.map((slice) => batchOf(bytes, at, slice));
  }

  /**
   * Decompresses a batch's bodies, or finds them in the cache. `bodies` is null when they are malformed: the reader
   * then gets the whole batch and detects the error.
   */
  #open(
    bytes: Uint8Array,
    at: number,
    sizeBytes: number,
    position: number,
  ): { bodies: BodiesRegion | null; openedBytes: number } {
    const name = `${position}/${batchChecksum(bytes, at)}`;
    let region = this.#opened.get(name);
    const isKnown = region !== undefined;
    if (region === undefined) {
      try {
        const stored = bytes.subarray(bodiesWithin(bytes, at).at, at + sizeBytes);
        region = decompressBodies(batchCodec(bytes, at), stored, batchBodiesBytes(bytes, at));
      } catch (error) {
        if (error instanceof LedgerError) return { bodies: null, openedBytes: 0 };
        throw error;
      }
      this.#openedBytes += region.length;
    }
    this.#opened.delete(name);
    this.#opened.set(name, region);
    if (this.#openedBytes > MAX_OPENED_BYTES) this.#shrink(name);
    return { bodies: { bytes: region, at: 0 }, openedBytes: isKnown ? 0 : region.length };
  }

  #shrink(newest: string): void {
    for (const [oldest, { length }] of this.#opened) {
      if (this.#openedBytes <= SHRUNK_BYTES || oldest === newest) return;
      this.#opened.delete(oldest);
      this.#openedBytes -= length;
    }
  }
}

/**
 * Shortens the series (reference-series.ts) of `length` messages from index `from` on until its slice fits into
 * `capacityBytes`.
 * @param at where a verified batch of `sizeBytes` starts in `bytes`
 * @returns the number of messages that are sent as one batch; at least one
 */
export function fitSeries(
  bytes: Uint8Array,
  at: number,
  sizeBytes: number,
  from: number,
  length: number,
  capacityBytes: number,
): number {
  if (length === batchCount(bytes, at) && sizeBytes <= capacityBytes) return length;

  // A part is not compressed, so it can be larger than any stored batch. Clients refuse such a batch.
  const maxBytes = Math.min(capacityBytes, DEFAULT_BATCH_LIMITS.maxBatchBytes);
  let count = 0;
  for (let partSize = BATCH_HEADER_BYTES; count < length; count++) {
    partSize += partBytes(bytes, at, from + count, from + count + 1) - BATCH_HEADER_BYTES;
    if (partSize > maxBytes) break;
  }
  return Math.max(1, count);
}

function batchOf(bytes: Uint8Array, at: number, slice: Slice): Uint8Array {
  const batch = new Uint8Array(slice.sizeBytes);
  writeSlice(batch, 0, bytes, at, slice);
  return batch;
}

/** Like firstWanted(), among the indexes of a list from `from` on. */
function firstWantedOf(
  bytes: Uint8Array,
  at: number,
  filter: BatchFilter,
  indexes: readonly number[],
  from: number,
): number {
  for (let next = placeIn(indexes, from - 1); next < indexes.length; next++) {
    const index = indexes[next] as number;
    if (firstWanted(bytes, at, filter, index, index + 1) >= 0) return index;
  }
  return -1;
}

/** Parts are not compressed, so they could exceed what a client accepts. */
const fitsExact = (parts: readonly SliceBounds[], sizeBytes: number): boolean =>
  parts.length < MAX_EXACT_PARTS && sizeBytes <= DEFAULT_BATCH_LIMITS.maxBatchBytes;

const wholeBatch = (sizeBytes: number, messages: number, end: number): Slice => ({
  parts: null,
  bodies: null,
  sizeBytes,
  messages,
  end,
  openedBytes: 0,
});

/** Adds messages to the last part if they are near, else as a new part. @returns the number of bytes that this adds */
function addPart(
  parts: SliceBounds[],
  bytes: Uint8Array,
  at: number,
  from: number,
  to: number,
  nearBytes: number,
): number {
  const before = parts.at(-1);
  const isNear =
    before !== undefined &&
    (before.to === from || partBytes(bytes, at, before.to, from) <= nearBytes + BATCH_HEADER_BYTES);
  if (!isNear) {
    const sizeBytes = partBytes(bytes, at, from, to);
    parts.push({ from, to, sizeBytes });
    return sizeBytes;
  }
  const sizeBytes = before.sizeBytes + partBytes(bytes, at, before.to, to) - BATCH_HEADER_BYTES;
  parts[parts.length - 1] = { from: before.from, to, sizeBytes };
  return sizeBytes - before.sizeBytes;
}

/** Writes the selected part of a batch into `target`, from `to` on. */
export function writeSlice(target: Uint8Array, to: number, bytes: Uint8Array, at: number, slice: Slice): void {
  if (slice.parts === null || slice.bodies === null) {
    target.set(bytes.subarray(at, at + slice.sizeBytes), to);
    return;
  }
  let next = to;
  for (const part of slice.parts) {
    writePart(target.subarray(next, next + part.sizeBytes), bytes, at, part.from, part.to, slice.bodies);
    next += part.sizeBytes;
  }
}
