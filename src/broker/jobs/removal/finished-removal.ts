/**
 * # Removal of finished jobs
 *
 * A finished job enters the table of removed jobs as an earlier copy does (`earlier-copies.ts`). That hides its message
 * and the texts of its history. Its result gets a tombstone (`../notes/tombstones.ts`), which is preserved at once: on
 * nearly full disks, a trim deletes unpreserved results, and the erased one would reappear. The tombstone comes first,
 * because a repeated request would not find a removed job again.
 *
 * A removal of many jobs walks the queues by offset, since the journal lacks the ends from before an upgrade. The
 * cursor is [queue id, next offset, end of the walk in that queue].
 *
 * A history and a result can outlast the job's message, and only the message has the tag and the keys. So only a
 * removal without a filter reaches such jobs. It begins with one command that hides all results of the job queue. After
 * the queues, it reads the journal, where the cursor is [`IN_JOURNAL`, end of the walk in log time, sort key in the
 * journal].
 */

import { LedgerError } from '../../../protocol/errors.ts';
import { formatMessageId, parseMessageId } from '../../../protocol/message-id.ts';
import { RESULTS_TOPICS } from '../../../protocol/names.ts';
import { compareSortKeys, type SortKey } from '../../../protocol/operations/job-lists.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import type { QueueState, TopicState } from '../../admin/topics/state/topics.ts';
import { askedIn, type PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { Session } from '../../requests/session.ts';
import type { EndService } from '../ends/service.ts';
import { JobRuns } from '../events/job-runs.ts';
import type { Fact, Facts } from '../events/journal-reader.ts';
import type { EventParts } from '../events/parts.ts';
import { BLOCK } from '../events/state/journal.ts';
import { isForgotten, type JobStates, type State } from '../job-state.ts';
import { topicFor } from '../kept-results/state.ts';
import type { Candidate, Scope } from '../lists/candidates.ts';
import { Rows } from '../lists/rows.ts';
import type { NoteReader } from '../notes/note-reader.ts';
import type { Tombstone } from '../notes/state/commands.ts';
import { ERASED_WITH_ALL, isTombstone, tombstoneFor } from '../notes/tombstones.ts';
import { QueueEnds } from '../state/queue-ends.ts';
import type { Tracer } from '../trace.ts';
import { checkMayFilter, isNarrowed, MAX_FOUND, MIN_WALK_MS, type RemovalRequest } from './bulk-removal.ts';
import type { EarlierCopies } from './earlier-copies.ts';

/** The tombstones of a job have about 1 KiB at most. */
const JOBS_PER_ENTRY = 256;
const IN_JOURNAL = -1;
/** The events at which the walk of the journal finds a job. */
const WALKED: ReadonlySet<Fact['type']> = new Set(['started', 'finished', 'skipped']);

interface Parts extends EventParts {
  readonly commands: PendingCommands;
  readonly ends: EndService;
  readonly notes: NoteReader;
  readonly states: JobStates;
  readonly tracer: Tracer;
  copiesOf(group: string): EarlierCopies;
  preserveResults(): Promise<void>;
}

/** What one request removes. */
interface Erasure {
  readonly group: string;
  readonly topic: TopicState;
  readonly places: EarlierCopies;
  /**
   * By job. The tombstones of one job must share an entry: a repeated request that finds one writes no further ones.
   */
  readonly tombstones: Tombstone[][];
  /** One of the jobs has a tombstone, perhaps from an earlier request that has failed before it was preserved. */
  needsPreserving: boolean;
}

interface EndedJob extends Candidate {
  readonly offset: number;
}

/** Some jobs of a walk, and the cursor at which the walk goes on behind them. */
interface Stretch {
  readonly jobs: readonly EndedJob[];
  readonly next: SortKey;
}

/** The job has ended for good, and is no dead letter. One whose end is forgotten has most likely finished. */
export const isErasable = (found: State): boolean =>
  found.state === 'finished' || found.state === 'expired' || found.doubt === 'skipped' || isForgotten(found);

export class FinishedRemoval {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * Removes one job that has ended. Retention may have left only its history or its result.
   * @throws LedgerError FEATURE_LEVEL, any error of a command, and as Tracer.follow()
   */
  async one(session: Session, topic: TopicState, { group, id }: RequestBody<'jobRemoveFinished'>): Promise<void> {
    const erasure = this.#begin(group, topic);
    const messageId = parseMessageId(id);
    const trace = await this.#parts.tracer.follow(topic, messageId, [group], (found) => found);

    erasure.places.addTraced(trace);
    for (const { queue, offset } of await new JobRuns(this.#parts, trace, messageId).of(group))
      if (offset !== null) erasure.places.addPlace([topic.id, queue.queueId, offset]);

    await this.#addResult(erasure, formatMessageId(messageId));
    await this.#erase(session, erasure);
  }

  /**
   * Serves one request of `removeAll()` for finished jobs.
   * @param endMs monotonic time at which the search ends
   * @throws LedgerError NO_PERMISSION, and as one()
   */
  async step(
    session: Session,
    scope: Scope,
    request: RemovalRequest,
    endMs: number,
  ): Promise<ResponseBody<'jobRemoveAll'>> {
    const { commands, ends, entries } = this.#parts;
    const { group, topic } = scope;
    checkMayFilter(session, scope, request);
    const erasure = this.#begin(group, topic);

    if (request.after.length === 0 && !request.isTrial && !isNarrowed(request)) {
      await commands.commit({ type: 'resultsEraseAll', group, topicId: topic.id });
      ends.forgetResults();
    }

    const found = await entries.steadily(
      () => this.#find(scope, request, erasure, endMs),
      () => false,
    );

    if (!request.isTrial) await this.#erase(session, erasure);
    const hasUnsearchedJobs = isNarrowed(request) && hasDeletedMessages(topic);
    return { ...found, running: 0, ...(hasUnsearchedJobs && { hasUnsearchedJobs }) };
  }

  #begin(group: string, topic: TopicState): Erasure {
    const { brokerName, featureLevel } = this.#parts.context.state;
    if (featureLevel < LevelOf.erasedResults) {
      const cause = `broker group ${brokerName} cannot remove finished jobs yet`;
      throw new LedgerError('FEATURE_LEVEL', `${cause}: run \`ledgermq cluster upgrade\``);
    }
    return { group, topic, places: this.#parts.copiesOf(group), tombstones: [], needsPreserving: false };
  }

  /** Adds the next jobs to the erasure. It passes at least one stretch, so every request makes progress. */
  async #find(
    scope: Scope,
    request: RemovalRequest,
    erasure: Erasure,
    endMs: number,
  ): Promise<{ readonly removed: number; readonly next?: SortKey }> {
    const { context, group, topic } = scope;
    const { clock, scheduler, state } = context;
    const rows = new Rows(scope, this.#parts.states, { ...request, state: 'finished' });
    const untilMs = Math.max(endMs, clock.monotonicMs() + MIN_WALK_MS);

    let removed = 0;
    for await (const { jobs, next } of stretchesOf(scope, request)) {
      for (const job of jobs) {
        if (!(await this.#isWanted(scope, request, rows, job))) continue;
        removed++;
        if (request.isTrial) continue;

        erasure.places.addPlace([topic.id, job.queue.queueId, job.offset]);
        if (isDeleted(job)) continue;
        await erasure.places.add(job);
        const id = state.notes.isMarked(group, topic.id) ? await rows.idOf(job) : null;
        if (id !== null) await this.#addResult(erasure, id);
      }

      if (removed >= MAX_FOUND || clock.monotonicMs() >= untilMs) return { removed, next };
      if (scheduler.shouldYield()) await scheduler.pause('request');
    }
    return { removed };
  }

  async #isWanted({ group, topic }: Scope, request: RemovalRequest, rows: Rows, job: EndedJob): Promise<boolean> {
    const { states, tracer } = this.#parts;
    const found = states.inQueue(group, job.queue, job.offset);
    if (isDeleted(job)) return !isNarrowed(request) && found.state !== 'removed';
    if (!isErasable(found) || (isNarrowed(request) && !(await rows.passesFilters(job)))) return false;
    if (found.doubt !== 'skipped') return true;

    // A job that has died also counts as skipped here. Only its other places tell whether it is a dead letter, or has
    // run again.
    const id = await rows.idOf(job);
    if (id === null) return false;
    const whole = await tracer.follow(topic, parseMessageId(id), [group], (trace) => states.of(group, trace));
    return whole.state === 'expired' || whole.doubt === 'skipped';
  }

  /** Adds the tombstones for a job's result, if it has one. */
  async #addResult(erasure: Erasure, id: string): Promise<void> {
    const { notes } = this.#parts;
    const { topic, group } = erasure;
    const json = await notes.newest(topic, group, id, 'result');
    if (json === undefined || json === ERASED_WITH_ALL) return;
    erasure.needsPreserving = true;
    if (isTombstone(json)) return;

    // A job that has run twice may have a small result and a large one.
    const tombstones: Tombstone[] = [];
    for (const kept of RESULTS_TOPICS)
      if (kept === topicFor(json) || (await notes.hasResultFor(kept, topic, group, id)))
        tombstones.push([id, tombstoneFor(kept)]);
    erasure.tombstones.push(tombstones);
  }

  async #erase(session: Session, { group, topic, places, tombstones: all, needsPreserving }: Erasure): Promise<void> {
    const { commands, ends } = this.#parts;
    while (all.length > 0) {
      const tombstones = all.splice(0, JOBS_PER_ENTRY).flat();
      await commands.commit({ type: 'resultsErase', group, topicId: topic.id, tombstones });
      for (const [id, json] of tombstones) ends.finished(topic, group, id, json);
    }
    if (needsPreserving) await this.#parts.preserveResults();
    await places.remove(askedIn(session));
  }
}

const hasDeletedMessages = ({ queues }: TopicState): boolean =>
  queues.some(({ messageCount, nextOffset }) => messageCount < nextOffset);

const isDeleted = ({ queue, offset }: EndedJob): boolean => offset < queue.minOffset || queue.gaps.has(offset);

/** The journal comes last, so that it also has the jobs whose messages a trim deletes during the walk. */
async function* stretchesOf(scope: Scope, request: RemovalRequest): AsyncGenerator<Stretch> {
  const { after } = request;
  const isInJournal = after[0] === IN_JOURNAL;
  if (!isInJournal) yield* passedJobs(scope, after);
  if (!isNarrowed(request) && hasDeletedMessages(scope.topic))
    yield* deletedJobs(scope, isInJournal ? after.slice(1) : []);
}

/** The stored jobs that the group has reached. */
function* passedJobs(
  { context, group, topic }: Scope,
  [firstQueueId = 0, firstOffset = 0, firstEnd = Number.POSITIVE_INFINITY]: SortKey,
): Generator<Stretch> {
  for (const queue of topic.queues.slice(firstQueueId)) {
    const { gaps, queueId } = queue;
    const [from, to] = queueId === firstQueueId ? [firstOffset, firstEnd] : [0, Number.POSITIVE_INFINITY];
    const end = Math.min(to, new QueueEnds(context.state, group, queue).reached);

    for (let offset = gaps.skip(Math.max(from, queue.minOffset)); offset < end; offset = gaps.skip(offset + 1))
      yield { jobs: [{ place: [], queue, offset }], next: [queueId, offset + 1, end] };
  }
}

/** The jobs that the journal has, and whose messages retention has deleted. Dead letters are left out. */
async function* deletedJobs(
  { context: { state }, journal, topic }: Scope,
  [toMs = state.logTimeMs, ...after]: SortKey,
): AsyncGenerator<Stretch> {
  for await (const { facts, upTo } of journal.since(after[0] ?? 0, toMs)) {
    if (compareSortKeys(upTo, after) <= 0) continue;
    const jobs: EndedJob[] = [];
    const blocks = new Map<string, Promise<Facts>>();

    for (const fact of facts) {
      const { type, queueId, offset } = fact;
      const job = { place: [], queue: topic.queues[queueId] as QueueState, offset };
      if (!WALKED.has(type) || !isDeleted(job)) continue;

      const ofBlock = (): Promise<Facts> =>
        blocks.getOrInsertComputed(`${queueId} ${Math.floor(offset / BLOCK)}`, () => journal.ofBlock(queueId, offset));
      if (type !== 'started' || isCutShort(fact, await ofBlock())) jobs.push(job);
    }
    yield { jobs, next: [IN_JOURNAL, toMs, ...upTo] };
  }
}

/**
 * Whether a start is the last that is known of its job. A reset writes no end for the jobs that it passes, so the walk
 * finds such a job at that start.
 */
function isCutShort(start: Fact, { facts }: Facts): boolean {
  const isLater = ({ offset, position }: Fact): boolean => offset === start.offset && position > start.position;
  return !facts.some((fact) => isLater(fact) && (WALKED.has(fact.type) || fact.type === 'deadLetter'));
}
