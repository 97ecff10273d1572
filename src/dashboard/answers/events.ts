import { parseExactly } from '../../base/exact-json.ts';
import { JobEvents } from '../../client/admin/job-events.ts';
import type { JobEvent } from '../../client/admin/job-history.ts';
import type { EventsPage, QueueEventRow } from '../api/jobs.ts';
import type { Query } from '../rows.ts';
import { LIST_MS } from '../search/find-jobs.ts';
import { ReadableTopics } from '../search/readable-topics.ts';
import { answerOf, type Sources } from '../sources.ts';
import { eventSummary } from '../texts/event-texts.ts';

const EVENT_ROWS = 15;

export async function eventsPage(sources: Sources, query: Query): Promise<EventsPage> {
  const topic = query.needed('topic');
  const feed = new JobEvents(sources.cluster.port.within(LIST_MS), query.needed('group'), topic, parseExactly);
  const isReadable = await new ReadableTopics(sources).has(topic);
  const { events, failed } = isReadable ? await feed.latest(EVENT_ROWS) : { events: [], failed: [] };

  return { ...answerOf(sources, [], failed), isReadable, rows: events.toReversed().map(rowOf) };
}

/** The due time of a retry is left out, because only the browser knows the viewer's time zone. */
function rowOf({ dueAtMs: _, ...event }: JobEvent): QueueEventRow {
  const { type, timeMs, msgId = null } = event;
  return { type, timeMs, msgId, summary: eventSummary(event, String) };
}
