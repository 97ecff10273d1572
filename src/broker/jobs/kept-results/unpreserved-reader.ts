import type { ResultsTopic } from '../../../protocol/names.ts';
import { noteHash } from '../../../protocol/note-hash.ts';
import { positionsWithKey } from '../../storage/search/key-positions.ts';
import { commandsIn } from '../notes/note-reader.ts';
import { entriesAt, listedIn, stretchesOf } from './entry-lists.ts';
import type { ReaderParts } from './kept-reader.ts';
import { type KeptResult, resultKey, sizeOf } from './result-batch.ts';
import { topicFor, type Unpreserved } from './state.ts';

/**
 * The results that the preserver proposes together, a *round*, have about this size. One round is in flight at a time.
 * It must not fill the log's pipeline, and delay what clients send.
 */
const ROUND_BYTES = 256 * 1024;

/** Results that are proposed together. `count` includes those of deleted topics, which are left out. */
export interface Round extends Readonly<Omit<Unpreserved, 'sinceMs'>> {
  readonly results: readonly KeptResult[];
}

interface ResultsOfEntry {
  readonly position: number;
  /** The topic of the jobs, not the hidden topic. */
  readonly topicId: number;
  readonly results: readonly KeptResult[];
}

/** Reads the results of a segment from their notes, for the preserver (`service.ts`). It skips refused notes. */
export class UnpreservedReader {
  readonly #parts: ReaderParts;

  constructor(parts: ReaderParts) {
    this.#parts = parts;
  }

  /** Each round begins where the one before has ended. @throws LedgerError REPAIRING, INTERNAL */
  async *rounds({ topic, from, to }: Readonly<Unpreserved>, signal: AbortSignal): AsyncGenerator<Round> {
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
    for (const [begin, end] of stretchesOf(from, to)) {
      const positions = await listedIn(this.#parts, topic, begin, end);
      const withRefused = new Set(positions.length === 0 ? [] : await listedIn(this.#parts, 'refused', begin, end));

      for await (const { position, entry } of entriesAt(this.#parts, positions)) {
        const found = await this.#resultsIn(entry, position, topic, withRefused.has(position));
        if (found !== null) yield found;
      }
    }
  }

  /**
   * @returns null if the entry has no results, because another key has the hash of the list; or if the entry is
   * trimmed. After a trim, apply refuses the round's `resultsPacked`
   */
  async #resultsIn(
    entry: Uint8Array | null,
    position: number,
    topic: ResultsTopic,
    hasRefused: boolean,
  ): Promise<ResultsOfEntry | null> {
    const [command] = commandsIn(entry);
    const hasResults = command?.type === 'resultsErase' || (command?.type === 'popNotes' && command.kind === 'result');
    if (!hasResults) return null;

    const { topicId, group } = command;
    const notes =
      command.type === 'popNotes' ? command.notes.map(([, , , id, json]) => [id, json] as const) : command.tombstones;
    const results: KeptResult[] = [];
    for (const [id, json] of notes) {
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
