/** Finds the jobs that a text names as their id or their deduplication key. A search for `keys` finds neither. */
import type { Interceptor } from '../../client/admin/group-port.ts';
import { jobWithKey } from '../../client/admin/job-by-key.ts';
import { JobAdmin } from '../../client/admin/jobs.ts';
import { topicsWithKey } from '../../client/admin/key-topics.ts';
import { type FoundMessage, isOwnMessageId } from '../../client/admin/message-search.ts';
import { type ErrorCode, LedgerError } from '../../protocol/errors.ts';
import { dlqTopicOf, ownerOfTopic } from '../../protocol/names.ts';
import type { Cluster } from '../cluster.ts';
import type { Sources } from '../sources.ts';
import { messageAt, messageWithId } from './find-message.ts';
import { ReadableTopics } from './readable-topics.ts';

/** For all topics together. A key that the index lacks is compared with each dead letter. */
const SEARCH_MS = 3_000;
/** An ordinary key may be too long for a deduplication key, and dead letters outlast their topic. */
const MISSES: ReadonlySet<ErrorCode> = new Set(['BAD_REQUEST', 'TOPIC_NOT_FOUND']);

interface NamedJobs {
  readonly messages: FoundMessage[];
  /** The error of a broker group that may have such a job. */
  failure: LedgerError | null;
  /** As in MessagesPage. */
  hasUnsearchedLetters: boolean;
}

/**
 * A deduplication key may begin or end with a space, but more often the space has come with pasted text.
 * @param topic null: all that the user may read
 */
export async function jobsNamed(sources: Sources, topic: string | null, text: string): Promise<NamedJobs> {
  const exact = await jobsNamedExactly(sources, topic, text);
  const isDecided = exact.messages.length > 0 || exact.failure !== null || [text, ''].includes(text.trim());
  return isDecided ? exact : jobsNamedExactly(sources, topic, text.trim());
}

async function jobsNamedExactly(sources: Sources, topic: string | null, text: string): Promise<NamedJobs> {
  const { cluster } = sources;
  const named: NamedJobs = { messages: [], failure: null, hasUnsearchedLetters: false };
  const add = async (id: string, inTopic: string | null): Promise<void> => {
    const { found, failed } = await messageWithId(cluster, id);
    const job = found ?? (inTopic === null ? null : await remainingLetter(cluster, inTopic, id));
    if (job === null) named.failure ??= failed[0]?.error ?? null;
    else if (topic === null || job.message.topic === topic || job.message.queue.topic === topic)
      named.messages.push(job);
  };
  if (isOwnMessageId(text.trim())) await add(text, null);

  const topics = topic === null ? await likelyTopics(sources, text, named) : [topic];
  const untilMs = cluster.clock.monotonicMs() + SEARCH_MS;
  const timeIsOver = new LedgerError('BUSY', 'the search has not reached all dead letters');
  const inTime: Interceptor = (request, send) =>
    cluster.clock.monotonicMs() > untilMs ? Promise.reject(timeIsOver) : send(request);

  for (const each of topics) {
    if (ownerOfTopic(each) !== null) continue;
    try {
      const id = await jobWithKey(cluster.port.through(inTime), { topic: each, group: '', key: text });
      if (id !== null) await add(id, each);
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
      // The topics whose index has the key come first, so the others can have it only in a dead letter.
      if (error === timeIsOver) return { ...named, hasUnsearchedLetters: true };
      if (!MISSES.has(error.code)) named.failure = error;
    }
  }
  return named;
}

/** The topics whose index may have a deduplication key, and then those with dead letters, which outlast the index. */
async function likelyTopics(sources: Sources, key: string, named: NamedJobs): Promise<Set<string>> {
  const { cluster, lists, backlogs } = sources;
  const wanted = { key, isDedupKey: true, fromTimeMs: 0, toTimeMs: 0 };
  const { answers, failed } = await cluster.port.each((name) => topicsWithKey(cluster.port, name, wanted));
  named.failure ??= failed[0]?.error ?? null;
  const topics = new Set(answers.flatMap(({ body }) => body));

  const groups = [...(await lists.groups.get()).value.groups.values()];
  await backlogs.refresh(groups);
  const readable = new ReadableTopics(sources);
  for (const { group } of groups.filter(({ deadLetters }) => deadLetters > 0)) {
    const queues = backlogs.of(group)?.queues;
    if (queues === undefined) named.hasUnsearchedLetters = true;
    for (const { topic } of queues ?? []) if (await readable.has(topic)) topics.add(topic);
  }
  return topics;
}

/** Retention deletes the original message of a job, and keeps its dead letter. */
async function remainingLetter(cluster: Cluster, topic: string, msgId: string): Promise<FoundMessage | null> {
  const states = await new JobAdmin(cluster.port).states(topic, msgId);
  const { group, letter } = states?.groups.find((each) => each.letter !== undefined) ?? {};
  if (group === undefined || letter === undefined) return null;
  return messageAt(cluster, {
    topic: dlqTopicOf(group),
    brokerName: letter.brokerName,
    queueId: 0,
    offset: letter.offset,
  });
}
