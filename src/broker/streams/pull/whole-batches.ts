import { shortLivedBytes } from '../../../base/slab.ts';
import type { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import { ENTRY_HEADER_BYTES } from '../../../log/layout.ts';
import { pullHeadroomBytes } from '../../../protocol/frame.ts';
import type { PulledBatch } from '../../../protocol/pulled-batch.ts';
import type { ReplicaApi } from '../../../replica/types.ts';
import { REFERENCE_BYTES } from '../../sending/references/state/delivery.ts';
import type { Chosen, Gathering, ReadRange, ReadResult } from './pull-result.ts';

export const wantsEveryMessage = ({ sql, tagHashes, only, hidden }: ReadRange): boolean =>
  sql === null && tagHashes.length === 0 && only === undefined && hidden === undefined;

/**
 * A shortcut for the usual read of `reader.ts`: whole batches that are still in memory. Their units alone tell whether
 * it applies. The general way, a PullResult, keeps four more objects for each batch, which is most of the cost of
 * messages that were sent one at a time.
 * @param length number of `units`
 * @returns null if the read needs anything else
 */
export function readWholeBatches(
  replica: Pick<ReplicaApi, 'readHot'>,
  range: ReadRange,
  endOffset: number,
  units: UnitBatch,
  length: number,
): ReadResult | null {
  if (
    length === 0 ||
    !wantsEveryMessage(range) ||
    replica.readHot(units.position[0] as number, ENTRY_HEADER_BYTES) === null
  )
    return null;
  const end = Math.min(endOffset, range.offset + range.maxMessages);
  let nextOffset = range.offset;
  let count = 0;
  let allBytes = 0;
  for (; count < length && nextOffset < end; count++) {
    if (units.baseOffset[count] !== nextOffset || units.sizeBytes[count] === REFERENCE_BYTES) return null;
    nextOffset += units.count[count] as number;
    allBytes += (units.sizeBytes[count] as number) - ENTRY_HEADER_BYTES;
    if (nextOffset > end || allBytes > range.maxBytes) return null;
  }
  if (count === 0 || hasGapBefore(range, nextOffset)) return null;

  const answer = new WholeBatches(range, count, allBytes);
  for (let i = 0; i < count; i++) {
    const position = units.position[i] as number;
    const batch = replica.readHot(position + ENTRY_HEADER_BYTES, (units.sizeBytes[i] as number) - ENTRY_HEADER_BYTES);
    if (batch === null) return null;
    answer.add(units.baseOffset[i] as number, units.logTimeMs[i] as number, position, batch);
  }
  return answer.result(nextOffset, -1);
}

/** Whether the range wants all messages of these batches, and no others. */
export function areWholeBatches(range: ReadRange, chosen: readonly Chosen[]): boolean {
  let nextOffset = range.offset;
  for (const { reference, baseOffset, count } of chosen) {
    if (reference !== null || baseOffset !== nextOffset) return false;
    nextOffset += count;
  }
  const end = Math.min(range.endOffset ?? nextOffset, range.offset + range.maxMessages);
  return wantsEveryMessage(range) && nextOffset <= end && !hasGapBefore(range, nextOffset);
}

/** Like readWholeBatches(), for batches from the files. Each is copied as soon as it is read. */
export function gatherWholeBatches(range: ReadRange, chosen: readonly Chosen[]): Gathering {
  const allBytes = chosen.reduce((sum, { sizeBytes }) => sum + sizeBytes - ENTRY_HEADER_BYTES, 0);
  const answer = new WholeBatches(range, chosen.length, allBytes);
  const last = chosen.at(-1) as Chosen;
  return {
    add: ({ baseOffset, logTimeMs, position }, entry) =>
      answer.add(baseOffset, logTimeMs, position, entry.subarray(ENTRY_HEADER_BYTES)),
    result: () => answer.result(last.baseOffset + last.count, (chosen[0] as Chosen).position),
  };
}

const hasGapBefore = ({ gaps, offset }: ReadRange, end: number): boolean => (gaps?.firstFrom(offset) ?? end) < end;

/** An answer of consecutive, whole batches, whose number and size are known beforehand. */
class WholeBatches {
  readonly #offset: number;
  readonly #headroomBytes: number;
  readonly #raw: Uint8Array;
  readonly #batches: PulledBatch[] = [];
  #at: number;

  constructor(range: ReadRange, count: number, allBytes: number) {
    this.#offset = range.offset;
    this.#headroomBytes = (range.headroomBytes ?? pullHeadroomBytes)(count);
    this.#raw = shortLivedBytes(this.#headroomBytes + allBytes);
    this.#at = this.#headroomBytes;
  }

  /** @param position of the batch's entry */
  add(baseOffset: number, logTimeMs: number, position: number, batch: Uint8Array): void {
    this.#raw.set(batch, this.#at);
    this.#at += batch.length;
    this.#batches.push({ baseOffset, logTimeMs, position: position + ENTRY_HEADER_BYTES, sizeBytes: batch.length });
  }

  result(nextOffset: number, coldFrom: number): ReadResult {
    return {
      nextOffset,
      wantedEnd: nextOffset,
      filteredBytes: 0,
      refusal: null,
      batches: this.#batches,
      messages: nextOffset - this.#offset,
      raw: this.#raw,
      headroomBytes: this.#headroomBytes,
      coldFrom,
    };
  }
}
