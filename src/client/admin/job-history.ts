import { LedgerError } from '../../protocol/errors.ts';
import { type EventRow, MAX_EVENTS } from '../../protocol/operations/job-events.ts';
import { Op } from '../../protocol/operations.ts';
import { type ParseJson, valueOfNote } from '../results/note-json.ts';
import { lacksTopic } from './every-group.ts';
import type { GroupPort } from './group-port.ts';
import { lookInGroups } from './lookups.ts';

/** Something that has happened to a job. */
export interface JobEvent {
  /**
   * - `added`, `retried`: it was stored, or its dead letter was retried. Only in a history.
   * - `started`: a worker got it.
   * - `log`: its handler wrote a line.
   * - `progress`: its handler set the progress. Only among the events of a queue.
   * - `failed`: the attempt has failed, and the job will be retried.
   * - `lost`: its reservation ended without a report. The next delivery records that.
   * - `returned`: it was given back or sleeps, and lost no attempt.
   * - `hastened`: it was made to run before its time or its turn.
   * - `finished`, `deadLetter`, `removed`: it has ended in that state.
   * - `skipped`: it has expired, was filtered out, or a reset has passed it.
   * - `reset`: its group was moved back or deleted, so it can run again.
   */
  readonly type: EventRow['type'];
  /** By the brokers' clock. */
  readonly timeMs: number;
  /** Only among the events of a queue. `reset` has none; `removed` and `hastened` may lack that of a deleted job. */
  readonly msgId?: string;
  /** Only among the events of a queue. */
  readonly tag?: string;
  /** The number of the attempt that the event belongs to, from 1. */
  readonly attempt?: number;
  /** `started`, `failed`, `deadLetter`: the worker. */
  readonly consumer?: string;
  /** `hastened`, `removed`, `reset`, `skipped`: the user who asked for it; without logins, the client's id. */
  readonly by?: string;
  /** The end of an attempt: the time since its delivery. That includes the wait of a job that was fetched ahead. */
  readonly durationMs?: number;
  /** `failed`, and `added` or `retried` with a delay: from when the job can be delivered. */
  readonly dueAtMs?: number;
  /** `failed`, `deadLetter`: the first 512 characters of the error. */
  readonly reason?: string;
  /** `failed`, `deadLetter`: the rest of the error, and its frames and those of its causes. */
  readonly stack?: string;
  /** `log`: the line. */
  readonly text?: string;
  /** `finished`, with `keepResult`: what the handler has returned. */
  readonly result?: unknown;
  /** `progress`: the value. */
  readonly progress?: unknown;
}

/** What has happened to one job. */
export interface JobHistory {
  /** The newest 1,000, oldest first. Those of a removed job have no errors, lines or result. */
  readonly events: readonly JobEvent[];
  /** false: events may be missing. They are deleted, older than the upgrade, too many, or in a group that is down. */
  readonly isComplete: boolean;
}

export function eventOf({ json, ...event }: EventRow, parse: ParseJson = JSON.parse): JobEvent {
  if (json === undefined) return event;
  return { ...event, [event.type === 'progress' ? 'progress' : 'result']: valueOfNote(json, parse) };
}

/**
 * The replay of a dead letter can be stored in another broker group, so several of them can have a part of a history.
 * @returns null if no broker group has the job
 * @throws LedgerError UNKNOWN_OPERATION; the error of a broker group, unless another one has the job
 */
export async function historyOf(
  port: GroupPort,
  job: { readonly group: string; readonly topic: string; readonly id: string },
  parse: ParseJson,
): Promise<JobHistory | null> {
  const { answers, failed } = await lookInGroups(
    port,
    job.topic,
    (brokerNames) => port.only(brokerNames).all(Op.jobHistory, job),
    (look) => look.failed.every(lacksTopic) && look.answers.every(({ body }) => body.events.length === 0),
  );

  const parts = answers.map(({ body }) => body).filter(({ events }) => events.length > 0);
  const failure = failed.find((each) => !lacksTopic(each)) ?? (answers.length === 0 ? failed[0] : undefined);
  if (parts.length === 0 && failure?.error.code === 'UNKNOWN_OPERATION') {
    const cause = `broker group ${failure.brokerName} runs a release that keeps no histories of jobs`;
    throw new LedgerError('UNKNOWN_OPERATION', `${cause}: upgrade it to 0.9.0 or later`);
  }
  if (parts.length === 0 && failure !== undefined) throw failure.error;
  if (parts.length === 0) return null;

  const runs = parts.flatMap(({ events }) => runsOf(events));
  const all = runs.sort(([a], [b]) => a.timeMs - b.timeMs).flat();
  // Only the broker group of the last run knows of a removal.
  const events = all.at(-1)?.type === 'removed' ? withoutTexts(all) : all;

  const hasBeginning = events[0]?.type === 'added' && events.length <= MAX_EVENTS;
  const mayLackRetry = failure !== undefined && events.some(({ type }) => type === 'deadLetter');
  return {
    events: events.slice(-MAX_EVENTS).map((event) => eventOf(event, parse)),
    isComplete: hasBeginning && !mayLackRetry && parts.every(({ isComplete }) => isComplete),
  };
}

function withoutTexts(events: readonly EventRow[]): EventRow[] {
  return events
    .filter(({ type }) => type !== 'log')
    .map(({ reason: _reason, stack: _stack, json: _json, ...rest }) => rest);
}

type JobRunEvents = [first: EventRow, ...rest: EventRow[]];

/** Divides events at each retry. The events of one run stay in their order, whatever their times are. */
function runsOf(events: readonly EventRow[]): JobRunEvents[] {
  const runs: JobRunEvents[] = [];
  for (const event of events) {
    const run = event.type === 'retried' ? undefined : runs.at(-1);
    if (run === undefined) runs.push([event]);
    else run.push(event);
  }
  return runs;
}
