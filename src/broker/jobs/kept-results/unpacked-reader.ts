import type { ResultsTopic } from '../../../protocol/names.ts';
import { noteHash } from '../../../protocol/note-hash.ts';
import { positionsWithKey } from '../../search/key-positions.ts';
import { notesIn } from '../notes/note-reader.ts';
import type { ReaderParts } from './kept-reader.ts';
import { type KeptResult, resultKey, sizeOf } from './result-batch.ts';
import { type EntryList, LISTS_TOPIC_ID, listHash, STRETCH_BYTES, topicFor, type Unpacked } from './state.ts';

/** One round is in flight at a time. It must not fill the log's pipeline, and delay what clients send. */
const ROUND_BYTES = 256 * 1024;
/** Each read takes turns of the event loop. One at a time, packing would fall behind busy workers. */
const PARALLEL_READS = 32;

/** Results that are proposed together. `count` includes those of deleted topics, which are left out. */
export interface Round extends Readonly<Omit<Unpacked, 'sinceMs'>> {
  readonly results: readonly KeptResult[];
}

interface ResultsOfEntry {
  readonly position: number;
  /** Of the jobs. */
  readonly topicId: number;
  readonly results: readonly KeptResult[];
}

/** Reads the accepted results of a segment from their notes. */
export class UnpackedReader {
  readonly #parts: ReaderParts;

  constructor(parts: ReaderParts) {
    this.#parts = parts;
  }

  /** Each round begins where the one before has ended. @throws LedgerError REPAIRING, INTERNAL */
  async *rounds({ topic, from, to }: Readonly<Unpacked>, signal: AbortSignal): AsyncGenerator<Round> {
    const { topics } = this.#parts.context.state;
    let round = { topic, from, count: 0, results: [] as KeptResult[] };
    let bytes = 0;
    for await (const { position, topicId, results } of this.#entries(topic, from, to)) {
      if (signal.aborted) return;
      if (bytes >= ROUND_BYTES) {
        yield { ...round, to: position };
        round = { topic, from: position, count: 0, results: [] };
        bytes = 0;
      }

      round.count += results.length;
      if (topics.withId(topicId) === undefined) continue;
      round.results.push(...results);
      for (const result of results) bytes += sizeOf(result);
    }
    yield { ...round, to };
  }

  async *#entries(topic: ResultsTopic, from: number, to: number): AsyncGenerator<ResultsOfEntry> {
    const { context, entries } = this.#parts;
    for (let begin = from; begin < to;) {
      const end = Math.min(to, begin - (begin % STRETCH_BYTES) + STRETCH_BYTES);
      const positions = await this.#listed(topic, begin, end);
      const withRefused = new Set(positions.length === 0 ? [] : await this.#listed('refused', begin, end));

      while (positions.length > 0) {
        const reads = positions
          .splice(0, PARALLEL_READS)
          .map(async (position) => ({ position, entry: await entries.at(position) }));
        for (const { position, entry } of await Promise.all(reads)) {
          if (context.scheduler.shouldYield()) await context.scheduler.pause('background');
          const found = await this.#resultsIn(entry, position, topic, withRefused.has(position));
          if (found !== null) yield found;
        }
      }
      begin = end;
    }
  }

  /** @returns the positions within [from, to), which is part of one stretch; ascending */
  async #listed(list: EntryList, from: number, to: number): Promise<number[]> {
    const { context, ids } = this.#parts;
    if (context.scheduler.shouldYield()) await context.scheduler.pause('background');
    const positions = await positionsWithKey(ids, LISTS_TOPIC_ID, listHash(list, from), to);
    return positions.filter((position) => position >= from).reverse();
  }

  /**
   * @returns null if another key has the hash of the list, or if the entry is trimmed. Apply then refuses to move the
   * cursor
   */
  async #resultsIn(
    entry: Uint8Array | null,
    position: number,
    topic: ResultsTopic,
    hasRefused: boolean,
  ): Promise<ResultsOfEntry | null> {
    const command = notesIn(entry);
    if (command?.kind !== 'result') return null;

    const { topicId, group } = command;
    const results: KeptResult[] = [];
    for (const [, , , id, json] of command.notes) {
      if (topicFor(json) !== topic) continue;
      // Apply has indexed only the notes that it accepted.
      if (
        hasRefused &&
        !(await positionsWithKey(this.#parts.ids, topicId, noteHash('result', group, id))).includes(position)
      )
        continue;
      results.push({ key: resultKey(topicId, group, id), position, json });
    }
    return { position, topicId, results };
  }
}
