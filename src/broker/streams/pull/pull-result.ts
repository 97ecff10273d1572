import { placeIn } from '../../../base/sorted.ts';
import { ENTRY_HEADER_BYTES } from '../../../log/layout.ts';
import type { PulledBatch } from '../../../protocol/pulled-batch.ts';
import { batchCount } from '../../../protocol/record-batch.ts';
import type { HiddenMessages } from '../../jobs/removal/hidden-messages.ts';
import type { Session } from '../../requests/session.ts';
import { type DeliveryReference, WHOLE_BATCH } from '../../sending/references/state/delivery.ts';
import { partOfSeries } from '../../sending/references/state/reference-series.ts';
import { Gaps } from '../../storage/retention/gaps/state/gaps.ts';
import type { BatchFilter } from './batch-filter.ts';
import { fitSeries, type Slice, type Slicer } from './slices.ts';

/**
 * The parts of series that one pull examines. A *series* is neighbouring messages of one batch that are retried
 * together. With a filter, each message is a part, and the units of a pull may have half a million.
 */
const MAX_SERIES_PARTS = 512;

/** What to read; the caller has applied the broker's limits already. */
export interface ReadRange extends BatchFilter {
  readonly offset: number;
  readonly maxBytes: number;
  readonly maxMessages: number;
  /**
   * When a batch is sent only in part because of `maxMessages`: if it has more than this many times the messages that
   * are still wanted. With 8 and 10 wanted messages, a batch of 80 is sent whole, and one of 81 is sliced after 10. 1:
   * never more than `maxMessages`. Infinity: batches are not sliced for this reason.
   */
  readonly maxExcess: number;
  /** End of the range, exclusive; missing: the queue's end. */
  readonly endOffset?: number;
  /** Only the messages at these ascending offsets are wanted; missing: all. */
  readonly only?: readonly number[] | undefined;
  /**
   * The offsets that retention has deleted. Their messages are not sent, not even as the rest of a batch. A pop needs
   * no gaps, because it names the offsets of its jobs.
   */
  readonly gaps?: Gaps;
  /** Removed messages whose bytes are still in the log. They are not sent either. */
  readonly hidden?: HiddenMessages | undefined;
  /**
   * No message before `offset` is sent with its batch. A client normally drops those by their offsets, but cannot if it
   * knows its own offset with an earlier shift.
   */
  readonly beginsExactly?: boolean;
  /** One reference may stand for a series of messages (reference-series.ts). */
  readonly series?: boolean;
  /**
   * Set by pops. The group's workers are going to want the topic's other queues (shared-reads.ts) and the rest of a
   * batch (batch-cache.ts), so a read from the files caches them.
   */
  readonly sharesReads?: boolean;
  /** Free bytes to leave before this many batches, for the header of the answer. Missing: enough for that of a pull. */
  readonly headroomBytes?: (batches: number) => number;
  /**
   * Why the reader may not get a message that a reference has placed; null if it may. The result ends before the first
   * such message, whatever a filter says about it: otherwise a filter would tell its contents.
   */
  readonly refusalOf?: ((reference: DeliveryReference) => string | null) | undefined;
  /** The session that gets the result. Nothing is read from the files for it while it is closed or congested. */
  readonly session: Pick<Session, 'closed' | 'congested'>;
}

/** Batches of one queue, ready to be sent. */
export interface ReadResult {
  readonly nextOffset: number;
  /** Offset after the last message that counts for `maxMessages`; the result may contain the rest of its batch too. */
  readonly wantedEnd: number;
  readonly batches: readonly PulledBatch[];
  readonly messages: number;
  /**
   * Bytes that a filter left out of the examined batches. A batch that the tags of its reference exclude does not
   * count.
   */
  readonly filteredBytes: number;
  /** `headroomBytes` free bytes, then the batches back to back; null when there are no batches. */
  readonly raw: Uint8Array | null;
  readonly headroomBytes: number;
  /** Log position of the first batch that was read from the files; −1: all were in memory. */
  readonly coldFrom: number;
  /** From `refusalOf`, about the message at `nextOffset`. */
  readonly refusal?: string | null;
}

/**
 * A batch to read. If a reference placed it, position and size are those of the entry that the reference points at,
 * where its bytes are now.
 */
export interface Chosen {
  readonly reference: DeliveryReference | null;
  readonly position: number;
  /** Entry header and body. */
  readonly sizeBytes: number;
  readonly baseOffset: number;
  /** Offsets that it covers. With the reference of a single message, these are the series that the reference begins. */
  readonly count: number;
  readonly logTimeMs: number;
}

