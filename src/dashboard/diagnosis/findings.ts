import { counted } from '../../base/counted.ts';
import type { QueueLag } from '../../client/admin/backlog.ts';
import { givenUpRemedy } from '../../protocol/group-mark.ts';
import { DISCARDED_HALF_MESSAGES_TOPIC } from '../../protocol/names.ts';
import type { FilterUse, OpenTransactions } from '../../protocol/operations/diagnosis.ts';
import type { PopCounts } from '../../protocol/operations/pops.ts';
import type { Remedy } from '../api/queues.ts';
import { backlogFindings, policyOf } from './backlog-findings.ts';
import type { ClusterDiagnosis } from './diagnosis.ts';
import { handlerCause, refusalCause } from './evidence.ts';
import { type Finding, longestOf } from './finding.ts';

/*
 * Faults in which no request fails. A finding is a problem on the overview, and a cause on the page of its topic or
 * consumer group.
 */

/** A filter is a problem when it has passed over so many messages, and matched none. */
const MIN_SKIPPED = 20;

interface Viewer {
  readonly isReadOnly: boolean;
}

const about = (page: 'topic' | 'group', name: string): Pick<Finding, 'object' | 'link' | 'severity'> => ({
  object: name,
  link: { page, name },
  severity: 'warning',
});

/** Such a broker group is missing in the routes, so nothing else shows it. */
export function returnedGroupFindings({ returned }: ClusterDiagnosis): Finding[] {
  return returned.map((brokerName) => ({
    object: brokerName,
    link: null,
    severity: 'warning',
    kind: 'givenUpGroupRuns',
    title: 'Removed broker group runs',
    remedy: `Broker group ${brokerName} was given up, and takes no part in the cluster: ${givenUpRemedy(brokerName)}.`,
  }));
}

/** Why messages do not reach their topics. A topic has at most one finding of each kind. */
export function topicFindings({ transactions, throttled, stranded }: ClusterDiagnosis): Finding[] {
  const troubled = transactions.filter(({ unanswered, discarded }) => unanswered + discarded > 0);
  const unanswered = [...Map.groupBy(troubled, ({ topic }) => topic)].map(([topic, groups]): Finding => {
    const worst = groups.reduce((a, b) => (b.unanswered + b.discarded > a.unanswered + a.discarded ? b : a));
    const age = worst.oldestMs !== undefined && { forMs: worst.oldestMs };
    const remedy = unansweredText(worst);
    return {
      ...about('topic', topic),
      kind: 'transactionsUnanswered',
      title: 'Unanswered transactions',
      remedy,
      ...age,
    };
  });
  const slowed = throttled.map(({ topic, refused, forMs, cause }): Finding => {
    const remedy = `Producers of ${topic} had to wait ${counted(refused, 'time')}: ${cause}.`;
    return { ...about('topic', topic), kind: 'quotaThrottles', title: 'Throttled by a quota', remedy, forMs };
  });
  const interrupted = stranded.map(({ topic, to, jobs, forMs, resume, isHeld }): Finding => {
    const what = isHeld ? 'Delayed messages whose keys have moved' : counted(jobs, 'delayed job');
    const command = resume ?? `ledgermq topic move ${topic} --to ${to}`;
    const remedy = `${what} cannot run until you repeat the drain or \`${command}\`.`;
    return {
      ...about('topic', topic),
      severity: 'bad',
      kind: 'moveInterrupted',
      title: 'Move interrupted',
      remedy,
      forMs,
    };
  });
  return [...interrupted, ...unanswered, ...slowed];
}

