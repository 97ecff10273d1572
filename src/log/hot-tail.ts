import { assert } from '../base/assert.ts';
import { LARGEST_GROUP_BYTES } from './group-codec.ts';
import { BLOCK_BYTES } from './layout.ts';
import type { ChunkRef, HotTailOptions } from './types.ts';

export const DEFAULT_HOT_TAIL: HotTailOptions = { chunkBytes: 8 * 1024 * 1024, maxChunks: 8 };

/** A contiguous range of log positions in one chunk. A new run begins at a new segment and after a truncation. */
interface ChunkRange {
  readonly position: number;
  readonly offset: number;
  sizeBytes: number;
}

/** One buffer of aligned memory. Groups are built in it, then written, sent to peers and read without a copy. */
export class HotChunk implements ChunkRef {
  readonly bytes: Uint8Array;
  readonly runs: ChunkRange[] = [];
  /** Offset of the next group. Never decreases while the chunk is in use: a sender may still read truncated groups. */
  tailOffset = 0;
  #refs = 0;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  retain(): void {
    this.#refs++;
  }

  release(): void {
    assert(this.#refs > 0, 'chunk released more often than retained');
    this.#refs--;
  }

  get isHeld(): boolean {
    return this.#refs > 0;
  }

  get endPosition(): number {
    const last = this.runs.at(-1);
    return last === undefined ? 0 : last.position + last.sizeBytes;
  }
}

/**
 * The newest part of the log in memory, in a bounded number of chunks. A chunk is reused only when all its groups are
 * durable and no sender holds it, so that bytes never change during a write to disk or to a socket.
 */
export class HotTail {
  readonly #options: HotTailOptions;
  readonly #allocate: (sizeBytes: number) => Uint8Array;
  readonly #onPinned: () => void;
  /** Oldest first. New groups go into the last one. */
  readonly #chunks: HotChunk[] = [];

  constructor(options: HotTailOptions, allocate: (sizeBytes: number) => Uint8Array, onPinned: () => void) {
    assert(
      options.chunkBytes % BLOCK_BYTES === 0 && options.chunkBytes >= LARGEST_GROUP_BYTES,
      'chunk smaller than the largest group',
    );
    assert(options.maxChunks >= 2, 'a hot tail has at least two chunks');

    this.#options = options;
    this.#allocate = allocate;
    this.#onPinned = onPinned;
  }

  /**
   * Returns a chunk with capacity for `sizeBytes` at its tailOffset.
   * @param durablePosition chunks that end at or before it may be recycled
   * @returns null when every chunk is held by a sender or not durable yet; the caller must refuse the append
   */
  chunkFor(sizeBytes: number, durablePosition: number): HotChunk | null {
    const current = this.#chunks.at(-1);
    if (current !== undefined && current.tailOffset + sizeBytes <= current.bytes.length) return current;

    if (this.#chunks.length < this.#options.maxChunks) {
      const chunk = new HotChunk(this.#allocate(this.#options.chunkBytes));
      this.#chunks.push(chunk);
      return chunk;
    }

    return this.#recycle(durablePosition) ?? this.#recycleAfterPinned(durablePosition);
  }

  /** Total size of the groups in memory. */
  get sizeBytes(): number {
    let sizeBytes = 0;
    for (const chunk of this.#chunks) {
      for (const run of chunk.runs) sizeBytes += run.sizeBytes;
    }
    return sizeBytes;
  }

  /** Registers the group at `position`, whose bytes are at the chunk's tail, and advances the tail. */
  add(chunk: HotChunk, position: number, sizeBytes: number): void {
    const last = chunk.runs.at(-1);
    const continuesLast =
      last !== undefined &&
      last.position + last.sizeBytes === position &&
      last.offset + last.sizeBytes === chunk.tailOffset;
    if (continuesLast) {
      last.sizeBytes += sizeBytes;
    } else {
      chunk.runs.push({ position, offset: chunk.tailOffset, sizeBytes });
    }

    chunk.tailOffset += sizeBytes;
  }

  /** The chunk and offset of [position, position + sizeBytes), or null when the range is not completely in memory. */
  find(position: number, sizeBytes: number): { chunk: HotChunk; offset: number } | null {
    for (let i = this.#chunks.length - 1; i >= 0; i--) {
      const chunk = this.#chunks[i] as HotChunk;
      for (const run of chunk.runs) {
        if (position >= run.position && position + sizeBytes <= run.position + run.sizeBytes) {
          return { chunk, offset: run.offset + (position - run.position) };
        }
      }
    }
    return null;
  }

  read(position: number, sizeBytes: number): Uint8Array | null {
    const found = this.find(position, sizeBytes);
    if (found === null) return null;
    return found.chunk.bytes.subarray(found.offset, found.offset + sizeBytes);
  }

  /** Drops everything from `position` on. The bytes stay unchanged for senders that still hold the chunk. */
  truncate(position: number): void {
    for (const chunk of this.#chunks) {
      while (chunk.runs.length > 0 && (chunk.runs.at(-1) as ChunkRange).position >= position) {
        chunk.runs.pop();
      }

      const last = chunk.runs.at(-1);
      if (last !== undefined && last.position + last.sizeBytes > position) {
        last.sizeBytes = position - last.position;
      }
    }
  }

  #recycleAfterPinned(durablePosition: number): HotChunk | null {
    // onPinned() can only release references. It would not help for chunks that wait for the disk.
    const hasHeldDurableChunk = this.#chunks.some(
      (chunk, i) => i < this.#chunks.length - 1 && chunk.isHeld && chunk.endPosition <= durablePosition,
    );
    if (!hasHeldDurableChunk) return null;

    this.#onPinned();
    return this.#recycle(durablePosition);
  }

  #recycle(durablePosition: number): HotChunk | null {
    // The last chunk is never recycled: it holds the newest groups.
    const at = this.#chunks.findIndex(
      (chunk, i) => i < this.#chunks.length - 1 && !chunk.isHeld && chunk.endPosition <= durablePosition,
    );
    if (at < 0) return null;

    const [chunk] = this.#chunks.splice(at, 1) as [HotChunk];
    chunk.runs.length = 0;
    chunk.tailOffset = 0;
    this.#chunks.push(chunk);
    return chunk;
  }
}
