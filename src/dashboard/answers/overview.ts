import { counted } from '../../base/counted.ts';
import type { GroupAnswer } from '../../client/admin/every-group.ts';
import { isNewSequence } from '../../protocol/operations/diagnosis.ts';
import type { HistoryResponse } from '../../protocol/operations/history.ts';
import type { ReplicaRow } from '../api/brokers.ts';
import type { Trend } from '../api/common.ts';
import type { BrokerGroupSummary, OverviewPage, Sends } from '../api/overview.ts';
import {
  backlogFindings,
  erasureAdvice,
  policyFindings,
  trimFindings,
  unreadAdvice,
  unreadFindings,
} from '../diagnosis/backlog-findings.ts';
import { crashAdvice } from '../diagnosis/crash-cause.ts';
import type { ClusterDiagnosis } from '../diagnosis/diagnosis.ts';
import { evidenceAbout, refusalProblems } from '../diagnosis/evidence.ts';
import type { Finding } from '../diagnosis/finding.ts';
import {
  ackFindings,
  fairnessFindings,
  filterFindings,
  loginAdvice,
  retentionFindings,
  returnedGroupFindings,
  subscriptionFindings,
  topicFindings,
} from '../diagnosis/findings.ts';
import { groupsBehind } from '../diagnosis/groups-behind.ts';
import { LIMITS } from '../diagnosis/limits.ts';
import {
  conflictProblems,
  deadLetterProblems,
  firstOfEachKind,
  HARMLESS,
  isLeaderUnknown,
  placementProblems,
  replicaProblems,
  sendProblems,
  topicConflictProblems,
} from '../diagnosis/problems.ts';
import { recentFailures } from '../diagnosis/recent-failures.ts';
import { replicaStates, storesNothing } from '../diagnosis/replica-states.ts';
import { resultAdvice, resultFindings } from '../diagnosis/result-findings.ts';
import { archiveProblems, withArchiveLag, withoutSuperseded } from '../readings/archive.ts';
import type { JobQueues } from '../readings/job-queues.ts';
import { SERIES } from '../readings/lists.ts';
import { replicaKey } from '../readings/rates.ts';
import { askHistory, plotOf } from '../readings/recent-plot.ts';
import { failedGroups } from '../refusal.ts';
import type { Query } from '../rows.ts';
import { answerOf, diagnosisOf, type Sources, type Viewer } from '../sources.ts';
import { groupRows } from './groups.ts';
import { scheduleProblems } from './schedules.ts';

const TRAFFIC = 'stored per second';

/** With `causes=whole`, a group's cause repeats a listed problem instead of referring to it. */
export async function overviewPage(sources: Sources, query?: Query): Promise<OverviewPage> {
  const { cluster, lists, backlogs, problemAges } = sources;
  const [topics, groups, views, diagnosis, overdue, { value: judged }] = await Promise.all([
    lists.topics.get(),
    lists.groups.get(),
    lists.replicas.get(),
    diagnosisOf(sources),
    lists.overdueSchedules.get(),
    lists.jobQueues.get(),
  ]);
  const all = [...groups.value.groups.values()];
  const [{ retries, deaths }, history] = await Promise.all([
    recentFailures(cluster, all),
    askHistory(cluster.port, {}),
    backlogs.refresh(all),
  ]);
  const sends = sendsOf(history.answers);
  const replicas = replicaStates(views.value);
  const unchecked = [...diagnosis.failed, ...overdue.value.failed, ...history.failed, ...judged.failed].filter(
    ({ error }) => error.retry !== 'no',
  );
  const silent = failedGroups(unchecked, topics.value.failed, groups.value.failed).map(({ brokerName }) => brokerName);
  const known = all.map((group) => ({
    ...group,
    oldestMs: group.lag === 0 ? 0 : backlogs.oldestMs(group.group),
    // Retried and removed letters stay in their topic.
    newDeadLetters: Math.min(deaths.get(group.group) ?? 0, group.deadLetters),
  }));
  const trendOf = (row: ReplicaRow): Trend | null =>
    lists.history.trend(SERIES.behind + replicaKey(row), row.behind ?? 0, views.atMs);
  const findings = [
    ...replicaProblems(replicas, withoutSuperseded(silent, views.value.views), trendOf),
    ...[conflictProblems, archiveProblems, placementProblems].flatMap((find) => find(views.value.views)),
    ...topicConflictProblems(topics.value.topics.values()),
    ...refusalProblems(diagnosis),
    ...sendProblems(sends, diagnosis),
    ...returnedGroupFindings(diagnosis),
    ...storageFindings(diagnosis),
    ...topicFindings(diagnosis),
    ...scheduleProblems(overdue.value.schedules),
    ...all.flatMap(({ group, lag }) =>
      lag === 0 ? [] : retentionFindings(diagnosis, group, backlogs.of(group)?.queues ?? []),
    ),
    ...consumerFindings(diagnosis, sources.viewer),
  ];
  const listed = firstOfEachKind(findings);

  const rows = groupRows(sources, groups, judged);
  const referable = query?.text('causes') === 'whole' ? [] : listed;
  const { problems: late, hasDeserted, ...behind } = await groupsBehind(sources, rows, retries, diagnosis, referable);
  const dying = deadLetterProblems(known, diagnosis);
  const found = [...listed, ...late, ...firstOfEachKind(dying)];
  const unlisted = findings.length + late.length + dying.length - found.length;
  const answer = answerOf(sources, [topics, groups, views], unchecked, topics.value.failed, groups.value.failed);
  const problems = problemAges
    .dated(found, answer.nowMs)
    .sort((a, b) => Number(a.severity !== 'bad') - Number(b.severity !== 'bad'));
  const read = known.filter(({ oldestMs }) => oldestMs !== null).length;
  const brokerGroups = withArchiveLag(summaries(replicas, silent, sends), views.value.views);
  const traffic =
    plotOf(history, TRAFFIC, topics.value.messagesPerS, answer.nowMs) ?? lists.history.plot(SERIES.stored, TRAFFIC);
  return {
    ...answer,
    ...evidenceAbout(diagnosis, () => true),
    problems,
    ...(unlisted > 0 && { unlisted }),
    checked: [
      `${counted(brokerGroups.length, 'broker group')} with a leader`,
      `${counted(replicas.length, 'replica')}, none behind`,
      `${read === all.length ? '' : `${read} of `}${counted(all.length, 'consumer group')} not behind for more than ${LIMITS.oldestMs / 60_000} min`,
      noDeathsText(all.filter(({ group, deadLetters }) => deadLetters > 0 && !deaths.has(group)).length),
    ],
    advice: adviceOf(diagnosis, judged, hasDeserted, listed),
    ...behind,
    brokerGroups,
    topics: [...topics.value.topics.values()].filter(({ system }) => !system).length,
    groups: all.length,
    lag: all.reduce((sum, { lag }) => sum + lag, 0),
    deadLetters: all.reduce((sum, { deadLetters }) => sum + deadLetters, 0),
    // The first look has no earlier list to compare with.
    messagesPerS: topics.value.messagesPerS ?? traffic?.series[0]?.values.at(-1) ?? null,
    traffic,
  };
}

