import { LedgerError } from '../../../protocol/errors.ts';
import { formatMessageId, parseMessageId } from '../../../protocol/message-id.ts';
import { checkUserGroupName, topicNotFound } from '../../../protocol/names.ts';
import { isUnfinished } from '../../../protocol/operations/jobs.ts';
import type { EndOfJob } from '../../../protocol/operations/notes.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { Reader } from '../../pull/reader.ts';
import type { TopicState } from '../../topics/state.ts';
import { LetterFailures } from '../failures.ts';
import type { JobStates, State } from '../job-state.ts';
import type { Readership } from '../readership.ts';
import type { Trace, Tracer } from '../trace.ts';
import type { NoteReader } from './note-reader.ts';
import type { ResultWaits } from './result-waits.ts';

/** An answer ends with the job that reaches one of these. */
const MAX_ANSWER = { bytes: 256 * 1024, ms: 500 } as const;
/** Requests that read the log at a time. Those that wait do not count. Clients repeat the others. */
const MAX_READING = 256;

type Request = RequestBody<'jobOutcomes'>;
type Answer = ResponseBody<'jobOutcomes'>;

export interface OutcomeParts {
  readonly context: BrokerContext;
  readonly reader: Reader;
  readonly notes: NoteReader;
  readonly waits: ResultWaits;
  readonly tracer: Tracer;
  readonly states: JobStates;
  readonly readership: Readership;
}

/** Tells how jobs have ended. A result answers alone. Only a job without one is traced. */
export class Outcomes {
  readonly #parts: OutcomeParts;
  #reading = 0;

  constructor(parts: OutcomeParts) {
    this.#parts = parts;
  }

  /** @throws LedgerError TOPIC_NOT_FOUND, BAD_NAME, BAD_REQUEST, BUSY, and as Tracer.follow() */
  async of(request: Request): Promise<Answer> {
    const { context, waits } = this.#parts;
    const { group, waitMs } = request;
    checkUserGroupName(group);
    const topic = context.state.topics.named(request.topic);
    if (topic === undefined) throw topicNotFound(request.topic);
    if (this.#reading >= MAX_READING) throw new LedgerError('BUSY', `${MAX_READING} outcomes are being looked up, the maximum; try again`);
    const ids = request.ids.map((id) => formatMessageId(parseMessageId(id)));
    // Before the first read, or a result that is applied during it would be missed.
    const wait = waitMs > 0 && ids[0] !== undefined ? waits.begin(topic.id, group, ids[0], waitMs) : null;
    try {
      const answer = await this.#read(topic, { ...request, ids });
      return answer.ends.length === 0 && (await wait?.arrived) === true ? await this.#read(topic, { ...request, ids }) : answer;
    } finally {
      wait?.end();
    }
  }

  async #read(topic: TopicState, { group, ids, wantsResults }: Request): Promise<Answer> {
    const { clock, scheduler } = this.#parts.context;
    const endMs = clock.monotonicMs() + MAX_ANSWER.ms;
    const ends: EndOfJob[] = [];
    let bytes = 0;
    this.#reading++;
    try {
      for (const id of ids) {
        if (scheduler.shouldYield()) await scheduler.pause('request');
        const end = (await this.#finished(topic, group, id, wantsResults)) ?? (await this.#traced(topic, group, id, wantsResults));
        if (end === null) return { ends, isUnfinished: true };
        ends.push(end);
        bytes += (end.json ?? end.reason ?? '').length;
        if (bytes >= MAX_ANSWER.bytes || clock.monotonicMs() >= endMs) break;
      }
      return { ends, isUnfinished: false };
    } finally {
      this.#reading--;
    }
  }

  async #finished(topic: TopicState, group: string, id: string, wantsResult: boolean): Promise<EndOfJob | null> {
    const json = await this.#parts.notes.newest(topic, group, id, 'result');
    return json === undefined ? null : { state: 'finished', ...(wantsResult && json !== '' && { json }) };
  }

  /** @returns null if the job has not ended */
  async #traced(topic: TopicState, group: string, id: string, wantsResult: boolean): Promise<EndOfJob | null> {
    const { context, states, tracer } = this.#parts;
    const [trace, state] = await tracer.follow(topic, parseMessageId(id), [group], (each) => [each, states.of(group, each)] as const);
    if (trace.isInTransaction && trace.resultGroup === group) return null;
    if (trace.sightings.length === 0 && trace.isComplete && trace.storedPosition < 0) return { state: 'absent' };
    const mayRun = isUnfinished(state) && this.#exists(topic, group);
    // A key can put such a job into a list of `after`, as the original of a duplicate. It has no result, but must be waited for.
    if (trace.resultGroup !== group) return mayRun && !wantsResult ? null : { state: 'withoutResult' };
    if (mayRun) return null;
    // The job may have finished since the search for its result.
    const finished = await this.#finished(topic, group, id, wantsResult);
    if (finished !== null) return finished;
    if (state.letter !== undefined)
      return endOf({ ...state, ...(await new LetterFailures(this.#parts, group).at(state.letter.offset)) }, trace);
    // A result lies behind its job in the log. So its absence proves something only while the job's own entry is there.
    const wasPassed = state.state === 'finished' || state.state === 'notRetained';
    return wasPassed && trace.storedPosition < context.state.startPosition() ? NOT_RETAINED : endOf(state, trace);
  }

  /** A group that is marked but not registered gets its jobs when its first worker starts. */
  #exists(topic: TopicState, group: string): boolean {
    return this.#parts.context.state.notes.isMarked(group, topic.id) || this.#parts.readership.reads(group, topic);
  }
}

const NOT_RETAINED: EndOfJob = { state: 'unknown', reason: 'retention has deleted its end' };

/** The end of a job that has no result in the log. */
function endOf({ state, reason }: State, { isComplete, isRolledBack }: Trace): EndOfJob {
  if (state === 'deadLetter') return { state, ...(reason !== undefined && { reason }) };
  if (state === 'removed') return { state: 'skipped', reason: 'it was removed' };
  if (state === 'notRetained' && isRolledBack) return { state: 'skipped', reason: 'its transaction was rolled back' };
  if (state === 'expired') return { state: 'skipped', reason: 'it has expired' };
  if (state === 'finished') return { state: 'skipped', reason: 'it was passed without a run: removed, expired, filtered or skipped' };
  if (state === 'unknown' && reason !== undefined) return { state: 'skipped', reason };
  if (isUnfinished({ state })) return { state: 'unknown', reason: 'its group was deleted' };
  return isComplete ? NOT_RETAINED : { state: 'unknown', reason: 'its batch has too many retries to follow' };
}
