import { parseMessageId } from '../../../protocol/message-id.ts';
import { isUnfinished } from '../../../protocol/operations/jobs.ts';
import type { EndOfJob } from '../../../protocol/operations/notes.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import { LetterFailures } from '../failures.ts';
import { isForgotten, type JobStates, type State } from '../job-state.ts';
import { earlyLossReason } from '../kept-results/status.ts';
import type { NoteReader } from '../notes/note-reader.ts';
import { isTombstone } from '../notes/tombstones.ts';
import type { Trace, Tracer } from '../trace.ts';
import type { JobLocation, Places } from './places.ts';
import type { RecentJobs } from './recent-jobs.ts';

/** How a job has ended, or where it is. `place` is null if the state alone cannot tell whether it is still there. */
export type Finding = EndOfJob | { readonly state: 'unfinished'; readonly place: JobLocation | null };

export interface EndReaderParts {
  readonly context: BrokerContext;
  readonly reader: Reader;
  readonly notes: NoteReader;
  readonly tracer: Tracer;
  readonly states: JobStates;
  readonly places: Places;
  readonly recent: RecentJobs;
}

/**
 * Tells how one job has ended, or where it is. If the log has the job's result, that proves that it has finished. Only
 * a job without one is *traced*: its batch and all references to it are looked up (`../trace.ts`). Ids are in upper
 * case.
 */
export class EndReader {
  readonly #parts: EndReaderParts;

  constructor(parts: EndReaderParts) {
    this.#parts = parts;
  }

  /** Answers from the leader's cache, without a read. @returns undefined if only read() can tell */
  known(topic: TopicState, group: string, id: string, wantsResult: boolean): Finding | undefined {
    const found = this.#parts.recent.find(topic, group, id);
    if (typeof found === 'string') return finishedWith(found, wantsResult);
    return found !== undefined && this.#parts.places.isStillAt(found, topic, group)
      ? { state: 'unfinished', place: found }
      : undefined;
  }

  /** @throws as Tracer.follow() */
  async read(topic: TopicState, group: string, id: string, wantsResult: boolean): Promise<Finding> {
    return (await this.#finished(topic, group, id, wantsResult)) ?? (await this.#traced(topic, group, id, wantsResult));
  }

  async #finished(topic: TopicState, group: string, id: string, wantsResult: boolean): Promise<EndOfJob | null> {
    const json = await this.#parts.notes.newest(topic, group, id, 'result');
    return json === undefined ? null : finishedWith(json, wantsResult);
  }

  async #traced(topic: TopicState, group: string, id: string, wantsResult: boolean): Promise<Finding> {
    const { context, places, states, tracer } = this.#parts;
    const [trace, state] = await tracer.follow(
      topic,
      parseMessageId(id),
      [group],
      (each) => [each, states.of(group, each)] as const,
    );
    if (trace.halfPosition !== undefined && trace.resultGroup === group) return this.#unfinished(trace, group, id);
    if (trace.sightings.length === 0 && trace.isComplete && trace.storedPosition < 0) return this.#absent(wantsResult);

    const mayRun = isUnfinished(state) && places.hasGroup(topic, group);
    // A job without `keepResult` can be in a list of `after`: add() returns it in place of a duplicate. It will have no
    // result, but must be waited for.
    if (trace.resultGroup !== group && (wantsResult || !mayRun)) return { state: 'withoutResult' };
    if (mayRun) return this.#unfinished(trace, group, id);

    // The job may have finished since the search for its result.
    const finished = await this.#finished(topic, group, id, wantsResult);
    if (finished !== null) return finished;
    if (state.letter !== undefined)
      return endOf({ ...state, ...(await new LetterFailures(this.#parts, group).at(state.letter.offset)) }, trace);

    // A result lies behind its job in the log. So its absence proves something only while the job's own entry is there.
    const wasPassed = state.state === 'finished' || state.state === 'notRetained' || isForgotten(state);
    const end = wasPassed && trace.storedPosition < context.state.startPosition() ? NOT_RETAINED : endOf(state, trace);
    const reason = end === NOT_RETAINED ? earlyLossReason(context) : undefined;
    return reason === undefined ? end : { state: 'unknown', reason };
  }

  /**
   * The answer for a job that this broker group does not have. If results were deleted before their time, it may have
   * been such a job, and the answer gives that reason. A caller who wants the result may be asking all broker groups,
   * and needs `absent` to go on. The worker of a waiting job asks only the right group. It gets `unknown`, whose reason
   * workers of all releases pass on.
   */
  #absent(wantsResult: boolean): EndOfJob {
    const reason = earlyLossReason(this.#parts.context);
    return reason === undefined ? { state: 'absent' } : { state: wantsResult ? 'absent' : 'unknown', reason };
  }

  #unfinished(trace: Trace, group: string, id: string): Finding {
    const { context, places, recent } = this.#parts;
    const place = places.in(trace, group);
    if (place !== null && trace.resultGroup === group && context.leadership.ready)
      recent.placed(trace.topic, group, id, place);
    return { state: 'unfinished', place };
  }
}

const REMOVED: EndOfJob = { state: 'skipped', reason: 'it was removed' };

/** An erased result still proves that its job has finished. So a waiting job runs, unless it reads that result. */
function finishedWith(json: string, wantsResult: boolean): EndOfJob {
  if (!wantsResult || json === '') return { state: 'finished' };
  return isTombstone(json) ? REMOVED : { state: 'finished', json };
}

const NOT_RETAINED: EndOfJob = { state: 'unknown', reason: 'retention has deleted its end' };

/** The end of a job that has no result in the log. */
function endOf(found: State, { isComplete, isRolledBack }: Trace): EndOfJob {
  const { state, reason } = found;
  if (state === 'deadLetter') return { state, ...(reason !== undefined && { reason }) };
  if (state === 'removed') return REMOVED;
  if (state === 'notRetained' && isRolledBack) return { state: 'skipped', reason: 'its transaction was rolled back' };
  if (state === 'expired') return { state: 'skipped', reason: 'it has expired' };
  if (state === 'finished' || isForgotten(found))
    return { state: 'skipped', reason: 'it was passed without a run: removed, expired, filtered or skipped' };
  if (state === 'unknown' && reason !== undefined) return { state: 'skipped', reason };
  if (isUnfinished({ state })) return { state: 'unknown', reason: 'its group was deleted' };
  return isComplete ? NOT_RETAINED : { state: 'unknown', reason: 'its batch has too many retries to follow' };
}
