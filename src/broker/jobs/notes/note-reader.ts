import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { noteHash } from '../../../protocol/note-hash.ts';
import type { NoteKind } from '../../../protocol/operations/notes.ts';
import { EntryType } from '../../../replica/types.ts';
import { type CommandOf, decodeCommand } from '../../state/commands.ts';
import type { TopicState } from '../../topics/state/topics.ts';
import { KeptReader, type ReaderParts } from '../kept-results/kept-reader.ts';

/** Neighbouring jobs have their notes in a few entries. */
const MAX_DECODED = 64;
/** The first hit is nearly always the note, and a job can have thousands of older ones. */
const SEARCH = { toTimeMs: Number.MAX_SAFE_INTEGER, max: 1 } as const;

interface NotesOfEntry extends Pick<CommandOf<'popNotes'>, 'topicId' | 'group' | 'kind'> {
  readonly jsonById: ReadonlyMap<string, string>;
}

/**
 * Finds notes by the key index. It has only hashes, so each hit is compared with the entry. Results outlast their
 * entries.
 */
export class NoteReader {
  readonly #parts: ReaderParts;
  readonly #kept: KeptReader;
  /** By position. Applied entries never change. */
  readonly #decoded = new Map<number, NotesOfEntry>();

  constructor(parts: ReaderParts) {
    this.#parts = parts;
    this.#kept = new KeptReader(parts);
  }

  /**
   * @param id in upper case
   * @returns the JSON; undefined if there is no such note
   * @throws LedgerError REPAIRING, INTERNAL
   */
  async newest(topic: TopicState, group: string, id: string, kind: NoteKind): Promise<string | undefined> {
    if (kind !== 'result') return this.#inLog(topic, group, id, kind, 0);

    // Packed results take far fewer reads than their notes, so the first search leaves out the old files of the index.
    const sinceMs = this.#parts.context.state.keptResults.unpackedSinceMs;
    const json = (await this.#inLog(topic, group, id, kind, sinceMs)) ?? (await this.#kept.newest(topic.id, group, id));
    // Results from before the upgrade are never packed.
    return json ?? (sinceMs === 0 ? undefined : this.#inLog(topic, group, id, kind, 0));
  }

  async #inLog(
    topic: TopicState,
    group: string,
    id: string,
    kind: NoteKind,
    fromTimeMs: number,
  ): Promise<string | undefined> {
    const { context, ids } = this.#parts;
    const hash = noteHash(kind, group, id);
    for (let beforePosition: number | null = Number.MAX_SAFE_INTEGER; beforePosition !== null;) {
      const { positions, restBefore } = await ids.findKey(topic.id, hash, { ...SEARCH, fromTimeMs, beforePosition });
      for (const position of positions) {
        if (position < context.state.startPosition()) break;
        const notes = this.#decoded.get(position) ?? (await this.#decode(position));
        if (notes?.topicId !== topic.id || notes.group !== group || notes.kind !== kind) continue;
        const json = notes.jsonById.get(id);
        if (json !== undefined) return json;
      }
      beforePosition = restBefore;
    }
    return undefined;
  }

  async #decode(position: number): Promise<NotesOfEntry | null> {
    const command = notesIn(await this.#parts.entries.at(position));
    if (command === null) return null;
    const { topicId, group, kind } = command;
    const notes = { topicId, group, kind, jsonById: new Map(command.notes.map(([, , , id, json]) => [id, json])) };
    if (this.#decoded.size >= MAX_DECODED) this.#decoded.clear();
    this.#decoded.set(position, notes);
    return notes;
  }
}

/** @returns null for any other entry */
export function notesIn(entry: Uint8Array | null): CommandOf<'popNotes'> | null {
  const decoded = entry?.[Entry.type] === EntryType.command ? decodeCommand(entry.subarray(ENTRY_HEADER_BYTES)) : null;
  const command = decoded?.type === 'once' ? decoded.command : decoded;
  return command?.type === 'popNotes' ? command : null;
}
