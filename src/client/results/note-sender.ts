import type { Clock } from '../../io/clock.ts';
import type { LedgerError } from '../../protocol/errors.ts';
import { noteHash } from '../../protocol/note-hash.ts';
import { MAX_NOTES, type Note, type NoteKind } from '../../protocol/operations/notes.ts';
import { SharedRequests } from '../pop/shared-requests.ts';

export interface NotePorts {
  /** @returns the positions of the notes whose receipts have expired */
  ask(kind: NoteKind, notes: readonly Note[]): Promise<readonly number[]>;
  expiredError(note: Note): LedgerError;
}

/** Sends the notes of one kind to one broker group. */
export class NoteSender extends SharedRequests<Note> {
  constructor(turnEnd: Pick<Clock, 'defer'>, group: string, kind: NoteKind, ports: NotePorts) {
    super(turnEnd, {
      maxRequests: () => 4,
      newRoom: () => roomForNotes(group, kind),
      ask: async (notes) => {
        const expired = await ports.ask(kind, notes);
        return notes.map((note, at) => (expired.includes(at) ? ports.expiredError(note) : null));
      },
    });
  }
}

/** A worker can have two attempts at one job, and their notes must not share a request. */
function roomForNotes(group: string, kind: NoteKind): (note: Note) => boolean {
  const hashes = new Set<number>();
  let bytes = 0;
  return ({ id, json }) => {
    const hash = noteHash(kind, group, id);
    bytes += Buffer.byteLength(json);
    if (hashes.has(hash) || hashes.size === MAX_NOTES.count || bytes > MAX_NOTES.bytes) return false;
    hashes.add(hash);
    return true;
  };
}
