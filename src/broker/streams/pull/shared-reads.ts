import { alignUp, readU32 } from '../../../base/bytes.ts';
import {
  BLOCK_BYTES,
  ENTRY_HEADER_BYTES,
  ENTRY_MAGIC,
  Entry,
  GROUP_HEADER_BYTES,
  GROUP_MAGIC,
} from '../../../log/layout.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import { CACHE_BYTES, EntryCache } from './entry-cache.ts';
import { isIntactBatchEntry } from './intact-entries.ts';
import type { Chosen, Gathering } from './pull-result.ts';

/** A larger entry is worth a read of its own. */
const MAX_ENTRY_BYTES = 16 * 1024;
/** The most bytes of one read from the files: a *span*. Its entries are verified in one turn of the event loop. */
const SPAN_BYTES = 1024 * 1024;
/**
 * Two wanted batches that are at most this far apart are read in one span. Between two batches of a queue, a quiet log
 * has about one block for each other queue.
 */
const GAP_BYTES = { min: 64 * 1024, perQueue: 4 * BLOCK_BYTES, max: SPAN_BYTES / 2 } as const;
const MIN_SHARE_BYTES = 64 * 1024;

/** The methods of Reader (`reader.ts`) that shared reads use. */
interface FileReads {
  readInto(into: Uint8Array, position: number): Promise<Uint8Array>;
  entry(position: number, sizeBytes: number): Promise<Uint8Array>;
  verified(entry: Uint8Array, position: number): Uint8Array;
}

/** The bytes [from, to) of the log, which are read for a topic. */
interface Span {
  readonly topicId: number;
  readonly from: number;
  readonly to: number;
}

const overlap = (a: Span, b: Span): boolean => a.topicId === b.topicId && a.from < b.to && b.from < a.to;
const endOf = ({ position, sizeBytes }: Chosen): number => position + sizeBytes;

/** Whether a read that begins with this batch is worth sharing. */
export const isWorthSharing = ({ sizeBytes }: Chosen): boolean => sizeBytes <= MAX_ENTRY_BYTES;

/**
 * The bytes of its own queue after which a shared read ends. With more, the entries of the other queues would leave the
 * cache before they are read.
 */
export const shareBytesOf = ({ queues }: TopicState): number =>
  Math.max(MIN_SHARE_BYTES, CACHE_BYTES / 2 / queues.length);

/**
 * Reads a backlog of small batches from the files once for all queues of its topic. `reader.ts` uses it for pops,
 * because workers take their jobs from all queues. The queues alternate in the log, so the read for one of them passes
 * over the next batches of all others. Those are verified and cached. With 16 queues, that spares 15 reads of the same
 * bytes.
 */
export class SharedReads {
  readonly #reader: FileReads;
  readonly #cache = new EntryCache();
  /** The spans that are being read. A read that overlaps one waits for it, and then looks into the cache again. */
  readonly #running = new Map<Span, Promise<void>>();
  /**
   * Buffers of finished reads; the limit of concurrent cold reads bounds their number. A span is mostly padding, and
   * new memory for it would cost more than its read.
   */
  readonly #idleBuffers: Uint8Array[] = [];

  constructor(reader: FileReads) {
    this.#reader = reader;
  }