function unansweredText(open: OpenTransactions): string {
  const { topic, producerGroup, unanswered, held = 0, discarded, hasProducer } = open;
  const sentences = [
    unanswered > 0 &&
      `The producer group ${producerGroup} has not ended ${counted(unanswered, 'transaction')}, so consumers of ${topic} do not get these messages.`,
    held > 0 && `They hold up ${counted(held, 'committed message')} with the same ordering keys.`,
    discarded > 0 &&
      `The brokers have given up on ${counted(discarded, 'transaction')} of ${producerGroup} in ${topic}; the messages are in ${DISCARDED_HALF_MESSAGES_TOPIC}.`,
    hasProducer
      ? 'Its producers answer checks with “unknown”, or not at all: look at their errors, and make the check return commit or rollback.'
      : 'No producer of that group is connected: start one, so that the brokers can ask it.',
    unanswered > 0 &&
      '`ledgermq transaction list` shows the open ones, which you can also commit or roll back by hand.',
  ];
  return sentences.filter((sentence) => sentence !== false).join(' ');
}

/**
 * A filter as its consumer has it. Read-only viewers get only its kind, since tags and expressions may contain personal
 * data.
 */
export function filterText({ tagCount, tags, sql }: FilterUse, { isReadOnly }: Viewer): string {
  const ofTags = isReadOnly || tags.length === 0 ? counted(tagCount, 'tag') : `tags ${tags.join(' || ')}`;
  return [
    ...(tagCount > 0 ? [ofTags] : []),
    ...(sql === '' ? [] : [isReadOnly ? 'an SQL expression' : `SQL ${sql}`]),
  ].join(', and ');
}

/** @param minSkipped fewer messages that do not match are no finding */
export function filterFindings(filters: readonly FilterUse[], viewer: Viewer, minSkipped = MIN_SKIPPED): Finding[] {
  const unmatched = filters.filter(({ skipped, hasMatched }) => !hasMatched && skipped >= minSkipped);
  return [...Map.groupBy(unmatched, ({ group }) => group)].map(([group, uses]): Finding => {
    const use = uses.reduce((a, b) => (b.skipped > a.skipped ? b : a));
    const cause = `The filter for ${use.topic} (${filterText(use, viewer)}) has skipped ${counted(use.skipped, 'message')} and matched none.`;
    const remedy = `${cause} Unless matches are rare, compare it with the tags and properties of the messages, letter case included. Then reset the offsets to get the skipped ones.`;
    return {
      ...about('group', group),
      kind: 'filterMatchesNothing',
      title: 'Filter matches nothing',
      remedy,
      ...longestOf(uses),
    };
  });
}

export const ACK_REMEDY =
  'the program must call ack() for each message that it has processed, before the invisible time ends';

/** Pop consumers whose messages return to their group. A group has at most one finding. */
export function ackFindings(unacknowledged: ClusterDiagnosis['unacknowledged']): Finding[] {
  return [...Map.groupBy(unacknowledged, ({ group }) => group)].map(([group, consumers]): Finding => {
    const { consumer, isManual, expired, acknowledged } = consumers.reduce((a, b) => (b.expired > a.expired ? b : a));
    const acked = acknowledged === 0 ? 'none' : acknowledged.toLocaleString('en-US');
    const others = consumers.length === 1 ? '' : ` The group has ${counted(consumers.length, 'such worker')}.`;
    const why = isManual ? ACK_REMEDY : 'its handler hangs or blocks the process, so look at its log and restart it';
    const remedy = `The worker ${consumer} has let ${counted(expired, 'message')} expire, and acknowledged ${acked}: ${why}.${others} Expired messages are delivered again, and end as dead letters.`;
    return {
      ...about('group', group),
      kind: 'notAcknowledged',
      title: 'Messages not acknowledged',
      remedy,
      ...longestOf(consumers),
    };
  });
}

/**
 * RocketMQ's classic consumers share out the queues of a topic among all members, whatever each of them subscribes to.
 */
export function subscriptionFindings({
  partlyRead,
  unlikeFilters,
}: Pick<ClusterDiagnosis, 'partlyRead' | 'unlikeFilters'>): Finding[] {
  const ofTopics = partlyRead.map(({ group, topic, members, subscribers, subscriber, other }): Finding => {
    const cause = `The member ${subscriber} subscribes to ${topic}, but ${other} does not (${subscribers} of ${counted(members, 'member')} ${subscribers === 1 ? 'does' : 'do'}).`;
    const remedy = `${cause} Queues that fall to the others are not read. Give all members the same topics, or each service a group of its own.`;
    return { ...about('group', group), kind: 'topicsDiffer', title: 'Members have different topics', remedy };
  });
  const ofFilters = unlikeFilters.map(({ group, topic, member, other }): Finding => {
    const cause = `The members ${member} and ${other} have different filters for ${topic}.`;
    const remedy = `${cause} A message that one of them skips is lost to the others. Give all members the same filter, or each filter a group of its own.`;
    return { ...about('group', group), kind: 'filtersDiffer', title: 'Members have different filters', remedy };
  });
  return [...ofTopics, ...ofFilters];
}

