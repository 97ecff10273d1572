import { placeIn } from '../../../base/sorted.ts';
import { Property } from '../../../protocol/properties.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { ReadResult } from '../../streams/pull/pull-result.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import { messagesOf, type ReadMessage, textOf } from '../pop/serving/read-messages.ts';
import type { CandidateBounds } from './candidates.ts';

/** A window has 1, 8, 64, … offsets, up to `max`. */
const WINDOW = { growth: 8, max: 4_096 } as const;
/** The options of a read, without its offsets. It serves no connection, so no congested one can hold it up. */
const READ = {
  maxBytes: 1024 * 1024,
  maxMessages: Number.POSITIVE_INFINITY,
  maxExcess: Number.POSITIVE_INFINITY,
  tagHashes: [],
  sql: null,
  session: { closed: false, congested: false },
} as const;
/** Decoding can add or drop these characters, so the stored bytes of a match may differ. */
const UNSTABLE = /[\uFEFF\uFFFD]/;

/** The offsets of a queue that were searched last. */
interface Window {
  readonly size: number;
  readonly end: number;
  /** The offsets that the caller must examine, ascending. The last one is `end` − 1, whether or not it may match. */
  readonly kept: readonly number[];
}

/**
 * Lets a walk through a backlog skip the jobs that cannot have a key, an ordering key or a tag. It reads thousands of
 * jobs at a time, and searches their bytes. `rows.ts` still judges each job that is left. The key index cannot do this,
 * because it lacks the deduplication keys of some batches, and a removal must miss no job.
 *
 * A window grows while the walk asks for its neighbours, so a walk over few or scattered jobs reads nothing here. The
 * last job of each window is kept, too, so that the walk can end there when its time is over.
 *
 * Use one object for one request.
 */
export class Sieve {
  readonly #reader: Reader;
  readonly #text: string;
  readonly #properties: readonly string[];
  readonly #windows = new Map<QueueState, Window>();

  private constructor(reader: Reader, text: string, properties: readonly string[]) {
    this.#reader = reader;
    this.#text = text;
    this.#properties = properties;
  }

  /** Uses the filter that is likely to leave the fewest jobs. @returns null if none can be used */
  static for(reader: Reader, { key, orderingKey, tag }: CandidateBounds = {}): Sieve | null {
    const text = key ?? orderingKey ?? tag;
    if (text === undefined || UNSTABLE.test(text)) return null;

    if (key !== undefined) return new Sieve(reader, text, [Property.keys, Property.dedupKey]);
    return new Sieve(reader, text, [orderingKey === undefined ? Property.tags : Property.shardingKey]);
  }

  /**
   * @param offset of a stored job; not below the one that was last asked for in this queue
   * @returns the first offset from there on that the walk must look at @throws as Reader.read()
   */
  async firstFrom(queue: QueueState, offset: number): Promise<number> {
    let window = this.#windows.get(queue);
    if (window === undefined || offset >= window.end) {
      const size = window !== undefined && offset < window.end + window.size ? window.size * WINDOW.growth : 1;
      window = await this.#search(queue, offset, Math.min(size, WINDOW.max));
      this.#windows.set(queue, window);
    }
    return window.kept[placeIn(window.kept, offset - 1)] as number;
  }

  async #search(queue: QueueState, offset: number, size: number): Promise<Window> {
    const read = size === 1 ? null : await this.#reader.read(queue, { ...READ, offset, endOffset: offset + size });
    if (read === null || read.nextOffset <= offset) return { size, end: offset + 1, kept: [offset] };

    const end = Math.min(read.nextOffset, offset + size);
    return { size, end, kept: [...this.#matchesIn(read, offset, end - 1), end - 1] };
  }

  *#matchesIn(read: ReadResult, from: number, to: number): Iterable<number> {
    const { raw } = read;
    if (raw === null || !Buffer.from(raw.buffer, raw.byteOffset, raw.length).includes(this.#text)) return;

    const messageAt = messagesOf(read);
    for (let offset = from; offset < to; offset++) {
      const message = messageAt(offset);
      if (message !== null && this.#matches(message)) yield offset;
    }
  }

  #matches(message: ReadMessage): boolean {
    return this.#properties.some((name) => {
      const value = textOf(message, name);
      return value === this.#text || value?.split(' ').includes(this.#text) === true;
    });
  }
}
