import { LedgerError } from '../../../protocol/errors.ts';
import { parseMessageId } from '../../../protocol/message-id.ts';
import { isUnfinished } from '../../../protocol/operations/jobs.ts';
import { MAX_NOTES } from '../../../protocol/operations/notes.ts';
import type { PendingCommands } from '../../proposals/pending-commands.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';
import type { TopicState } from '../../topics/state/topics.ts';
import type { JobStates } from '../job-state.ts';
import { entriesAt, listedIn, stretchesOf } from '../kept-results/entry-lists.ts';
import type { ReaderParts } from '../kept-results/kept-reader.ts';
import type { Tracer } from '../trace.ts';
import { type FoundNote, type NoteReader, notesOf } from './note-reader.ts';
import type { ProgressReader } from './progress-reader.ts';
import type { ProgressCopy } from './state/commands.ts';

/** About what a copy takes besides its JSON. */
const COPY_BYTES = 64;

interface Parts extends ReaderParts {
  readonly commands: PendingCommands;
  readonly notes: NoteReader;
  readonly progress: ProgressReader;
  readonly states: JobStates;
  readonly tracer: Tracer;
}

/** Jobs of one topic and group. */
interface Jobs {
  readonly topic: TopicState;
  readonly group: string;
  readonly ids: Set<string>;
}

/**
 * # Progress that outlasts the log
 *
 * Before each trim, the leader reads the progress in the segments that go. If a job is unfinished or a dead letter, and
 * has no later note, the leader appends a copy. A later trim copies that copy in the same way. So progress stays for as
 * long as its job, and leaves the disks with it.
 *
 * Results have a time and a quota, and the oldest give way. That would make a job repeat its work without a sign. So
 * only the disks bound progress, as they bound a backlog: if the copies do not fit, the trim is not made, and retention
 * reports why.
 */
export class ProgressCopier {
  readonly #parts: Parts;
  /** The progress before this position is copied, as far as the leadership with this signal knows. */
  #done: { readonly signal: AbortSignal; readonly position: number } | null = null;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Whether a trim must wait for copyBefore(). */
  get isNeeded(): boolean {
    const { featureLevel, progressTopics } = this.#parts.context.state;
    return featureLevel >= LevelOf.lastingProgress && progressTopics.mayHaveAny;
  }

  /**
   * Safe to repeat, also by another leader: it copies nothing twice.
   * @throws LedgerError DISK_FULL if the copies need more than `roomBytes`; as Tracer.follow(), and any error of a command
   */
  async copyBefore(position: number, roomBytes: number, signal: AbortSignal): Promise<void> {
    const { commands, context } = this.#parts;
    const from = Math.max(context.state.startPosition(), this.#done?.signal === signal ? this.#done.position : 0);

    let bytes = 0;
    for (const [begin, end] of stretchesOf(from, position)) {
      for (const jobs of await this.#jobsIn(begin, end)) {
        for await (const copies of this.#rounds(jobs, position, signal)) {
          for (const copy of copies) bytes += sizeOf(copy);
          if (bytes > roomBytes) {
            const remedy = 'add disk space, or finish or remove the jobs and dead letters that have progress';
            throw new LedgerError(
              'DISK_FULL',
              `the disks have no room to copy the progress of unfinished jobs: ${remedy}`,
            );
          }
          await commands.commit({ type: 'progressCopies', group: jobs.group, topicId: jobs.topic.id, copies });
        }
      }
      signal.throwIfAborted();
      this.#done = { signal, position: end };
    }
  }

  /** The jobs with progress in this part of a stretch, without those that have obviously finished. */
  async #jobsIn(begin: number, end: number): Promise<Iterable<Jobs>> {
    const { topics } = this.#parts.context.state;
    const positions = await listedIn(this.#parts, 'progress', begin, end);
    const all = new Map<string, Jobs>();

    for await (const { position, entry } of entriesAt(this.#parts, positions)) {
      const notes = notesOf(entry, position);
      const topic = notes?.kind === 'progress' ? topics.withId(notes.topicId) : undefined;
      if (notes === null || topic === undefined) continue;

      const { group } = notes;
      const { ids } = all.getOrInsertComputed(`${topic.id} ${group}`, () => ({ topic, group, ids: new Set() }));
      for (const [id, note] of notes.byId) if (!this.#hasFinishedAt(topic, group, note)) ids.add(id);
    }
    return all.values();
  }

  /** Nearly all jobs have finished where they wrote their note, which the tables tell without a search. */
  #hasFinishedAt(topic: TopicState, group: string, { queueId, offset }: FoundNote): boolean {
    const queue = topic.queues[queueId];
    // The tables no longer know whether a deleted job has become a dead letter.
    if (queue === undefined || offset < queue.minOffset || queue.gaps.has(offset)) return false;
    return this.#parts.states.inQueue(group, queue, offset).state === 'finished';
  }

  async *#rounds({ topic, group, ids }: Jobs, position: number, signal: AbortSignal): AsyncGenerator<ProgressCopy[]> {
    const { scheduler } = this.#parts.context;
    let copies: ProgressCopy[] = [];
    let bytes = 0;

    for (const id of ids) {
      if (scheduler.shouldYield()) await scheduler.pause('background');
      signal.throwIfAborted();
      const copy = await this.#copyOf(topic, group, id, position);
      if (copy === null) continue;

      copies.push(copy);
      bytes += sizeOf(copy);
      if (bytes < MAX_NOTES.bytes && copies.length < MAX_NOTES.count) continue;
      yield copies;
      copies = [];
      bytes = 0;
    }
    if (copies.length > 0) yield copies;
  }

  /** @returns null if the job loses nothing by a trim at that position */
  async #copyOf(topic: TopicState, group: string, id: string, position: number): Promise<ProgressCopy | null> {
    const { notes, progress, states, tracer } = this.#parts;
    const note = await progress.current(topic, group, id);
    if (note === undefined || note.position >= position) return null;
    if ((await notes.progress(topic, group, id, position))?.json === note.json) return null;

    const mayRun = await tracer.follow(topic, parseMessageId(id), [group], (trace) => {
      const state = states.of(group, trace);
      return !trace.isComplete || isUnfinished(state) || state.letter !== undefined;
    });
    return mayRun ? [note.queueId, note.offset, id, note.json] : null;
  }
}

const sizeOf = ([, , , json]: ProgressCopy): number => COPY_BYTES + Buffer.byteLength(json);
