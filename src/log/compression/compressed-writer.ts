import { assert } from '../../base/assert.ts';
import type { DiskFile } from '../../io/disk.ts';
import { FRAME_BYTES, frameChecksum, MAX_PACKED_BYTES, newTable, packFrame, rowAt, writeRow } from './frames.ts';

/** This much is written and synced at once. A write of the log would wait behind one large sync at the end. */
const WRITE_BYTES = 512 * 1024;

/** Writes the file of a compressed segment. Await each call before the next one. They reject with a DiskError. */
export class CompressedWriter {
  readonly #file: DiskFile;
  readonly #base: number;
  readonly #segmentBytes: number;
  readonly #table: Uint8Array;
  readonly #frame = new Uint8Array(FRAME_BYTES);
  readonly #packed = Buffer.allocUnsafe(WRITE_BYTES + MAX_PACKED_BYTES);
  #packedBytes = 0;
  #takenBytes = 0;
  #fileBytes: number;

  constructor(file: DiskFile, base: number, segmentBytes: number) {
    this.#file = file;
    this.#base = base;
    this.#segmentBytes = segmentBytes;
    this.#table = newTable(segmentBytes);
    this.#fileBytes = this.#table.length;
  }

  /** Takes the next bytes of the segment. After its last byte the file is complete, but not synced. */
  async append(bytes: Uint8Array): Promise<void> {
    assert(this.#takenBytes + bytes.length <= this.#segmentBytes, 'more bytes than a segment has');

    for (let at = 0; at < bytes.length; ) {
      const used = this.#takenBytes % FRAME_BYTES;
      const part = bytes.subarray(at, at + FRAME_BYTES - used);
      this.#frame.set(part, used);
      this.#takenBytes += part.length;
      at += part.length;

      const isLast = this.#takenBytes === this.#segmentBytes;
      if (isLast || used + part.length === FRAME_BYTES) this.#pack(used + part.length);
      if (!isLast && this.#packedBytes < WRITE_BYTES) continue;

      await this.#file.write(this.#packed.subarray(0, this.#packedBytes), this.#fileBytes);
      this.#fileBytes += this.#packedBytes;
      this.#packedBytes = 0;
      if (isLast) await this.#file.write(this.#table, 0);
      else await this.#file.sync();
    }
  }

  #pack(sizeBytes: number): void {
    const from = this.#takenBytes - sizeBytes;
    const packed = packFrame(this.#frame.subarray(0, sizeBytes));
    const checksum = frameChecksum(packed, this.#base + from);

    writeRow(this.#table, rowAt(from / FRAME_BYTES), {
      offset: this.#fileBytes + this.#packedBytes,
      sizeBytes: packed.length,
      checksum,
    });

    this.#packed.set(packed, this.#packedBytes);
    this.#packedBytes += packed.length;
  }
}
