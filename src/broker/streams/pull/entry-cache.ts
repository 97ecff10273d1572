import { readU32 } from '../../../base/bytes.ts';
import { Entry } from '../../../log/layout.ts';

export const CACHE_BYTES = 16 * 1024 * 1024;
const CHUNK_BYTES = 2 * 1024 * 1024;

interface Chunk {
  readonly bytes: Uint8Array;
  /** From the log position of an entry to its index in `bytes`. */
  readonly places: Map<number, number>;
  usedBytes: number;
  /** The least and the greatest key of `places`. They spare most lookups in most chunks. */
  first: number;
  last: number;
}

/**
 * The cache of `shared-reads.ts`: copies of small, committed entries by log position. They are appended to chunks, and
 * the oldest chunk is dropped when the cache is full. Memory is never reused, so a view stays valid.
 */
export class EntryCache {
  /** Newest first. */
  readonly #chunks: Chunk[] = [];

  has(position: number, sizeBytes: number): boolean {
    for (const chunk of this.#chunks) if (placeIn(chunk, position, sizeBytes) >= 0) return true;
    return false;
  }

  find(position: number, sizeBytes: number): Uint8Array | null {
    for (const chunk of this.#chunks) {
      const at = placeIn(chunk, position, sizeBytes);
      if (at >= 0) return chunk.bytes.subarray(at, at + sizeBytes);
    }
    return null;
  }

  /** @param entry verified */
  add(position: number, entry: Uint8Array): void {
    let chunk = this.#chunks[0];
    if (chunk === undefined || chunk.usedBytes + entry.length > CHUNK_BYTES) {
      chunk = { bytes: new Uint8Array(CHUNK_BYTES), places: new Map(), usedBytes: 0, first: position, last: position };
      if (this.#chunks.unshift(chunk) > CACHE_BYTES / CHUNK_BYTES) this.#chunks.pop();
    }
    chunk.bytes.set(entry, chunk.usedBytes);
    chunk.places.set(position, chunk.usedBytes);
    chunk.usedBytes += entry.length;
    chunk.first = Math.min(chunk.first, position);
    chunk.last = Math.max(chunk.last, position);
  }
}

/** −1 if the chunk does not have the entry. */
function placeIn({ bytes, places, first, last }: Chunk, position: number, sizeBytes: number): number {
  const at = position >= first && position <= last ? places.get(position) : undefined;
  return at !== undefined && readU32(bytes, at + Entry.sizeBytes) === sizeBytes ? at : -1;
}
