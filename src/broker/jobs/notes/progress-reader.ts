import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { PlainCommand } from '../../state/commands.ts';
import { positionsWithKey } from '../../storage/search/key-positions.ts';
import type { ReaderParts } from '../kept-results/kept-reader.ts';
import { finishHash } from '../state/finish-hash.ts';
import { JobBatches, type JobInBatch, type Place } from './job-batches.ts';
import { commandsIn, type FoundNote, type NoteReader } from './note-reader.ts';

interface Parts extends ReaderParts {
  readonly notes: NoteReader;
}

interface Job extends Place {
  readonly group: string;
  readonly topicId: number;
}

/**
 * Finds the progress from which the next attempt of a job continues. That is the job's newest note, unless a later
 * entry has ended it: a finish, or a replay of the job's dead letter with another body. Such an entry stays in the log
 * for at least as long as the note, and ended progress is never copied. So ended progress does not come back.
 */
export class ProgressReader {
  readonly #parts: Parts;
  readonly batches: JobBatches;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.batches = new JobBatches(parts);
  }

  /**
   * @param id in upper case
   * @returns the JSON. It is empty after a finish, which also ends the progress that a replay has brought along
   * @throws LedgerError REPAIRING, INTERNAL
   */
  async current(topic: TopicState, group: string, id: string): Promise<string | undefined> {
    const { context, notes } = this.#parts;
    for (;;) {
      const start = context.state.startPosition();
      const note = await notes.progress(topic, group, id);
      const json = note && (await this.remainderOf(topic, group, note, await this.batches.of(topic.id, id)));
      // The index is searched from new to old. If the note was copied and the original trimmed meanwhile, the search
      // may have missed both, and must be repeated.
      if (context.state.startPosition() === start) return json;
    }
  }

  /**
   * The last progress of a finished job, which its state still shows. Progress from before a replay with another body
   * does not count.
   * @throws as current()
   */
  async last(topic: TopicState, group: string, id: string): Promise<string | undefined> {
    const note = await this.#parts.notes.progress(topic, group, id);
    return note && !hasAnotherBody(group, note, await this.batches.of(topic.id, id)) ? note.json : undefined;
  }

  /** Like current(), if the caller already has the job's newest note and its batches. */
  async remainderOf(
    topic: TopicState,
    group: string,
    note: FoundNote,
    batches: readonly JobInBatch[],
  ): Promise<string | undefined> {
    if (hasAnotherBody(group, note, batches)) return undefined;

    // A replay can finish without a note of its own.
    for (const { queueId, offset } of [note, ...batches.flatMap(({ replayPlaces }) => replayPlaces)]) {
      if (await this.#hasFinished({ group, topicId: topic.id, queueId, offset }, writtenAt(note))) return '';
    }
    return note.json;
  }

  /** Whether an entry after `afterPosition` has finished the job. The index has only hashes, so each hit is read. */
  async #hasFinished(job: Job, afterPosition: number): Promise<boolean> {
    const { entries, ids } = this.#parts;
    const hash = finishHash(job.group, job.queueId, job.offset);
    for (const position of await positionsWithKey(ids, job.topicId, hash)) {
      if (position <= afterPosition) break;
      if (commandsIn(await entries.at(position)).some((command) => acknowledges(command, job))) return true;
    }
    return false;
  }
}

/** A copy is used only once its original has left the log. So the progress is older than every entry of the log. */
const writtenAt = ({ isCopy, position }: FoundNote): number => (isCopy ? -1 : position);

/** Whether a replay has ended the note's progress. */
const hasAnotherBody = (group: string, note: FoundNote, batches: readonly JobInBatch[]): boolean =>
  batches.some(({ position, endsProgressOf }) => endsProgressOf === group && position > writtenAt(note));

function acknowledges(command: PlainCommand, { group, topicId, queueId, offset }: Job): boolean {
  if (command.type === 'popAck') {
    return command.receipts.some(
      ([name, id, inQueue, , at]) => name === group && id === topicId && inQueue === queueId && at === offset,
    );
  }
  if (command.type !== 'popAckRanges' && command.type !== 'popNotes') return false;
  if (command.group !== group || command.topicId !== topicId) return false;

  if (command.type === 'popNotes')
    return command.kind === 'result' && command.notes.some(([inQueue, , at]) => inQueue === queueId && at === offset);
  return command.ranges.some(
    ([inQueue, , from, count]) => inQueue === queueId && from <= offset && offset < from + count,
  );
}
