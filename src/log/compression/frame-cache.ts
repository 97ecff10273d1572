import { isZero, readU32 } from '../../base/bytes.ts';
import type { Clock } from '../../io/clock.ts';
import { BLOCK_BYTES, Group } from '../layout.ts';
import type { CompressedReader } from './compressed-reader.ts';
import { FRAME_BYTES } from './frames.ts';

/** At ten small jobs a second, this holds 200 MiB of the log. */
const CACHE_BYTES = 16 * 1024 * 1024;
/** Memory of a cached frame besides its bytes. */
const OVERHEAD_BYTES = 512;
/** A read that follows a cached frame this closely is taken for a scan, and loads AHEAD_FRAMES at once. */
const NEAR_FRAMES = 3;
const AHEAD_FRAMES = 16;
/** Reads from memory do not end a turn of the event loop by themselves. They pause after this many blocks. */
const BLOCKS_PER_TURN = 256;

/** A frame without its padding. Block n has bytes[ends[n - 1]…ends[n]), and then zeros. */
interface Frame {
  readonly reader: CompressedReader;
  readonly bytes: Uint8Array;
  readonly ends: readonly number[];
}

/**
 * Decompressed frames for consumers, the oldest of which are dropped first. The queues of a topic share their frames
 * but are read one by one, so each message would otherwise cost two reads and a decompression. Verification must not
 * use this cache: it hides damage of the file.
 */
export class FrameCache {
  readonly #clock: Pick<Clock, 'defer'>;
  /** Both by the position of the frame in the log. */
  readonly #frames = new Map<number, Frame>();
  readonly #loading = new Map<number, Promise<void>>();
  #sizeBytes = 0;
  #blocks = 0;

  constructor(clock: Pick<Clock, 'defer'>) {
    this.#clock = clock;
  }

  /** Like reader.read(). */
  async read(reader: CompressedReader, into: Uint8Array, offset: number, segmentBytes: number): Promise<number> {
    const end = offset + into.length;
    for (let from = offset; from < end;) {
      const number = Math.floor(from / FRAME_BYTES);
      const part = into.subarray(from - offset, (number + 1) * FRAME_BYTES - offset);
      if (this.#get(reader, number) === null) {
        const loadEnd = this.#isScan(reader, number) ? segmentBytes : end;
        await this.#load(reader, number, loadEnd);
      }

      const frame = this.#get(reader, number);
      // The frame is damaged, or other reads have displaced it already.
      if (frame === null) await reader.read(part, from);
      else copyPadded(frame, from % FRAME_BYTES, part);
      from += part.length;

      this.#blocks += Math.ceil(part.length / BLOCK_BYTES);
      if (this.#blocks < BLOCKS_PER_TURN) continue;
      await new Promise<void>((resolve) => this.#clock.defer(resolve));
      this.#blocks = 0;
    }
    return into.length;
  }

  #get(reader: CompressedReader, number: number): Frame | null {
    const frame = this.#frames.get(reader.positionOf(number));
    return frame?.reader === reader ? frame : null;
  }

  #isScan(reader: CompressedReader, number: number): boolean {
    for (let back = 1; back <= NEAR_FRAMES; back++) {
      if (this.#get(reader, number - back) !== null) return true;
    }
    return false;
  }

  /** Loads the frame `first`, and some of the missing ones that follow it before `endOffset`. */
  async #load(reader: CompressedReader, first: number, endOffset: number): Promise<void> {
    const positions: number[] = [];
    for (let number = first; number < first + AHEAD_FRAMES && number * FRAME_BYTES < endOffset; number++) {
      const position = reader.positionOf(number);
      if (this.#get(reader, number) !== null || this.#loading.has(position)) break;
      positions.push(position);
    }
    if (positions.length === 0) return this.#loading.get(reader.positionOf(first));

    const loading = reader.visit(first, positions.length, (number, bytes) =>
      this.#add(reader.positionOf(number), { reader, ...withoutPadding(bytes) }),
    );
    for (const position of positions) this.#loading.set(position, loading);
    try {
      await loading;
    } finally {
      for (const position of positions) this.#loading.delete(position);
    }
  }

  #add(position: number, frame: Frame): void {
    this.#drop(position);
    this.#frames.set(position, frame);
    this.#sizeBytes += frame.bytes.length + OVERHEAD_BYTES;

    while (this.#sizeBytes > CACHE_BYTES) {
      const oldest = this.#frames.keys().next().value as number;
      this.#drop(oldest);
    }
  }

  #drop(position: number): void {
    const frame = this.#frames.get(position);
    if (frame !== undefined) this.#sizeBytes -= frame.bytes.length + OVERHEAD_BYTES;
    this.#frames.delete(position);
  }
}

function withoutPadding(frame: Uint8Array): Omit<Frame, 'reader'> {
  const parts: Uint8Array[] = [];
  const ends: number[] = [];
  for (let at = 0; at < frame.length; at += BLOCK_BYTES) {
    // Only a guess, because the block may lie within a large group.
    const dataBytes = Math.min(BLOCK_BYTES, readU32(frame, at + Group.dataBytes));
    const usedBytes = isZero(frame, at + dataBytes, at + BLOCK_BYTES) ? dataBytes : BLOCK_BYTES;
    parts.push(frame.subarray(at, at + usedBytes));
    ends.push((ends.at(-1) ?? 0) + usedBytes);
  }

  // The memory does not come from Node's pool of buffers, where it would keep a larger allocation alive.
  const bytes = new Uint8Array(ends.at(-1) as number);
  for (const [block, part] of parts.entries()) bytes.set(part, ends[block - 1] ?? 0);
  return { bytes, ends };
}

/** Fills `into` with the frame's bytes from `offset` on. */
function copyPadded({ bytes, ends }: Frame, offset: number, into: Uint8Array): void {
  into.fill(0);
  for (let block = Math.floor(offset / BLOCK_BYTES); block * BLOCK_BYTES < offset + into.length; block++) {
    const at = block * BLOCK_BYTES - offset;
    const start = ends[block - 1] ?? 0;
    const from = start + Math.max(0, -at);
    const to = Math.min(ends[block] as number, start + into.length - at);
    into.set(bytes.subarray(from, to), Math.max(0, at));
  }
}
