import { crc32 } from '../../base/crc.ts';
import type { GroupFault, Log, LogCursor, VerifiedRun } from '../../log/types.ts';
import type { SliceComparer } from './slice-comparer.ts';

/** A read that contains no whole group is repeated with this many times the size. */
const GROWTH = 4;
/** Bytes that replicas compare with one hash. */
const SLICE_BYTES = 16 * 1024 * 1024;

export interface WalkPorts {
  readonly log: Log;
  readonly comparer: SliceComparer;
  /** Last index that is committed and whole in the files. */
  lastIndex(): number;
  /** Repairs the damage that begins behind `cursor`. */
  repair(cursor: LogCursor): Promise<LogCursor>;
}

/** Consecutive groups that are compared with a peer at once, about SLICE_BYTES in total. */
interface Slice {
  readonly from: LogCursor;
  readonly crc: number;
  readonly sizeBytes: number;
}

/**
 * Moves forward through the stored log. It verifies each group, has damage repaired, and compares the bytes with a
 * peer's by hash.
 */
export class ScrubWalk {
  readonly #ports: WalkPorts;
  readonly #isStopped: () => boolean;
  #cursor: LogCursor;
  #slice: Slice;

  constructor(ports: WalkPorts, from: LogCursor, isStopped: () => boolean) {
    this.#ports = ports;
    this.#isStopped = isStopped;
    this.#cursor = from;
    this.#slice = { from, crc: 0, sizeBytes: 0 };
  }

  /** The end of the verified part. Retention moves it, too. */
  get cursor(): LogCursor {
    const start = this.#ports.log.verifier.startCursor();
    if (this.#cursor.index < start.index) this.#moveTo(start);
    return this.#cursor;
  }

  /** Verifies up to `stepBytes`, unless the next group is larger. @returns the number of bytes that were verified */
  async step(buffer: Uint8Array, stepBytes: number): Promise<number> {
    const { log } = this.#ports;
    const cursor = this.cursor;
    const lastIndex = this.#ports.lastIndex();
    const run = await this.#read(cursor, lastIndex, buffer, stepBytes);
    if (this.#isStopped()) return 0;

    if (typeof run === 'string') {
      // Retention, or a snapshot from the leader, may have removed these groups during the read.
      const isRemoved = cursor.index < log.start.index || this.#ports.lastIndex() < lastIndex;
      if (!isRemoved) {
        const repairedEnd = await this.#ports.repair(cursor);
        this.#moveTo(repairedEnd);
      }
      return 0;
    }

    const { from, crc, sizeBytes } = this.#slice;
    this.#cursor = run.end;
    this.#slice = { from, crc: crc32(run.bytes, crc), sizeBytes: sizeBytes + run.bytes.length };

    if (this.#slice.sizeBytes >= SLICE_BYTES) await this.compare();
    return run.bytes.length;
  }

  /** Compares what was verified since the last comparison. */
  async compare(): Promise<void> {
    const { from, crc, sizeBytes } = this.#slice;
    if (sizeBytes === 0) return;

    this.#moveTo(this.#cursor);
    await this.#ports.comparer.compare(from, this.#cursor.index, crc, sizeBytes);
  }

  async #read(
    cursor: LogCursor,
    lastIndex: number,
    buffer: Uint8Array,
    sizeBytes: number,
  ): Promise<VerifiedRun | GroupFault> {
    const run = await this.#ports.log.verifier.readRun(cursor, lastIndex, buffer.subarray(0, sizeBytes));
    // After a fault, the next group is damaged or larger than the read.
    if (typeof run !== 'string' || sizeBytes >= buffer.length) return run;
    return this.#read(cursor, lastIndex, buffer, GROWTH * sizeBytes);
  }

  #moveTo(cursor: LogCursor): void {
    this.#cursor = cursor;
    this.#slice = { from: cursor, crc: 0, sizeBytes: 0 };
  }
}
