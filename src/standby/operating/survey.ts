import type { History, HistoryStatus } from '../../archive/history.ts';
import { LevelOf } from '../../broker/admin/settings/state/feature-level.ts';
import type { Clock } from '../../io/clock.ts';
import { type ObjectStore, unlessUnreadable } from '../../io/object-store.ts';
import { type GroupRecord, recordOf } from '../handover.ts';
import { lastSeenMs, newestHistory } from '../histories.ts';
import type { Register } from '../register.ts';
import type { CopyReport, ReplicaReport } from '../report.ts';

/** As in the alert LedgerMQStandbyBehind. */
const BEHIND_MS = 120_000;

/** One site, as an operator's command reaches it. */
export interface Site {
  readonly clusterId: string;
  readonly standbyOf: string;
  readonly clock: Clock;
  readonly store: ObjectStore;
  readonly register: Register;
  /** Of its replicas that answer now. */
  reports(): Promise<readonly ReplicaReport[]>;
}

/** A command has changed nothing, or has undone its change. */
export class Refusal extends Error {
  override name = 'Refusal';
  readonly isTimeout: boolean;

  constructor(summary: string, reasons: readonly string[], isTimeout = false) {
    super([summary, ...reasons].join('\n  '));
    this.isTimeout = isTimeout;
  }
}

export interface GroupSurvey {
  readonly brokerName: string;
  /** Whether the register gives this site the group, or has no record of one that has members here. */
  readonly isOwn: boolean;
  readonly record: GroupRecord | undefined;
  readonly reports: readonly ReplicaReport[];
  /** Number of its replicas at this site, by their settings. */
  readonly replicas: number;
  /** Of the other site, unless `isOwn`: its newest history, and the status of that. */
  readonly history: History | null;
  readonly status: HistoryStatus | null;
}

export type StandbyReport = ReplicaReport & { readonly copy: CopyReport };

/** The broker groups of the site, and those of the other site that it lacks, by name. Rejects with a StoreError. */
export async function surveySite(site: Site): Promise<GroupSurvey[]> {
  const byGroup = Map.groupBy(await site.reports(), ({ brokerName }) => brokerName);
  const now = await site.register.read();
  const survey = async (brokerName: string): Promise<GroupSurvey> => {
    const reports = byGroup.get(brokerName) ?? [];
    const record = recordOf(now, brokerName);
    const isOwn = record === undefined ? reports.some(({ member }) => member !== null) : record.site === site.clusterId;
    const history = isOwn ? null : await newestHistory(site.store, site.standbyOf, brokerName, record?.takeover?.term);
    const status = (await history?.status().catch(unlessUnreadable)) ?? null;
    return { brokerName, isOwn, record, reports, replicas: replicasOf(reports).length, history, status };
  };
  const groups = await Promise.all([...byGroup.keys()].map(survey));
  // An older status may name a group that has been removed since.
  const [newest] = groups.flatMap(({ status }) => status ?? []).sort((a, b) => b.freshUntilMs - a.freshUntilMs);
  groups.push(...(await Promise.all((newest?.groups ?? []).filter((name) => !byGroup.has(name)).map(survey))));
  return groups.sort((a, b) => (a.brokerName < b.brokerName ? -1 : 1));
}

/**
 * A group's replicas, by id: those that answer, and those that all of them list. `raft add` and `raft remove` change no
 * settings, so an added replica may be the only one to list itself, and some lists may still have a removed one.
 */
export function replicasOf(reports: readonly ReplicaReport[]): ReplicaReport['replicas'] {
  const listed = new Map(reports.flatMap(({ replicas }) => replicas.map((one) => [one.replicaId, one] as const)));
  const answers = (id: number): boolean => reports.some(({ replicaId }) => replicaId === id);
  const isListedByAll = (id: number): boolean =>
    reports.every(({ replicas }) => replicas.some(({ replicaId }) => replicaId === id));
  return [...listed.values()]
    .filter(({ replicaId }) => answers(replicaId) || isListedByAll(replicaId))
    .sort((a, b) => a.replicaId - b.replicaId);
}

