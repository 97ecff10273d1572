import type { NoteKind } from '../../../../protocol/operations/notes.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { command, field, number, text } from '../../../state/command.ts';

/** The receipt of a job, its id, and the content of the note. */
export type StoredNote = readonly [queueId: number, checkpoint: number, offset: number, id: string, json: string];

/** The progress of an unfinished job, and the place at which the job has reported it. */
export type ProgressCopy = readonly [queueId: number, offset: number, id: string, json: string];

/** The id of a job, and the text that takes the place of its result (`../tombstones.ts`). */
export type Tombstone = readonly [id: string, json: string];

export const NOTE_COMMANDS = {
  /**
   * Indexes the notes whose receipts are valid; a result also acknowledges its job. Apply returns the indexes in
   * `notes` of the others, which it refuses. The command never shares its entry, and its notes have different hashes.
   * So the key index cannot lead to a note that was refused.
   */
  popNotes: command(
    250,
    LevelOf.jobNotes,
    { group: text, topicId: number, kind: field<NoteKind>(), notes: field<readonly StoredNote[]>() },
    { work: 'running' },
  ),
  /** Indexes copies of progress whose notes the next trim deletes. It never shares its entry. */
  progressCopies: command(233, LevelOf.lastingProgress, {
    group: text,
    topicId: number,
    copies: field<readonly ProgressCopy[]>(),
  }),
  /** Indexes each tombstone as the newest result of its job. It never shares its entry. */
  resultsErase: command(232, LevelOf.erasedResults, {
    group: text,
    topicId: number,
    tombstones: field<readonly Tombstone[]>(),
  }),
  /** Marks a job queue as one that may have jobs with `keepResult` or `after` (`notes.ts`). */
  queueMark: command(251, LevelOf.jobNotes, { group: text, topicId: number }),
};
