import type { Io } from '../../io/io.ts';
import { LARGEST_GROUP_BYTES, readGroupHeader } from '../../log/group-codec.ts';
import { verifyRun } from '../../log/recovery/group-walk.ts';
import type { Log, LogCursor, VerifiedRun } from '../../log/types.ts';
import type { Chunk } from '../names.ts';

/** Bytes that are verified and copied in one step, unless a single group is larger. */
const STEP_BYTES = 1024 * 1024;

export function cursorAfter({ lastIndex, endPosition, lastChecksum, logTimeMs }: Chunk): LogCursor {
  return { index: lastIndex, endPosition, previousChecksum: lastChecksum, term: 0, logTimeMs };
}

/** Describes the groups that were read after `from`. */
export function chunkFor(
  from: LogCursor,
  { position, end }: VerifiedRun,
  neededFrom: number,
  featureLevel: number,
): Chunk {
  const { index: lastIndex, endPosition, logTimeMs, previousChecksum: lastChecksum } = end;
  return {
    position,
    endPosition,
    firstIndex: from.index + 1,
    lastIndex,
    logTimeMs,
    lastChecksum,
    neededFrom,
    featureLevel,
  };
}

export interface ChunkReaderPorts extends Pick<Io, 'scheduler'> {
  readonly log: Log;
  /** Reports damage behind this position, so that it is repaired from a peer. */
  damagedRead(position: number): void;
}

/**
 * Copies committed write groups out of the log: from the hot tail while the uploader keeps up, else from the files. It
 * pins neither. Every byte is verified, so a segment that is deleted or reused during a read yields nothing.
 */
export class ChunkReader {
  readonly #ports: ChunkReaderPorts;
  /** Allocated on first use. */
  #buffer: Uint8Array | null = null;

  constructor(ports: ChunkReaderPorts) {
    this.#ports = ports;
  }

  /**
   * Reads adjacent groups after `from`, up to the one with `lastIndex`, the segment's end, or about `maxBytes`. One
   * call at a time.
   * @returns null if retention has removed the first one. Rejects if that one is damaged
   */
  async read(from: LogCursor, lastIndex: number, maxBytes: number): Promise<VerifiedRun | null> {
    const { log, scheduler } = this.#ports;
    const into = new Uint8Array(Math.min(log.endPosition - from.endPosition, maxBytes + LARGEST_GROUP_BYTES));
    let chunk: VerifiedRun = { position: 0, bytes: into.subarray(0, 0), end: from };
    const add = ({ position, bytes, end }: VerifiedRun): boolean => {
      const at = chunk.bytes.length;
      if (at > 0 && position !== chunk.end.endPosition) return false;
      into.set(bytes, at);
      chunk = { position: position - at, bytes: into.subarray(0, at + bytes.length), end };
      return true;
    };
    while (chunk.end.index < lastIndex && chunk.bytes.length < maxBytes) {
      const stepBytes = Math.min(STEP_BYTES, maxBytes);
      if (
        !(
          this.#fromMemory(chunk.end, lastIndex, stepBytes, add) ??
          (await this.#fromFiles(chunk.end, lastIndex, stepBytes, add))
        )
      )
        break;
      if (scheduler.shouldYield()) await scheduler.pause('background');
    }
    if (chunk.bytes.length > 0) return chunk;
    if (from.index < log.start.index) return null;
    this.#ports.damagedRead(from.endPosition);
    throw new Error(
      `the log cannot be read after position ${from.endPosition}; the upload continues when it is repaired`,
    );
  }

  /** @returns the result of `add`; null if the next group is not in memory */
  #fromMemory(
    cursor: LogCursor,
    lastIndex: number,
    stepBytes: number,
    add: (run: VerifiedRun) => boolean,
  ): boolean | null {
    const runs = this.#ports.log.hotGroups(cursor.index + 1, lastIndex, stepBytes) ?? [];
    try {
      const bytes = runs[0]?.bytes ?? new Uint8Array(0);
      const header = readGroupHeader(bytes);
      const run = typeof header === 'string' ? header : verifyRun(bytes, header.position, cursor, lastIndex);
      return typeof run === 'string' ? null : add(run);
    } finally {
      for (const { ref } of runs) ref.release();
    }
  }

  async #fromFiles(
    cursor: LogCursor,
    lastIndex: number,
    stepBytes: number,
    add: (run: VerifiedRun) => boolean,
  ): Promise<boolean> {
    const { log } = this.#ports;
    // Behind the durable end, the files may still have groups of a deposed leader.
    const last = Math.min(lastIndex, log.durableIndex);
    if (cursor.index >= last || cursor.index < log.start.index) return false;
    this.#buffer ??= log.verifier.allocateRun();
    let run = await log.verifier.readRun(cursor, last, this.#buffer.subarray(0, stepBytes));
    // The next group is damaged, or larger than a step.
    if (typeof run === 'string') run = await log.verifier.readRun(cursor, last, this.#buffer);
    return typeof run !== 'string' && add(run);
  }
}