/**
 * The standby replicas of one history that pass the test, if they are a majority of the group's replicas; else none.
 */
export function majorityOf(reports: readonly ReplicaReport[], passes: (copy: CopyReport) => boolean): StandbyReport[] {
  const passing = reports.filter((report): report is StandbyReport => report.copy !== null && passes(report.copy));
  const alike = [...Map.groupBy(passing, ({ copy }) => copy.history).values()];
  return alike.find((some) => 2 * some.length > replicasOf(reports).length) ?? [];
}

export const isFollowing = ({ state }: CopyReport): boolean => state === 'following';

/** One line for the replicas of a group that report the same problem. */
export function problemsOf(reports: readonly ReplicaReport[]): string[] {
  const troubled = reports.filter(({ problem }) => problem !== '');
  const alike = Map.groupBy(troubled, ({ brokerName, problem }) => `of group ${brokerName}: ${problem}`);
  return [...alike].map(([text, some]) => `replica ${some.map(({ replicaId }) => replicaId).join(', ')} ${text}`);
}

/** Why the group cannot be promoted at all; null: it can. */
export function obstacleOf({ brokerName, reports, replicas }: GroupSurvey): string | null {
  if (reports.length === 0) return `no replica of broker group ${brokerName} answers at this site; install or start it`;
  if (majorityOf(reports, isFollowing).length > 0) return null;
  if (reports.some(({ member }) => member !== null))
    return `broker group ${brokerName} was replaced by the other site, and does not follow it; run \`ledgermq standby rejoin\``;
  const states = reports.map(({ replicaId, copy }) => `replica ${replicaId} is ${copy?.state ?? 'starting'}`);
  const silent = reports.length < replicas ? [`${replicas - reports.length} of ${replicas} do not answer`] : [];
  const hint = silent.length > 0 ? '. If you have removed a replica, take it out of the setting replicas' : '';
  return `broker group ${brokerName} needs a majority that follows: ${[...states, ...silent].join(', ')}${hint}`;
}

/** Why the other site may not stop for a promotion of this group, which then needs --force; null: it should. */
export function doubtOf(
  { clusterId, standbyOf }: Site,
  { brokerName, reports, history, status }: GroupSurvey,
): string | null {
  const copies = majorityOf(reports, isFollowing).map(({ copy }) => copy);
  const [first] = copies;
  if (first === undefined) return null;
  const group = `broker group ${brokerName} of site ${standbyOf}`;
  if (history?.place.name !== first.history)
    return `${group} has begun another history; \`ledgermq standby rejoin\` loads it`;
  if (status?.standbyOf !== clusterId)
    return `${group} would not notice a promotion; upgrade it, and give all its replicas the setting standbyOf=${clusterId}`;
  if (first.featureLevel < LevelOf.standby)
    return `${group} cannot stop at feature level ${first.featureLevel}; run \`ledgermq cluster upgrade\` there`;
  if (majorityOf(reports, (copy) => isFollowing(copy) && copy.isDiskFull !== true).length === 0)
    return `the last entries of ${group} would find no room at this site`;
  const lagMs = Math.min(...copies.map((copy) => copy.lagMs));
  return lagMs > BEHIND_MS
    ? `the newest moment of ${group} that this site has is ${Math.round(lagMs / 1_000)} s old`
    : null;
}

/**
 * Without a record, nothing stops either of two sites that have each formed the group. Rejects with a StoreError.
 * @returns null unless the other site archives a log of this group, too
 */
export async function rivalOf(
  { store, clock, standbyOf }: Site,
  { brokerName, isOwn, record }: GroupSurvey,
): Promise<string | null> {
  if (!isOwn || record !== undefined) return null;
  const other = await newestHistory(store, standbyOf, brokerName);
  if (other === null || (await lastSeenMs(other)) < clock.wallMs()) return null;
  return `both sites serve broker group ${brokerName}, each with a log of its own. Stop its replicas at the site that is to be the standby, empty their directories, and start them with standbyOf`;
}