/** Fair groups with more waiting jobs or keys than their leaders have room for. */
export function fairnessFindings({ outOfRoom, unfair }: Pick<ClusterDiagnosis, 'outOfRoom' | 'unfair'>): Finding[] {
  const ignored = unfair.map((row): Finding => {
    const { group, topic } = row;
    const remedy = `Its workers read ${topic} in order by queue, so keys take no turns and their limits do not apply. \`ledgermq group set ${group} --order key\` keeps the order of each key, and allows both.`;
    return {
      ...about('group', group),
      kind: 'fairnessIgnored',
      title: 'Fairness has no effect',
      remedy,
      ...longestOf([row]),
    };
  });
  const full = outOfRoom.map(({ group, topic, queues }): Finding => {
    const cause = `The broker has no room for more waiting jobs or ordering keys in ${counted(queues, 'queue')} of ${topic}, so later jobs there get no turn until earlier ones are done.`;
    const remedy = `${cause} Add workers, or raise the limits for each key. \`ledgermq group keys ${group} --topic ${topic}\` shows the keys with the most jobs.`;
    return { ...about('group', group), kind: 'fairnessOutOfRoom', title: 'Too many jobs to take turns', remedy };
  });
  return [...ignored, ...full];
}

const NEAR = {
  age: ['they are near the end of their retention', 'raise retentionHours'],
  size: ['the log is near its maximum size', 'raise retentionBytes'],
  disk: ['the disks are filling up', 'add disk space'],
} as const;

/** At most one finding: that retention is about to delete messages which the group has not consumed. */
export function retentionFindings(
  { retention }: Pick<ClusterDiagnosis, 'retention'>,
  group: string,
  queues: readonly QueueLag[],
): Finding[] {
  for (const { topic, brokerName, lag, ageMs } of queues) {
    const { expiring: unlessKept, extended = [], backlog } = retention.get(brokerName) ?? {};
    const expiring = lag > 0 && policyOf(backlog, topic) === 'keep' ? backlog?.expiring : unlessKept;
    if (expiring === undefined || lag === 0 || ageMs === null || ageMs < expiring.ageMs) continue;
    const own = extended.find((each) => each.topic === topic);
    if (own !== undefined && ageMs < own.ageMs) continue;
    const [why, more] = NEAR[own === undefined ? expiring.limit : 'age'];
    const keep = `keep the topic for longer with \`ledgermq retention set\`${own === undefined ? `, or ${more}` : ''}`;
    const remedy = `Broker group ${brokerName} will soon delete messages of ${topic} that this group has not consumed: ${why}. Start or add consumers, or ${keep}.`;
    return [
      { ...about('group', group), severity: 'bad', kind: 'retentionNear', title: 'About to lose messages', remedy },
    ];
  }
  return [];
}

/** Why a consumer group is behind, by its own state. */
export interface Cause {
  readonly text: string;
  /**
   * `measured`: the figures show it, so only a current error of a handler is added. `unrelated`: no such error has a
   * part in it. `guess`: any evidence is a better answer.
   */
  readonly kind: 'known' | 'measured' | 'unrelated' | 'guess';
  readonly remedy?: Remedy;
  /** The group has no consumer or worker, so a refused connection may be the real cause. */
  readonly isDeserted?: boolean;
  /** Only the errors of this worker belong to it. */
  readonly worker?: string;
}