  /** Number of batches at the head of `chosen` that need no read. */
  countCached(chosen: readonly Chosen[]): number {
    const missing = chosen.findIndex(({ position, sizeBytes }) => !this.#cache.has(position, sizeBytes));
    return missing < 0 ? chosen.length : missing;
  }

  /**
   * Adds the batches from the index `first` on, as far as the cache has them.
   * @returns the index of the first that is missing
   */
  addCached(chosen: readonly Chosen[], first: number, gathering: Gathering): number {
    for (let i = first; i < chosen.length; i++) {
      const choice = chosen[i] as Chosen;
      const entry = this.#cache.find(choice.position, choice.sizeBytes);
      if (entry === null) return i;
      gathering.add(choice, entry);
    }
    return chosen.length;
  }

  /**
   * Adds all chosen batches, from the cache or the files. Call it only in one of the reader's cold slots.
   * @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE
   */
  async addAll(topic: TopicState, chosen: readonly Chosen[], gathering: Gathering): Promise<void> {
    for (let i = this.addCached(chosen, 0, gathering); i < chosen.length; i = this.addCached(chosen, i, gathering)) {
      const choice = chosen[i] as Chosen;
      const span = this.#spanFrom(topic, chosen, i);
      const other = [...this.#running.keys()].find((running) => overlap(running, span));

      if (other !== undefined) await this.#running.get(other);
      else if (choice.sizeBytes <= SPAN_BYTES) i = await this.#read(span, chosen, i, gathering);
      else {
        gathering.add(choice, await this.#reader.entry(choice.position, choice.sizeBytes));
        i++;
      }
    }
  }

  #spanFrom({ id: topicId, queues }: TopicState, chosen: readonly Chosen[], first: number): Span {
    const wideGapBytes = Math.min(GAP_BYTES.max, Math.max(GAP_BYTES.min, queues.length * GAP_BYTES.perQueue));
    let last = chosen[first] as Chosen;
    const from = last.position;
    for (let i = first + 1; i < chosen.length; i++) {
      const next = chosen[i] as Chosen;
      const gapBytes = next.position - endOf(last);
      // A reader that skips batches of this queue will skip those of the others, too.
      if (gapBytes < 0 || gapBytes > (next.baseOffset === last.baseOffset + last.count ? wideGapBytes : GAP_BYTES.min))
        break;
      if (this.#cache.has(next.position, next.sizeBytes)) break;
      // The next span then begins with `last`. A gap between the two would cost each other queue a read.
      if (endOf(next) - from > SPAN_BYTES) return { topicId, from, to: i > first + 1 ? last.position : endOf(last) };
      last = next;
    }
    return { topicId, from, to: endOf(last) };
  }

  /**
   * Adds the batches that lie in the span: at least one. A read ends early at the end of a segment.
   * @returns the index of the next batch
   */
  async #read(span: Span, chosen: readonly Chosen[], first: number, gathering: Gathering): Promise<number> {
    const { from, to } = span;
    const buffer = this.#idleBuffers.pop() ?? new Uint8Array(SPAN_BYTES);
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#running.set(span, promise);
    try {
      const bytes = await this.#reader.readInto(buffer.subarray(0, to - from), from);
      this.#keep(span, bytes);

      const isRead = (next: Chosen | undefined): boolean =>
        next !== undefined && next.position >= from && endOf(next) <= from + bytes.length;
      let i = first;
      do {
        const choice = chosen[i] as Chosen;
        const { position, sizeBytes } = choice;
        const at = position - from;
        const cached = this.#cache.find(position, sizeBytes);
        gathering.add(choice, cached ?? this.#reader.verified(bytes.slice(at, at + sizeBytes), position));
      } while (isRead(chosen[++i]));
      return i;
    } finally {
      this.#idleBuffers.push(buffer);
      this.#running.delete(span);
      resolve();
    }
  }

  /**
   * Caches the topic's small batches that lie in a span. Damaged bytes are passed over like padding: the read that
   * needs a damaged entry reports it.
   */
  #keep({ topicId, from }: Span, bytes: Uint8Array): void {
    for (let at = 0; at + ENTRY_HEADER_BYTES <= bytes.length;) {
      const magic = readU32(bytes, at + Entry.magic);
      const sizeBytes = readU32(bytes, at + Entry.sizeBytes);
      if (magic === GROUP_MAGIC) at += GROUP_HEADER_BYTES;
      else if (magic !== ENTRY_MAGIC || sizeBytes < ENTRY_HEADER_BYTES) at = alignUp(from + at + 1, BLOCK_BYTES) - from;
      else {
        const isWanted = sizeBytes <= MAX_ENTRY_BYTES && readU32(bytes, at + Entry.topicId) === topicId;
        const entry = isWanted && !this.#cache.has(from + at, sizeBytes) ? bytes.subarray(at, at + sizeBytes) : null;
        if (entry !== null && isIntactBatchEntry(entry, from + at)) this.#cache.add(from + at, entry);
        at += sizeBytes;
      }
    }
  }
}
