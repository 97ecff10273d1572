import { jobTimes, type QueueTimes } from '../../client/admin/job-times.ts';
import type { TimesPage } from '../api/jobs.ts';
import type { Query } from '../rows.ts';
import { LIST_MS } from '../search/find-jobs.ts';
import { ReadableTopics } from '../search/readable-topics.ts';
import { answerOf, type Sources } from '../sources.ts';

const EXTENT = { jobs: 10_000, readMs: 3_000 } as const;
/** Senders choose their tags freely, so each job can have its own. */
const MAX_TAGS = 50;
const NO_TIMES: QueueTimes = { sinceMs: null, tags: [], failed: [] };

export async function timesPage(sources: Sources, query: Query): Promise<TimesPage> {
  const group = query.needed('group');
  const topic = query.needed('topic');
  const isReadable = await new ReadableTopics(sources).has(topic);
  const port = sources.cluster.port.within(LIST_MS);
  const { sinceMs, tags, failed } = isReadable ? await jobTimes(port, group, topic, EXTENT) : NO_TIMES;

  return {
    ...answerOf(sources, [], failed),
    isReadable,
    sinceMs,
    jobs: tags.reduce((sum, { jobs }) => sum + jobs, 0),
    tagCount: tags.length,
    rows: tags.slice(0, MAX_TAGS).map(({ tag = null, ...times }) => ({ tag, ...times })),
  };
}
