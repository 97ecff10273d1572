import type { BrokerContext } from '../../context.ts';
import type { Reader } from './reader.ts';

/** Bytes of the log that are wanted for the i-th item of a list. */
export interface Range {
  readonly i: number;
  readonly position: number;
  readonly sizeBytes: number;
}

/** Gets the bytes of an item. They are not verified, and are valid only during the call. */
type Found = (i: number, bytes: Uint8Array) => void;

/**
 * Ranges that are closer together than this are read from the files at once: one more read costs about as much as so
 * many bytes.
 */
const SPAN_GAP_BYTES = 16 * 1024;
const SPAN_BYTES = 1024 * 1024;

/**
 * Reads many small parts of the log, such as references or the reasons of dead letters, with few reads of the files.
 * Its methods reject with LedgerError OFFSET_OUT_OF_RANGE if retention has removed a part.
 */
export class LogRanges {
  readonly #context: BrokerContext;
  readonly #reader: Reader;

  constructor(context: BrokerContext, reader: Reader) {
    this.#context = context;
    this.#reader = reader;
  }

  /** Calls `found` for each range, in any order: first for those that are still in memory, then for the others. */
  async read(ranges: readonly Range[], found: Found): Promise<void> {
    const cold: Range[] = [];
    for (const range of ranges) {
      const bytes = this.#context.replica.readHot(range.position, range.sizeBytes);
      if (bytes === null) cold.push(range);
      else found(range.i, bytes);
    }
    await this.readCold(cold, found);
  }

  /** Reads from the files: in log order, and neighbours together. */
  async readCold(ranges: Range[], found: Found): Promise<void> {
    const at = (i: number): Range => ranges[i] as Range;
    const end = (i: number): number => at(i).position + at(i).sizeBytes;
    ranges.sort((a, b) => a.position - b.position);
    for (let from = 0; from < ranges.length;) {
      const start = at(from).position;
      let to = from + 1;
      while (to < ranges.length && at(to).position - end(to - 1) <= SPAN_GAP_BYTES && end(to) - start <= SPAN_BYTES)
        to++;
      const span = await this.#reader.readBytes(start, end(to - 1) - start);
      do {
        found(at(from).i, span.subarray(at(from).position - start, end(from) - start));
        from++;
        // The read ends at the end of a segment. Ranges after it are read separately.
      } while (from < to && end(from) <= start + span.length);
    }
  }
}
