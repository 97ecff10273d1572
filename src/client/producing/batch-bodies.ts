import { BATCH_HEADER_BYTES } from '../../protocol/record-batch.ts';
import {
  type BatchHeader,
  type EncodedBatch,
  encodeBeforeBodies,
  type SizedMessage,
} from '../../protocol/record-batch-encoder.ts';
import type { BufferPool } from './buffer-pool.ts';

const NO_MEMORY = Buffer.alloc(0);
/** A batch may be this much larger than expected before its bodies must move. */
const MARGIN = 1.25;
/**
 * The most room that a batch asks for, as a multiple of its messages so far. After a burst, each of a thousand queues
 * expects a large batch, but may get only one small message.
 */
const MAX_GROWTH = 16;

/**
 * The memory of a batch that is being filled. Each body is copied into it at the call, so the caller may refill its
 * buffer at once. A batch ends with its bodies, so they need no second copy: the rest is later written before them.
 *
 *     | free | frame header | batch header | index units | properties | body 1 | body 2 | free |
 *                                                                     ^ #bodiesAt
 *
 * When the room on either side runs out, the bodies move to memory of at least twice the size. That copies few bytes,
 * because the memory grows in large steps towards the size of the queue's previous batch.
 */
export class BatchBodies {
  readonly #pool: BufferPool;
  readonly #headroomBytes: number;
  readonly #expectedBytes: number;
  #memory: Buffer = NO_MEMORY;
  #bodiesAt = 0;
  #bodiesBytes = 0;
  /** Upper bound for the index units and properties. */
  #fieldsBytes = 0;
  #isEncoded = false;

  /**
   * @param headroomBytes for the header of a frame
   * @param expectedBytes the likely size of all messages together
   */
  constructor(pool: BufferPool, headroomBytes: number, expectedBytes: number) {
    this.#pool = pool;
    this.#headroomBytes = headroomBytes;
    this.#expectedBytes = expectedBytes;
  }

  /**
   * @param fieldsBytes upper bound for the index unit and the properties of the message
   * @returns the position of the copy, for body()
   * @throws RangeError if memory runs out; TypeError if the body's buffer was transferred. Nothing is added then
   */
  add(body: Uint8Array, fieldsBytes: number): number {
    const at = this.#bodiesBytes;
    this.reserve(this.#fieldsBytes + fieldsBytes, at + body.length);
    this.#memory.set(body, this.#bodiesAt + at);

    this.#fieldsBytes += fieldsBytes;
    this.#bodiesBytes += body.length;
    return at;
  }

  /** A view that is valid until the next add(), or until the memory returns to the pool. */
  body(at: number, sizeBytes: number): Uint8Array {
    const start = this.#bodiesAt + at;
    return this.#memory.subarray(start, start + sizeBytes);
  }

  /**
   * Completes the batch in this memory, which belongs to the result from then on.
   * @param messages all whose bodies were added, in that order
   * @returns null if that was done before: a socket may still be reading the earlier result
   */
  encode(messages: readonly SizedMessage[], header: BatchHeader): EncodedBatch | null {
    if (this.#isEncoded) return null;
    this.#isEncoded = true;
    return encodeBeforeBodies(messages, header, this.#headroomBytes, this.#memory, this.#bodiesAt);
  }

  /** Returns the memory to the pool, unless encode() has passed it on. Call it once, when no body is needed any more. */
  release(): void {
    if (!this.#isEncoded) this.#pool.give(this.#memory);
  }

  /** Makes room for messages of this size in all. @throws RangeError if memory runs out */
  reserve(fieldsBytes: number, bodiesBytes: number): void {
    const headersBytes = this.#headroomBytes + BATCH_HEADER_BYTES;
    const fits = headersBytes + fieldsBytes <= this.#bodiesAt && this.#bodiesAt + bodiesBytes <= this.#memory.length;
    if (fits) return;

    const isFirst = this.#memory === NO_MEMORY;
    const neededBytes = fieldsBytes + bodiesBytes;
    const likelyBytes = Math.min(Math.ceil(MARGIN * this.#expectedBytes), MAX_GROWTH * neededBytes);
    const wantedBytes = Math.max(isFirst ? neededBytes : 2 * neededBytes, likelyBytes);
    const memory = this.#pool.take(headersBytes + wantedBytes);
    // Further messages are probably like these, so both sides get room in the same proportion.
    const spareBytes = memory.length - headersBytes - neededBytes;
    const bodiesAt = headersBytes + fieldsBytes + Math.floor((spareBytes * fieldsBytes) / neededBytes);

    if (!isFirst) {
      memory.set(this.body(0, this.#bodiesBytes), bodiesAt);
      this.#pool.give(this.#memory);
    }
    this.#memory = memory;
    this.#bodiesAt = bodiesAt;
  }
}
