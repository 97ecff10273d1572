import { assert } from '../../base/assert.ts';
import type { DiskFile } from '../../io/disk.ts';
import { FRAME_BYTES, frameChecksum, MAX_PACKED_BYTES, newTable, packFrame, rowAt, writeRow } from './frames.ts';

/** This much is written and synced at once. A write of the log would wait behind one large sync at the end. */
const WRITE_BYTES = 512 * 1024;
/** Frames of zeros between two writes. They take about a millisecond. */
const ZERO_FRAMES_PER_WRITE = 1_024;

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

  /** Takes the next bytes of the segment. */
  async append(bytes: Uint8Array): Promise<void> {
    assert(this.#takenBytes + bytes.length <= this.#segmentBytes, 'more bytes than a segment has');

    for (let at = 0; at < bytes.length;) {
      const used = this.#takenBytes % FRAME_BYTES;
      const part = bytes.subarray(at, at + FRAME_BYTES - used);
      this.#frame.set(part, used);
      this.#takenBytes += part.length;
      at += part.length;

      const frame = this.#frame.subarray(0, used + part.length);
      const isComplete = this.#takenBytes === this.#segmentBytes || frame.length === FRAME_BYTES;
      if (isComplete) this.#addFrame(packFrame(frame), this.#takenBytes - frame.length);
      if (this.#packedBytes < WRITE_BYTES) continue;

      await this.#writeFrames();
      await this.#file.sync();
    }
  }

  /**
   * Fills the rest of the segment with zeros. The file is then complete, but not synced. Their frame is packed only once:
   * the unused tail of a segment would otherwise take seconds.
   */
  async finish(): Promise<void> {
    const zeros = new Uint8Array(FRAME_BYTES);
    const leftBytes = (): number => this.#segmentBytes - this.#takenBytes;
    await this.append(zeros.subarray(0, Math.min(leftBytes(), FRAME_BYTES - (this.#takenBytes % FRAME_BYTES))));

    const packed = packFrame(zeros);
    for (let frames = 0; leftBytes() >= FRAME_BYTES; frames++) {
      if (frames % ZERO_FRAMES_PER_WRITE === 0) await this.#writeFrames();
      this.#addFrame(packed, this.#takenBytes);
      this.#takenBytes += FRAME_BYTES;
    }
    await this.append(zeros.subarray(0, leftBytes()));

    await this.#writeFrames();
    await this.#file.write(this.#table, 0);
  }

  /** @param from offset of the frame in the segment */
  #addFrame(packed: Uint8Array, from: number): void {
    writeRow(this.#table, rowAt(from / FRAME_BYTES), {
      offset: this.#fileBytes + this.#packedBytes,
      sizeBytes: packed.length,
      checksum: frameChecksum(packed, this.#base + from),
    });

    this.#packed.set(packed, this.#packedBytes);
    this.#packedBytes += packed.length;
  }

  async #writeFrames(): Promise<void> {
    if (this.#packedBytes === 0) return;
    await this.#file.write(this.#packed.subarray(0, this.#packedBytes), this.#fileBytes);
    this.#fileBytes += this.#packedBytes;
    this.#packedBytes = 0;
  }
}
