import { type Compress, compressor } from '../../protocol/body-codecs.ts';
import { Codec } from '../../protocol/record-batch.ts';
import type { CompressType } from '../types.ts';

/**
 * If compression did not make a batch smaller, this many following batches of the topic are sent uncompressed: images
 * and encrypted data will not compress either.
 */
const BATCHES_LEFT_ALONE = 31;

export interface CompressionSettings {
  readonly compressType: CompressType;
  readonly compressMsgBodyOverHowmuch: number;
  readonly compressLevel: number;
}

/** Decides which batches of a producer are compressed. */
export class BodyCompression {
  readonly #overBytes: number;
  readonly #compress: Compress | null;
  /** Number of batches to skip, by topic. There are as many entries as topics that the producer sends to. */
  readonly #leftAlone = new Map<string, number>();

  constructor({ compressType, compressMsgBodyOverHowmuch, compressLevel }: CompressionSettings) {
    this.#overBytes = compressMsgBodyOverHowmuch;
    this.#compress = compressType === 'none' ? null : compressor(compressLevel);
  }

  /**
   * @param largestBodyBytes size of the largest body in the batch
   * @param maxCodec highest codec that the broker accepts
   * @returns null if the batch is to stay uncompressed
   */
  of(topic: string, largestBodyBytes: number, maxCodec: number): Compress | null {
    const compress = this.#compress;
    if (compress === null || maxCodec < Codec.zstd || largestBodyBytes <= this.#overBytes) return null;
    const left = this.#leftAlone.get(topic) ?? 0;
    if (left > 0) {
      this.#leftAlone.set(topic, left - 1);
      return null;
    }
    return (bodies) => {
      const packed = compress(bodies);
      if (packed === null) this.#leftAlone.set(topic, BATCHES_LEFT_ALONE);
      return packed;
    };
  }
}
