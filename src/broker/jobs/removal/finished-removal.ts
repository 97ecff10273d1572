/**
 * # Removal of finished jobs
 *
 * A finished job enters the table of removed jobs as an earlier copy does (`earlier-copies.ts`). That hides its message
 * and the texts of its history. Its result gets a tombstone (`../notes/tombstones.ts`). The tombstone is written
 * first, because a repeated request would not find a removed job again.
 *
 * A removal of many jobs walks the queues by offset, since the journal lacks the ends from before an upgrade. A place is
 * [queue id, next offset, end of the walk in that queue].
 */
import { LedgerError } from '../../../protocol/errors.ts';
import { formatMessageId, parseMessageId } from '../../../protocol/message-id.ts';
import type { ListPlace } from '../../../protocol/operations/job-lists.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import { askedIn, type PendingCommands } from '../../proposals/pending-commands.ts';
import type { Session } from '../../session.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';
import type { TopicState } from '../../topics/state/topics.ts';
import type { EndService } from '../ends/service.ts';
import { JobRuns } from '../events/job-runs.ts';
import type { EventParts } from '../events/parts.ts';
import { isForgotten, type JobStates, reachedIn, type State } from '../job-state.ts';
import type { Candidate, Scope } from '../lists/candidates.ts';
import { Rows } from '../lists/rows.ts';
import type { NoteReader } from '../notes/note-reader.ts';
import type { Tombstone } from '../notes/state/commands.ts';
import { isTombstone, tombstoneFor } from '../notes/tombstones.ts';
import type { Tracer } from '../trace.ts';
import { checkMayFilter, isNarrowed, MAX_FOUND, MIN_WALK_MS, type RemovalRequest } from './bulk-removal.ts';
import type { EarlierCopies } from './earlier-copies.ts';

/** A tombstone has up to 1 KiB. */
const TOMBSTONES_PER_ENTRY = 256;

interface Parts extends EventParts {
  readonly commands: PendingCommands;
  readonly ends: EndService;
  readonly notes: NoteReader;
  readonly states: JobStates;
  readonly tracer: Tracer;
  copiesOf(group: string): EarlierCopies;
}

/** What one request removes. */
interface Erasure {
  readonly group: string;
  readonly topic: TopicState;
  readonly places: EarlierCopies;
  readonly tombstones: Tombstone[];
}

/** A job whose end is forgotten has most likely finished, and can never run again. */
export const mayHaveFinished = (state: State): boolean => state.state === 'finished' || isForgotten(state);

export class FinishedRemoval {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * For a job that has finished. Retention may have left only its history or its result.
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

  /** @param endMs monotonic time at which the search ends @throws LedgerError NO_PERMISSION, and as one() */
  async step(
    session: Session,
    scope: Scope,
    request: RemovalRequest,
    endMs: number,
  ): Promise<ResponseBody<'jobRemoveAll'>> {
    checkMayFilter(session, scope, request);
    const erasure = this.#begin(scope.group, scope.topic);
    const found = await this.#parts.entries.steadily(
      () => this.#find(scope, request, erasure, endMs),
      () => false,
    );

    if (!request.isTrial) await this.#erase(session, erasure);
    return { ...found, running: 0 };
  }

  #begin(group: string, topic: TopicState): Erasure {
    const { brokerName, featureLevel } = this.#parts.context.state;
    if (featureLevel < LevelOf.erasedResults) {
      const cause = `broker group ${brokerName} cannot remove finished jobs yet`;
      throw new LedgerError('FEATURE_LEVEL', `${cause}: run \`ledgermq cluster upgrade\``);
    }
    return { group, topic, places: this.#parts.copiesOf(group), tombstones: [] };
  }

  /** It passes at least one job, so every request makes progress. */
  async #find(
    scope: Scope,
    request: RemovalRequest,
    erasure: Erasure,
    endMs: number,
  ): Promise<{ readonly removed: number; readonly next?: ListPlace }> {
    const { context, group, topic } = scope;
    const { clock, scheduler, state } = context;
    const rows = new Rows(scope, this.#parts.states, { ...request, state: 'finished' });
    const untilMs = Math.max(endMs, clock.monotonicMs() + MIN_WALK_MS);

    let removed = 0;
    for (const job of passedJobs(scope, request.after)) {
      const isFinished = mayHaveFinished(this.#parts.states.inQueue(group, job.queue, job.offset));
      const isWanted = isFinished && (!isNarrowed(request) || (await rows.passesFilters(job)));
      if (isWanted) removed++;

      if (isWanted && !request.isTrial) {
        erasure.places.addPlace([topic.id, job.queue.queueId, job.offset]);
        await erasure.places.add(job);
        const id = state.notes.isMarked(group, topic.id) ? await rows.idOf(job) : null;
        if (id !== null) await this.#addResult(erasure, id);
      }

      if (removed === MAX_FOUND || clock.monotonicMs() >= untilMs) return { removed, next: job.place };
      if (scheduler.shouldYield()) await scheduler.pause('request');
    }
    return { removed };
  }

  async #addResult({ group, topic, tombstones }: Erasure, id: string): Promise<void> {
    const json = await this.#parts.notes.newest(topic, group, id, 'result');
    if (json !== undefined && !isTombstone(json)) tombstones.push([id, tombstoneFor(json)]);
  }

  async #erase(session: Session, { group, topic, places, tombstones: all }: Erasure): Promise<void> {
    const { commands, ends } = this.#parts;
    while (all.length > 0) {
      const tombstones = all.splice(0, TOMBSTONES_PER_ENTRY);
      await commands.commit({ type: 'resultsErase', group, topicId: topic.id, tombstones });
      for (const [id, json] of tombstones) ends.finished(topic, group, id, json);
    }
    await places.remove(askedIn(session));
  }
}

/** The stored jobs that the group has reached. The place of each is where the walk goes on behind it. */
function* passedJobs(
  { context, group, topic }: Scope,
  [firstQueueId = 0, firstOffset = 0, firstEnd = Number.POSITIVE_INFINITY]: ListPlace,
): Generator<Candidate & { readonly offset: number }> {
  for (const queue of topic.queues.slice(firstQueueId)) {
    const { gaps, queueId } = queue;
    const [from, to] = queueId === firstQueueId ? [firstOffset, firstEnd] : [0, Number.POSITIVE_INFINITY];
    const end = Math.min(to, reachedIn(context.state, group, queue));

    for (let offset = gaps.skip(Math.max(from, queue.minOffset)); offset < end; offset = gaps.skip(offset + 1))
      yield { place: [queueId, offset + 1, end], queue, offset };
  }
}