/** Makes an answer of the chosen batches, which are added in their order as they come from the files. */
export interface Gathering {
  /** @param entry verified, and never changed */
  add(choice: Chosen, entry: Uint8Array): void;
  result(): ReadResult;
}

/** A batch that is sent, whole or in part. */
export interface Found {
  readonly choice: Chosen;
  readonly slice: Slice;
  readonly entry: Uint8Array;
}

const between = (ascending: readonly number[], from: number, to: number): number[] =>
  ascending.slice(placeIn(ascending, from - 1), placeIn(ascending, to - 1));

/**
 * The batches that one read has gathered so far. `reader.ts` offers it the units of a queue in order. It selects the
 * wanted messages of each batch, and tells when a limit of the ReadRange is reached. Its public fields become those of
 * the ReadResult.
 */
export class PullResult {
  readonly #range: ReadRange;
  readonly #gaps: Gaps;
  readonly found: Found[] = [];
  nextOffset: number;
  wantedEnd: number;
  filteredBytes = 0;
  messages = 0;
  sizeBytes = 0;
  /** Bytes of bodies that were decompressed for it. */
  openedBytes = 0;
  refusal: string | null = null;
  #seriesParts = 0;
  #endsWithinBatch = false;

  constructor(range: ReadRange) {
    this.#range = range;
    this.#gaps = range.gaps ?? Gaps.NONE;
    this.nextOffset = range.offset;
    this.wantedEnd = range.offset;
  }

  get isFull(): boolean {
    return this.#endsWithinBatch || this.messages >= this.#range.maxMessages;
  }

  /** undefined: as for a pull. */
  headroomBytes(batches: number): number | undefined {
    return this.#range.headroomBytes?.(batches);
  }

  /** Whether `only` has none of these messages. */
  excludes(baseOffset: number, count: number): boolean {
    const { only } = this.#range;
    return only !== undefined && placeIn(only, baseOffset - 1) === placeIn(only, baseOffset + count - 1);
  }

