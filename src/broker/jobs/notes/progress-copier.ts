import { isUnfinished, type JobState } from '../../../protocol/operations/jobs.ts';
import { MAX_NOTES } from '../../../protocol/operations/notes.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { CommandOf } from '../../state/commands.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import type { JobStates } from '../job-state.ts';
import { entriesAt, listedIn, stretchesOf } from '../kept-results/entry-lists.ts';
import type { ReaderParts } from '../kept-results/kept-reader.ts';
import { type KnownPlaces, newKnownPlaces, type Place } from './job-batches.ts';
import { LetterSet } from './letter-set.ts';
import { type NoteReader, notesOf } from './note-reader.ts';
import type { ProgressReader } from './progress-reader.ts';
import type { ProgressCopy } from './state/commands.ts';

/** About what a copy takes besides its JSON. */
const COPY_BYTES = 64;

interface Parts extends ReaderParts {
  readonly commands: PendingCommands;
  readonly notes: NoteReader;
  readonly progress: ProgressReader;
  readonly states: JobStates;
  readonly reader: Reader;
}

/** Jobs of one topic and group that have progress in one stretch of the log. */
interface Jobs {
  readonly topic: TopicState;
  readonly group: string;
  /** The position at which the stretch ends. */
  readonly end: number;
  readonly ids: Set<string>;
}

/** One search for the progress that a trim would delete, and what it has read for the next jobs. */
interface Search {
  readonly trimPosition: number;
  readonly signal: AbortSignal;
  readonly places: KnownPlaces;
  /** By group. */
  readonly letters: Map<string, LetterSet>;
}

/**
 * # Progress that outlasts the log
 *
 * Before each trim, the leader reads the progress in the segments that go. If a job is unfinished or a dead letter, and
 * has no later note, the leader appends a copy. A later trim copies that copy in the same way. So progress stays for as
 * long as its job, and leaves the disks with it.
 *
 * Results have a time and a quota, and the oldest give way. That would make a job repeat its work without a sign. So
 * only the disks bound progress, as they bound a backlog: if the copies do not fit, retention makes a shorter trim,
 * or waits and reports why.
 */
export class ProgressCopier {
  readonly #parts: Parts;
  /** The progress before this position is copied, as far as the leadership with this signal knows. */
  #done: { readonly signal: AbortSignal; readonly position: number } | null = null;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Whether retention must wait for copyBefore() before it trims. */
  get isNeeded(): boolean {
    const { featureLevel, progressTopics } = this.#parts.context.state;
    return featureLevel >= LevelOf.lastingProgress && progressTopics.mayHaveAny;
  }

  /**
   * Copies the progress that a trim to `position` would delete. Safe to repeat, also by another leader: it copies
   * nothing twice.
   * @returns false if the copies need more than `roomBytes`. It then makes none: they would free nothing, and take the
   * space in which jobs can still finish or be removed
   * @throws LedgerError REPAIRING, INTERNAL, and any error of a command
   */
  async copyBefore(position: number, roomBytes: number, signal: AbortSignal): Promise<boolean> {
    const { commands, context } = this.#parts;
    const from = Math.max(context.state.startPosition(), this.#done?.signal === signal ? this.#done.position : 0);

    // The copies are no larger than the part of the log that goes. If that much fits, they need not be measured.
    if (position - from > roomBytes) {
      let bytes = 0;
      for await (const { copies } of this.#commands(from, position, signal)) {
        for (const copy of copies) bytes += sizeOf(copy);
        if (bytes > roomBytes) return false;
      }
    }

    for await (const command of this.#commands(from, position, signal)) await commands.commit(command);
    this.#done = { signal, position: Math.max(from, position) };
    return true;
  }

  async *#commands(from: number, to: number, signal: AbortSignal): AsyncGenerator<CommandOf<'progressCopies'>> {
    const search: Search = { trimPosition: to, signal, places: newKnownPlaces(), letters: new Map() };
    for (const [begin, end] of stretchesOf(from, to)) {
      for (const jobs of await this.#jobsIn(begin, end)) {
        for await (const copies of this.#rounds(jobs, search)) {
          yield { type: 'progressCopies', group: jobs.group, topicId: jobs.topic.id, copies };
        }
      }
      signal.throwIfAborted();
    }
  }

  /**
   * The jobs with progress in a stretch, without those that have finished at the place where they wrote it. Nearly all
   * have, and they need no search.
   */
  async #jobsIn(begin: number, end: number): Promise<Iterable<Jobs>> {
    const { topics } = this.#parts.context.state;
    const positions = await listedIn(this.#parts, 'progress', begin, end);
    const all = new Map<string, Jobs>();

    for await (const { position, entry } of entriesAt(this.#parts, positions)) {
      const notes = notesOf(entry, position);
      const topic = notes?.kind === 'progress' ? topics.withId(notes.topicId) : undefined;
      if (notes === null || topic === undefined) continue;

      const { group } = notes;
      const jobs = all.getOrInsertComputed(`${topic.id} ${group}`, () => ({ topic, group, end, ids: new Set() }));
      for (const [id, note] of notes.byId) if (this.#stateAt(jobs, note).state !== 'finished') jobs.ids.add(id);
    }
    return all.values();
  }

  #stateAt({ topic, group }: Jobs, { queueId, offset }: Place): Pick<JobState, 'state'> {
    const queue = topic.queues[queueId];
    // The tables no longer know whether a deleted job has become a dead letter.
    if (queue === undefined || offset < queue.minOffset || queue.gaps.has(offset)) return { state: 'notRetained' };
    return this.#parts.states.inQueue(group, queue, offset);
  }

  async *#rounds(jobs: Jobs, search: Search): AsyncGenerator<ProgressCopy[]> {
    const { scheduler } = this.#parts.context;
    let copies: ProgressCopy[] = [];
    let bytes = 0;

    for (const id of jobs.ids) {
      if (scheduler.shouldYield()) await scheduler.pause('background');
      search.signal.throwIfAborted();
      const copy = await this.#copyOf(jobs, id, search);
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

  /** @returns null if the job needs no copy: it has ended, or has the same or newer progress behind this stretch */
  async #copyOf(jobs: Jobs, id: string, search: Search): Promise<ProgressCopy | null> {
    const { notes, progress } = this.#parts;
    const { topic, group } = jobs;
    const note = await notes.progress(topic, group, id);
    if (note === undefined || note.position >= jobs.end) return null;
    if ((await notes.progress(topic, group, id, search.trimPosition))?.json === note.json) return null;

    // A job that has left the place of its note may be a dead letter, or may have been replayed to another place.
    const hasLeft = !isUnfinished(this.#stateAt(jobs, note));
    const letters = search.letters.getOrInsertComputed(group, () => new LetterSet(this.#parts, group));
    if (hasLeft) await letters.update();
    const batches = await progress.batches.of(topic.id, id, search.places);

    const places = [note, ...batches.flatMap(({ replayPlaces }) => replayPlaces)];
    if (hasLeft && !places.some((place) => isUnfinished(this.#stateAt(jobs, place)))) {
      await letters.update();
      if (!batches.some((batch) => letters.has(batch))) return null;
    }

    const hasEnded = (await progress.remainderOf(topic, group, note, batches)) !== note.json;
    return hasEnded ? null : [note.queueId, note.offset, id, note.json];
  }
}

const sizeOf = ([, , , json]: ProgressCopy): number => COPY_BYTES + Buffer.byteLength(json);
