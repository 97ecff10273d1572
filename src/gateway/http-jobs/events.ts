import { parseExactly } from '../../base/exact-json.ts';
import { GroupPort } from '../../client/admin/group-port.ts';
import { type EventPage, type EventQuery, eventTypeOf, JobEvents } from '../../client/admin/job-events.ts';
import { unlessAborted } from '../../client/jobs/follow.ts';
import type { JobQueue } from '../../client/jobs/job-queue.ts';
import { needingQueue } from '../../client/jobs/missing-queue.ts';
import { JOURNAL_EVENTS, type JournalEvent, MAX_EVENT_WAIT_MS } from '../../protocol/operations/job-events.ts';
import type { HttpAnswer } from '../requests/messages.ts';
import { errorOf, HttpRefusal, json } from './answers.ts';
import { failureOf } from './lists.ts';
import { bad, shown } from './request-options.ts';

export interface EventsQuery extends Omit<EventQuery, 'types'> {
  /** Comma-separated. */
  readonly types?: string;
}

/**
 * Answers with the next page of a queue's events.
 * @param waitMs for a first event
 * @param signal ends the wait
 */
export async function eventsAnswer(
  { core, name, group }: JobQueue,
  { types, ...start }: EventsQuery,
  waitMs: number,
  signal: AbortSignal,
): Promise<HttpAnswer> {
  const { clock } = core.io;
  const query = { ...start, types: types?.split(',').map(typeOf) };
  const feed = new JobEvents(new GroupPort(core), group, name, parseExactly);
  const read = (from: EventQuery, ms: number): Promise<EventPage> =>
    needingQueue({ topic: name, group }, feed.page({ ...query, ...from }, ms)).catch(refuseLostCursor);

  // A first request asks for the cursor of "now". If it waited, the follower would begin late.
  const isFirst = query.cursor === undefined && query.sinceMs === undefined;
  const untilMs = clock.monotonicMs() + (isFirst ? 0 : waitMs);
  let page = await read({}, 0);
  while (page.events.length === 0 && !signal.aborted && clock.monotonicMs() < untilMs) {
    const leftMs = Math.min(Math.ceil(untilMs - clock.monotonicMs()), MAX_EVENT_WAIT_MS);
    page = (await unlessAborted(signal, () => read({ cursor: page.next }, leftMs))) ?? page;
  }

  return json(200, { events: page.events, next: page.next, failed: page.failed.map(failureOf) });
}

function typeOf(text: string): JournalEvent {
  const type = eventTypeOf(text);
  if (type === undefined) throw bad(`types must be a list of ${JOURNAL_EVENTS.join(', ')}, not ${shown(text)}`);
  return type;
}

/** The usual status, 503, would tell the client to repeat the request. */
function refuseLostCursor(thrown: unknown): never {
  const { code, detail } = errorOf(thrown);
  throw code === 'OFFSET_OUT_OF_RANGE' ? new HttpRefusal(410, code, detail) : thrown;
}