function adviceOf(
  diagnosis: ClusterDiagnosis,
  { queues }: JobQueues,
  hasDeserted: boolean,
  listed: readonly Finding[],
): string[] {
  return [
    ...crashAdvice(queues.values()),
    ...loginAdvice(diagnosis, hasDeserted, listed),
    ...resultAdvice(diagnosis),
    ...erasureAdvice(diagnosis),
    ...unreadAdvice(diagnosis.unreadTopics),
  ];
}

function noDeathsText(unchecked: number): string {
  const rest =
    unchecked === 0 ? '' : `, but ${counted(unchecked, 'consumer group is', 'consumer groups are')} not checked`;
  return `no new dead letters in ${LIMITS.recentMs / 60_000} min${rest}`;
}

function storageFindings(diagnosis: ClusterDiagnosis): Finding[] {
  return [
    ...backlogFindings(diagnosis),
    ...trimFindings(diagnosis),
    ...resultFindings(diagnosis),
    ...policyFindings(diagnosis),
    ...unreadFindings(diagnosis),
  ];
}

function consumerFindings(diagnosis: ClusterDiagnosis, viewer: Viewer): Finding[] {
  return [
    ...ackFindings(diagnosis.unacknowledged),
    ...filterFindings(diagnosis.filters, viewer),
    ...subscriptionFindings(diagnosis),
    ...fairnessFindings(diagnosis),
  ];
}

/** null: not known of any replica */
function fullest(replicas: readonly ReplicaRow[]): Pick<ReplicaRow, 'diskUsed' | 'diskSpace'> {
  const [first] = replicas.toSorted((a, b) => (b.diskUsed ?? -1) - (a.diskUsed ?? -1));
  return { diskUsed: first?.diskUsed ?? null, diskSpace: first?.diskSpace ?? null };
}

function summaries(
  replicas: readonly ReplicaRow[],
  silent: readonly string[],
  sends: ReadonlyMap<string, Sends>,
): BrokerGroupSummary[] {
  const byGroup = Map.groupBy(replicas, ({ brokerName }) => brokerName);
  const names = [...new Set([...byGroup.keys(), ...silent])].sort((a, b) => (a < b ? -1 : 1));
  return names.map((brokerName) => {
    const voters = (byGroup.get(brokerName) ?? []).filter(({ role }) => role !== 'learner');
    const leader = voters.find(({ role }) => role === 'leader')?.replicaId ?? null;
    return {
      brokerName,
      leader,
      ...(isLeaderUnknown(voters) ? { isLeaderUnknown: true } : {}),
      votersUp: voters.filter((voter) => voter.role !== 'down' && !storesNothing(voter)).length,
      voters: voters.length,
      ...fullest(voters),
      sends: sends.get(brokerName) ?? null,
    };
  });
}

/**
 * What producers have met at the leader of each broker group. Groups of a release that does not report it are left out.
 */
export function sendsOf(answers: readonly GroupAnswer<HistoryResponse>[]): ReadonlyMap<string, Sends> {
  return new Map(
    answers.flatMap(({ brokerName, body: { sends } }): [string, Sends][] => {
      if (sends === undefined) return [];
      const failed = sends.refused.filter(({ code }) => !HARMLESS.has(code)).reduce((sum, { count }) => sum + count, 0);
      const refused = sends.refused.filter(({ code }) => !isNewSequence(code)).sort((a, b) => b.count - a.count);
      return [[brokerName, { count: sends.count, p99Ms: sends.p99Ms < 0 ? null : sends.p99Ms, failed, refused }]];
    }),
  );
}
