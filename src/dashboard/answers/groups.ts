import { consumerCountOf } from '../../client/admin/group-merge.ts';
import { isReservedTopic } from '../../protocol/names.ts';
import { MAX_WATCHED } from '../../protocol/operations/job-health.ts';
import type { GroupPage, GroupQueueRow, GroupRow, GroupsPage, ListedGroup } from '../api/groups.ts';
import { evidenceAbout } from '../diagnosis/evidence.ts';
import { filterText, withFindings } from '../diagnosis/findings.ts';
import { type GroupNow, groupNow, trendOf } from '../diagnosis/group-state.ts';
import { pacePlots } from '../diagnosis/pace.ts';
import { streamHealth } from '../diagnosis/stream-health.ts';
import { brokerPlacesIn } from '../readings/broker-places.ts';
import type { Dated } from '../readings/cached.ts';
import type { JobQueues } from '../readings/job-queues.ts';
import type { Groups } from '../readings/lists.ts';
import { failedGroups, Refusal, throwDenial } from '../refusal.ts';
import { type Query, rowsOf } from '../rows.ts';
import { answerOf, diagnosisOf, type Sources } from '../sources.ts';

const MAX_MEMBERS = 200;

export async function groupsPage(sources: Sources, query: Query): Promise<GroupsPage> {
  const { lists, backlogs } = sources;
  const [groups, judged] = await Promise.all([lists.groups.get(), lists.jobQueues.get()]);
  await backlogs.refresh(groups.value.groups.values());
  const rows = groupRows(sources, groups, judged.value).map((row): ListedGroup => {
    const health =
      judged.value.queues.get(row.group) ?? streamHealth(judged.value.streams.get(row.group), row.oldestMs);
    return { ...row, ...(health !== undefined && { health }), rank: health?.rank ?? null };
  });
  // A stream that fails has no old message. It still comes before the groups that have nothing to do.
  rows.sort((a, b) => Number(!a.trouble) - Number(!b.trouble));
  const sorts = {
    oldestMs: 'desc',
    group: 'asc',
    rank: 'asc',
    lag: 'desc',
    trend: 'asc',
    members: 'desc',
    deadLetters: 'desc',
  } as const;
  return {
    ...answerOf(sources, [groups], groups.value.failed),
    ...rowsOf(rows, query, sorts, ({ group }) => [group]),
  };
}

export function groupRows(
  sources: Sources,
  { value, atMs }: Dated<Groups>,
  { queues, streams, failed }: JobQueues,
): GroupRow[] {
  const isComplete = value.failed.length === 0;
  // A leader that has only just begun is no reason to judge a queue by its oldest job. Too many queues are.
  const willBeJudged =
    failed.length === 0 && [...queues.values()].reduce((sum, { topics }) => sum + topics.length, 0) <= MAX_WATCHED;
  return [...value.groups.values()].map((state) => {
    const { group, lag, retrying, deadLetters } = state;
    const oldestMs = lag === 0 ? 0 : sources.backlogs.oldestMs(group);
    const queue = queues.get(group);
    const stream = streamHealth(streams.get(group), oldestMs);
    return {
      group,
      lag,
      ...(state.isBroadcasting && { isBroadcasting: true }),
      ...(retrying !== undefined && { retrying }),
      oldestMs,
      trend: trendOf(sources, group, lag, isComplete, atMs),
      members: consumerCountOf(state),
      deadLetters,
      ...(queue !== undefined && (queue.isJudged || willBeJudged) && { trouble: queue.trouble }),
      ...(stream?.trouble && { trouble: stream.trouble }),
    };
  });
}

export async function groupPage(sources: Sources, query: Query): Promise<GroupPage> {
  const group = query.needed('group');
  const { backlogs, viewer } = sources;
  const [found, diagnosis, known] = await Promise.all([
    groupNow(sources, group),
    diagnosisOf(sources),
    sources.lists.topics.get(),
  ]);
  const { queues, members, pop, histories, failed, ...now } = found;
  throwDenial(failed);
  assertKindIsKnown(group, found);

  const read = new Set(queues.map(({ topic }) => topic));
  const topics = [...read].filter((topic) => !isReservedTopic(topic)).sort((a, b) => (a < b ? -1 : 1));
  const sorts = {
    lag: 'desc',
    topic: 'asc',
    brokerName: 'asc',
    queueId: 'asc',
    owner: 'asc',
    address: 'asc',
    committed: 'desc',
    end: 'desc',
    oldestMs: 'desc',
  } as const;
  return {
    ...answerOf(sources, [], diagnosis.failed, failed),
    ...evidenceAbout(diagnosis, (row) => row.group === group || (row.group === '' && read.has(row.topic))),
    ...now,
    ...pacePlots(histories, pop !== null),
    group,
    cause: withFindings(now.cause, diagnosis, { group, pop, queues: backlogs.of(group)?.queues ?? [] }, viewer),
    ...(now.cause?.remedy && { remedy: now.cause.remedy }),
    filters: diagnosis.filters.flatMap((use) =>
      use.group === group ? [{ topic: use.topic, text: filterText(use, viewer) }] : [],
    ),
    members: members.slice(0, MAX_MEMBERS),
    memberCount: members.length,
    pop:
      pop === null
        ? null
        : { ...pop, consumers: pop.consumers.slice(0, MAX_MEMBERS), consumerCount: pop.consumers.length },
    topics,
    brokerGroups: brokerPlacesIn(known.value, topics),
    queues: rowsOf(queues, query, sorts, ({ topic, owner, address }) => [topic, owner, address]),
  };
}

/**
 * Without an answer about its workers, a job queue would look like an empty stream. After a refusal, an open page keeps
 * its last answer and its dialog.
 * @throws Refusal with the error of a broker group
 */
function assertKindIsKnown(group: string, { pop, members, queues, failed }: GroupNow): void {
  const silent = failedGroups(failed);
  const [first] = silent;
  const hasAnswered = ({ brokerName }: GroupQueueRow): boolean =>
    silent.every((each) => each.brokerName !== brokerName);
  if (first === undefined || pop !== null || members.length > 0 || queues.some(hasAnswered)) return;
  throw new Refusal(
    503,
    first.code,
    `The state of ${group} is not known at broker group ${first.brokerName}: ${first.message}`,
  );
}