  /**
   * Maximum length of a series that begins at `baseOffset`. A filter decides about each message, so there is no series
   * with one.
   */
  maxSeries(baseOffset: number, endOffset: number): number {
    const { series, sql, tagHashes, hidden, maxMessages } = this.#range;
    if (series !== true || sql !== null || tagHashes.length > 0 || hidden !== undefined) return 1;
    return Math.min(maxMessages - this.messages, endOffset - baseOffset, this.#gaps.firstFrom(baseOffset) - baseOffset);
  }

  /**
   * Extends a unit to the series of `length` references that it begins, as far as there is room.
   * @param entry header included
   */
  withSeries(unit: Chosen, entry: Uint8Array, length: number): Chosen {
    if (length === 1 || unit.reference === null) return unit;
    const storedBytes = unit.sizeBytes - ENTRY_HEADER_BYTES;
    const capacityBytes = this.#range.maxBytes - this.sizeBytes;
    return {
      ...unit,
      count: fitSeries(entry, ENTRY_HEADER_BYTES, storedBytes, unit.reference.messageIndex, length, capacityBytes),
    };
  }

  /**
   * Adds the messages from `nextOffset` on of a unit whose reference places a series: together if the reader accepts
   * that, else one by one.
   * @returns false when the answer ends before the last of them
   */
  addSeries(unit: Chosen, entry: Uint8Array, endOffset: number, slicer: Slicer): boolean {
    const end = Math.min(unit.baseOffset + unit.count, endOffset);
    for (let baseOffset = Math.max(unit.baseOffset, this.nextOffset); baseOffset < end; baseOffset = this.nextOffset) {
      if (this.isFull || this.#seriesParts++ === MAX_SERIES_PARTS) return false;
      if (this.#gaps.has(baseOffset)) {
        this.passOver(Math.min(end, this.#gaps.skip(baseOffset)), 0);
        continue;
      }
      const reference = partOfSeries(unit.reference as DeliveryReference, baseOffset - unit.baseOffset, 1);
      const choice = this.withSeries(
        { ...unit, reference, baseOffset, count: 1 },
        entry,
        this.maxSeries(baseOffset, end),
      );
      if (!this.add(choice, entry, this.sliceOf(choice, entry, slicer))) return false;
    }
    return true;
  }

  /** Selects the wanted part of a batch. @param entry header included @returns null when nothing of it is wanted */
  sliceOf(
    { reference, position, sizeBytes, baseOffset, count }: Chosen,
    entry: Uint8Array,
    slicer: Slicer,
  ): Slice | null {
    const { offset, endOffset = Number.MAX_SAFE_INTEGER, maxExcess, hidden } = this.#range;
    const isSingle = reference !== null && reference.messageIndex !== WHOLE_BATCH;
    const from = isSingle ? reference.messageIndex : Math.max(0, offset - baseOffset);
    const to = isSingle ? from + count : Math.min(count, endOffset - baseOffset);
    const left = this.#range.maxMessages - this.messages;
    const maxMessages = to - from > left * maxExcess ? left : Number.POSITIVE_INFINITY;
    const shift = (isSingle ? from : 0) - baseOffset;
    const indexes = (): number[] => Array.from({ length: to - from }, (_, i) => from + i);
    const isHidden = (index: number): boolean =>
      hidden?.has(index - shift, reference?.position ?? position, index) === true;
    // A gap before `offset` counts, too: the client may have asked for an offset within it, and would not drop its
    // messages.
    const isExact =
      this.#gaps.firstFrom(baseOffset) < to - shift ||
      (this.#range.beginsExactly === true && offset > baseOffset) ||
      (hidden !== undefined && indexes().some(isHidden));
    let only = this.#range.only && between(this.#range.only, from - shift, to - shift).map((wanted) => wanted + shift);
    if (isExact) only = (only ?? indexes()).filter((index) => !this.#gaps.has(index - shift) && !isHidden(index));
    // A reader of a shared topic needs no permission on the batch's topic, so it gets only the messages that are
    // referred to.
    const isAlwaysSliced = isSingle && count < batchCount(entry, ENTRY_HEADER_BYTES);
    const range = { from, to, filter: this.#range, maxMessages, isAlwaysSliced, only, isExact };
    return slicer.of(entry, ENTRY_HEADER_BYTES, sizeBytes - ENTRY_HEADER_BYTES, position, range);
  }

  /** @returns false when there is no room for it, or the reader may not get it */
  add(choice: Chosen, entry: Uint8Array, slice: Slice | null): boolean {
    const { baseOffset, count, reference, sizeBytes } = choice;
    if (reference !== null) this.refusal ??= this.#range.refusalOf?.(reference) ?? null;
    if (this.refusal !== null) return false;

    const storedBytes = sizeBytes - ENTRY_HEADER_BYTES;
    if (slice === null) {
      this.passOver(Math.min(baseOffset + count, this.#range.endOffset ?? Number.MAX_SAFE_INTEGER), storedBytes);
      return true;
    }
    this.openedBytes += slice.openedBytes;
    if (!this.#hasCapacity(slice.sizeBytes, slice.messages)) return false;
    this.found.push({ choice, slice, entry });
    const isFiltered = this.#range.sql !== null || this.#range.tagHashes.length > 0;
    if (reference === null && isFiltered) this.filteredBytes += storedBytes - slice.sizeBytes;
    this.sizeBytes += slice.sizeBytes;
    this.messages += slice.messages;
    const isSingle = reference !== null && reference.messageIndex !== WHOLE_BATCH;
    this.wantedEnd = isSingle ? baseOffset + count : baseOffset + slice.end;
    this.nextOffset = slice.parts === null || isSingle ? baseOffset + count : this.wantedEnd;
    this.#endsWithinBatch = this.nextOffset < baseOffset + count;
    return true;
  }

  /** Counts a batch that is not read yet at its full size. @returns false when there is no room for it */
  reserve({ sizeBytes, baseOffset, count }: Chosen): boolean {
    if (this.sizeBytes > 0 && !this.#fits(sizeBytes, count)) return false;
    this.sizeBytes += sizeBytes;
    this.messages += count;
    this.nextOffset = baseOffset + count;
    return true;
  }

  /** Goes on at the offset `end` without sending the messages before it, such as those that a filter excludes. */
  passOver(end: number, filteredBytes: number): void {
    this.nextOffset = end;
    this.wantedEnd = end;
    this.filteredBytes += filteredBytes;
  }

  /** The first batch is sent whatever its size. */
  #hasCapacity(sizeBytes: number, messages: number): boolean {
    return this.found.length === 0 || this.#fits(sizeBytes, messages);
  }

  #fits(sizeBytes: number, messages: number): boolean {
    return this.sizeBytes + sizeBytes <= this.#range.maxBytes && this.messages + messages <= this.#range.maxMessages;
  }
}