/**
 * The evidence and the findings about a consumer group, with the cause of its lag. If none says anything, the reader
 * wants to know why no messages come: then a few skipped messages count, and so do the findings about its topics.
 * @param listed the problems on the same page, which the cause names instead of repeating them; null: the page is about
 * this group alone
 */
export function withFindings(
  cause: Cause | null,
  diagnosis: ClusterDiagnosis,
  {
    group,
    queues,
    pop,
  }: { readonly group: string; readonly queues: readonly QueueLag[]; readonly pop: PopCounts | null },
  viewer: Viewer,
  listed: readonly Finding[] | null = null,
): string | null {
  const isOwn = (row: { readonly group: string }): boolean => row.group === group;
  const textsOf = (findings: readonly Finding[]): string[] => findings.map(({ remedy }) => remedy);
  const expiries = textsOf(ackFindings(diagnosis.unacknowledged.filter(isOwn)));
  const read = new Set(queues.map(({ topic }) => topic));
  const text = cause?.text ?? null;
  const isDeserted = cause?.isDeserted === true;
  const once = (sentence: string): string => referenceTo(sentence, group, listed ?? []) ?? sentence;
  const refused = refusalCause(diagnosis, isOwn);
  // A consumer that is refused at its login or its route has not named its group yet.
  // Any group's consumer may have failed to log in, so a list of groups leaves that to loginAdvice().
  const early = isDeserted
    ? refusalCause(diagnosis, ({ operation, topic }) =>
        operation === 'hello' ? listed === null : operation === 'route' && read.has(topic),
      )
    : null;
  const hint = early === null ? text : `${text} If one is running, this may be why. ${once(early)}`;
  const isMeasured = cause?.kind === 'measured';
  const mayRetry = pop === null ? cause !== null || queues.some(({ lag }) => lag > 0) : pop.retrying > 0;
  const handlerErrors = diagnosis.handlerErrors.filter(({ client }) => client === (cause?.worker ?? client));
  const evidence = [
    refused,
    ...textsOf(subscriptionFindings(diagnosis).filter(({ object }) => object === group)),
    cause?.kind === 'unrelated'
      ? null
      : handlerCause({ ...diagnosis, handlerErrors }, group, !isMeasured && mayRetry, pop === null ? 'message' : 'job'),
    ...textsOf(filterFindings(diagnosis.filters.filter(isOwn), viewer, cause === null ? 1 : MIN_SKIPPED)),
    ...expiries,
  ].filter((each) => each !== null);
  const isExplained =
    expiries.length > 0 || (isDeserted && refused !== null) || (cause?.kind === 'guess' && evidence.length > 0);
  const own = isExplained || hint === null ? [] : [hint];
  const texts = [
    ...(isMeasured ? [...own, ...evidence] : [...evidence, ...own]),
    ...textsOf(fairnessFindings(diagnosis).filter(({ object }) => object === group)),
    ...textsOf(backlogFindings(diagnosis).filter(({ object }) => object === group)),
    ...textsOf(retentionFindings(diagnosis, group, queues)),
  ];
  if (texts.length > 0) return texts.map(once).join(' ');

  const ofTopics =
    refusalCause(diagnosis, (row) => row.group === '' && read.has(row.topic)) ??
    topicFindings(diagnosis).find(({ object }) => read.has(object))?.remedy;
  return ofTopics === undefined ? null : once(ofTopics);
}

/** @returns null unless one of the problems says the same */
function referenceTo(text: string, group: string, listed: readonly Finding[]): string | null {
  const problem = listed.find(({ remedy }) => remedy.startsWith(text));
  if (problem === undefined) return null;
  return `See the problem “${problem.title}”${problem.object === group ? '' : ` of ${problem.object}`}.`;
}

/** A refused connection that may explain groups without consumers, and is too rare to be a problem. */
export function loginAdvice(diagnosis: ClusterDiagnosis, hasDeserted: boolean, listed: readonly Finding[]): string[] {
  const refused = refusalCause(diagnosis, ({ operation }) => operation === 'hello');
  if (refused === null || !hasDeserted || referenceTo(refused, '', listed) !== null) return [];
  return [`This may be why a group has no consumer. ${refused}`];
}
