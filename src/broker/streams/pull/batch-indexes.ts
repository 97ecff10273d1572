import { readU32 } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/crc.ts';
import { ENTRY_HEADER_BYTES } from '../../../log/layout.ts';
import { bodiesWithin, partBytes, writePart } from '../../../protocol/batch-part.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { batchCodec, batchCount, Codec, Unit, unitAt } from '../../../protocol/record-batch.ts';

/**
 * One more read from the files costs about as much as reading and verifying this many bytes. A smaller entry is always
 * read whole.
 */
export const READ_COST_BYTES = 32 * 1024;
/** A batch index is kept only if its entry is at least this many times as large. */
const MIN_SAVING = 4;
/** Enough for the batches of 400,000 messages without properties. */
const MAX_BYTES = 16 * 1024 * 1024;
/** Memory of a batch index's objects. */
const OVERHEAD_BYTES = 450;

/** What is needed to slice a message out of a batch entry, except for its body. */
interface BatchIndex {
  /** The verified entry up to its bodies. */
  readonly head: Uint8Array;
  /** CRC-32 of each body. */
  readonly checksums: Uint32Array;
}

const sizeOf = ({ head, checksums }: BatchIndex): number => OVERHEAD_BYTES + head.length + checksums.byteLength;
const bodyAtOf = (entry: Uint8Array, index: number): number =>
  readU32(entry, unitAt(ENTRY_HEADER_BYTES, index) + Unit.bodyAt);
const bodyBytesOf = (entry: Uint8Array, index: number): number =>
  readU32(entry, unitAt(ENTRY_HEADER_BYTES, index) + Unit.bodyBytes);

/**
 * Lets `reader.ts` read single messages of large stored batches, for retries that are due in scattered order. A batch
 * has only one checksum, so its first message costs a read of the whole entry. That read leaves a *batch index* in
 * memory, with which each further message is read and verified alone.
 */
export class BatchIndexes {
  readonly #read: (position: number, sizeBytes: number) => Uint8Array | Promise<Uint8Array>;
  readonly #maxBytes: number;
  /** By position of the entry, oldest first. The oldest go when the size limit is exceeded. */
  readonly #batchIndexes = new Map<number, BatchIndex>();
  #sizeBytes = 0;

  /** @param read reads bytes of the log without verifying them */
  constructor(read: (position: number, sizeBytes: number) => Uint8Array | Promise<Uint8Array>, maxBytes = MAX_BYTES) {
    this.#read = read;
    this.#maxBytes = maxBytes;
  }

  /**
   * Keeps the batch index of a committed batch entry if that is worth its memory.
   * @param entry verified, header included
   */
  record(position: number, entry: Uint8Array): void {
    if (
      entry.length < READ_COST_BYTES ||
      batchCodec(entry, ENTRY_HEADER_BYTES) !== Codec.none ||
      this.#batchIndexes.has(position)
    )
      return;
    const headBytes = bodiesWithin(entry, ENTRY_HEADER_BYTES).at;
    const count = batchCount(entry, ENTRY_HEADER_BYTES);
    if (count < MIN_SAVING || headBytes * MIN_SAVING > entry.length) return;
    const batchIndex = { head: new Uint8Array(entry.subarray(0, headBytes)), checksums: new Uint32Array(count) };
    for (let i = 0; i < count; i++) {
      const at = headBytes + bodyAtOf(entry, i);
      batchIndex.checksums[i] = crc32(entry.subarray(at, at + bodyBytesOf(entry, i)));
    }
    this.#batchIndexes.set(position, batchIndex);
    this.#sizeBytes += sizeOf(batchIndex);
    if (this.#sizeBytes > this.#maxBytes) this.#shrink();
  }

  /**
   * @returns room for an entry's header, then a batch of only this message. null: there is no batch index, or the body
   *   is damaged or gone. The caller then reads the whole entry, which also tells why.
   */
  async single(position: number, index: number): Promise<Uint8Array | null> {
    const batchIndex = this.#batchIndexes.get(position);
    if (batchIndex === undefined) return null;
    const { head, checksums } = batchIndex;
    const bodyAt = bodyAtOf(head, index);
    const bodyBytes = bodyBytesOf(head, index);
    let body: Uint8Array;
    try {
      body = await this.#read(position + head.length + bodyAt, bodyBytes);
    } catch (error) {
      if (error instanceof LedgerError) return null;
      throw error;
    }
    if (body.length !== bodyBytes || crc32(body) !== checksums[index]) return null;
    const single = new Uint8Array(ENTRY_HEADER_BYTES + partBytes(head, ENTRY_HEADER_BYTES, index, index + 1));
    // The region of all bodies would begin `bodyAt` bytes before this one.
    writePart(single.subarray(ENTRY_HEADER_BYTES), head, ENTRY_HEADER_BYTES, index, index + 1, {
      bytes: body,
      at: -bodyAt,
    });
    return single;
  }

  /** Drops an eighth at once: V8 finds the first key of a Map only after skipping all that were deleted before it. */
  #shrink(): void {
    for (const [position, batchIndex] of this.#batchIndexes) {
      if (8 * this.#sizeBytes <= 7 * this.#maxBytes) return;
      this.#batchIndexes.delete(position);
      this.#sizeBytes -= sizeOf(batchIndex);
    }
  }
}
