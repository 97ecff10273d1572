import type { NoteKind } from './operations/notes.ts';
import { keyHash } from './record-batch-encoder.ts';

/** The hash under which the key index has a note. @param id in upper case */
export const noteHash = (kind: NoteKind, group: string, id: string): number => keyHash(`${kind} ${group} ${id}`);
