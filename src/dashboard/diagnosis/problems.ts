import { counted } from '../../base/counted.ts';
import type { ReplicaView } from '../../client/admin/replicas.ts';
import { isSend, Op } from '../../protocol/operations.ts';
import type { ReplicaRow } from '../api/brokers.ts';
import type { Trend } from '../api/common.ts';
import type { Problem, Sends } from '../api/overview.ts';
import type { TopicState } from '../readings/lists.ts';
import { formatDuration } from '../texts/format.ts';
import type { ClusterDiagnosis } from './diagnosis.ts';
import type { Finding } from './finding.ts';
import { longestOf } from './finding.ts';
import { LIMITS } from './limits.ts';
import { storesNothing } from './replica-states.ts';

/** More problems of one kind are counted, not listed. */
export const MAX_LISTED = 50;

export function firstOfEachKind(findings: readonly Finding[]): Finding[] {
  const kinds = [...Map.groupBy(findings, ({ kind }) => kind).values()];
  const first = new Set(kinds.flatMap((own) => own.slice(0, MAX_LISTED)));
  return findings.filter((finding) => first.has(finding));
}

/** A problem may have ended and begun again while no page was open for this long. */
const UNWATCHED_MS = 120_000;

/** Remembers when each problem was first seen, for those whose age the brokers do not know. */
export class ProblemAges {
  #since = new Map<string, number>();
  #lookedMs = 0;

  /** Adds how long each problem has lasted, and forgets the others. */
  dated(problems: readonly Finding[], nowMs: number): Problem[] {
    if (nowMs - this.#lookedMs > UNWATCHED_MS) this.#since.clear();
    this.#lookedMs = nowMs;
    const since = new Map(
      problems.map(({ kind, object }) => [`${kind}/${object}`, this.#since.get(`${kind}/${object}`) ?? nowMs]),
    );
    this.#since = since;
    return problems.map(({ seenAtMs = nowMs, ...problem }) => {
      const seenMs = nowMs - Math.min(seenAtMs, since.get(`${problem.kind}/${problem.object}`) ?? nowMs);
      return {
        ...problem,
        forMs: Math.max(problem.forMs ?? 0, seenMs),
        ...(problem.forMs === undefined && { mayBeOlder: true }),
      };
    });
  }
}

const ON_RESERVE =
  'Only the reserve is left on this disk. Remove other files from it, or add space. Messages are refused when most replicas are full.';
const STORES_NOTHING =
  'This replica stores no new messages, so they have one copy fewer. Remove other files from its disk, or add space. It also catches up when retention has made the log small enough.';
const SLOW_DISK =
  'Sends wait for it whenever the majority needs this replica. Stop other load on its disk, or move it to a faster one.';
const TOO_SLOW = 'Its disk or its network is too slow for the load: mend that, or move the replica to another machine.';
/** For a replica that is behind, by the trend of its distance. */
const CATCHING_UP: Readonly<Record<Trend | 'unknown', string>> = {
  falling: 'It is catching up: wait.',
  steady: `It is not catching up. ${TOO_SLOW}`,
  rising: `It falls further behind. ${TOO_SLOW}`,
  unknown:
    'Within half a minute, the dashboard shows whether it catches up. If not, its disk or its network is too slow.',
};

function remedyOfLate({ behind, silentMs }: ReplicaRow, trend: Trend | null): string {
  if ((silentMs ?? 0) > LIMITS.silentMs)
    return 'It runs, but its leader does not hear from it. Look at the network between them.';
  return `It lacks ${counted(behind ?? 0, 'entry', 'entries')} of the log. ${CATCHING_UP[trend ?? 'unknown']}`;
}

function remedyOfLeaderless(group: readonly ReplicaRow[]): string {
  const up = group.filter(({ role }) => role !== 'down').length;
  // Only a replica knows how many there are: the routes lack those that stopped first.
  if (up === 0) return 'No replica answers. Start them: a leader needs a majority.';
  return up * 2 > group.length
    ? 'Its replicas are running and elect a leader within a second. If this stays, look at their network and their logs.'
    : `Only ${up} of ${counted(group.length, 'replica')} can be reached. Start the others: a leader needs a majority.`;
}

/**
 * Problems of broker groups and replicas.
 * @param silent broker groups that did not answer @param trendOf of a replica's distance from its leader
 */
export function replicaProblems(
  replicas: readonly ReplicaRow[],
  silent: readonly string[],
  trendOf: (replica: ReplicaRow) => Trend | null,
): Finding[] {
  const byGroup = Map.groupBy(replicas, ({ brokerName }) => brokerName);
  const names = [...new Set([...byGroup.keys(), ...silent])].sort((a, b) => (a < b ? -1 : 1));
  return names.flatMap((brokerName) => {
    const own = byGroup.get(brokerName) ?? [];
    const link = { page: 'brokers', name: brokerName } as const;
    const found = own.flatMap((replica) => unverifiedProblems(replica));
    if (isLeaderUnknown(own)) return found;
    const leader = own.find(({ role }) => role === 'leader');
    if (leader === undefined) {
      const remedy = remedyOfLeaderless(own);
      // The replicas that are down are the reason, not further problems.
      return [{ kind: 'noLeader', severity: 'bad', title: 'No leader', object: brokerName, link, remedy }, ...found];
    }
    if (silent.includes(brokerName) && leader.unverified === undefined) {
      const remedy = 'The leader is known, but does not answer in time. Look at its load, its disk and its log.';
      found.push({ kind: 'noAnswer', severity: 'bad', title: 'No answer', object: brokerName, link, remedy });
    }
    for (const replica of own) {
      const { replicaId, fault, role, diskFull, diskUsed, silentMs, slowDisk, behind } = replica;
      const isSilent = (silentMs ?? 0) > LIMITS.silentMs;
      const object = `${brokerName}-${replicaId}`;
      const about = { object, link, severity: 'warning' } as const;
      if (diskFull) {
        const remedy = storesNothing(replica) ? STORES_NOTHING : ON_RESERVE;
        found.push({ ...about, severity: 'bad', kind: 'diskReserve', title: 'Disk full', remedy });
      } else if ((diskUsed ?? 0) > LIMITS.diskUsed) {
        const severity = (diskUsed ?? 0) > LIMITS.diskNearlyFull ? 'bad' : 'warning';
        const remedy =
          'Old messages are deleted early. A full replica falls behind, and sends are refused when most are full. Remove other files from this disk, or add space.';
        found.push({ ...about, severity, kind: 'diskHigh', title: 'Disk nearly full', remedy });
      } else if (role === 'down') {
        const remedy = 'Start the replica. Its log says why it ended.';
        found.push({
          ...about,
          kind: 'replicaDown',
          title: 'Replica down',
          remedy,
          ...(silentMs !== null && { forMs: silentMs }),
        });
      } else if (slowDisk !== undefined && !isSilent && (behind ?? 0) <= LIMITS.behindEntries) {
        const remedy = `A durable write takes ${formatDuration(slowDisk.writeMs)}. ${SLOW_DISK}`;
        found.push({ ...about, kind: 'diskSlow', title: 'Slow disk', remedy, forMs: slowDisk.forMs });
      } else if (fault !== null && replica.unverified === undefined) {
        const remedy = remedyOfLate(replica, trendOf(replica));
        found.push({
          ...about,
          kind: 'replicaBehind',
          title: 'Replica behind',
          remedy,
          ...(isSilent && { forMs: silentMs ?? 0 }),
        });
      }
    }
    return found;
  });
}

/** Whether a broker group has replicas that run, but none that can be asked for its leader. */
export function isLeaderUnknown(group: readonly ReplicaRow[]): boolean {
  return (
    group.some(({ role }) => role === 'unknown') && group.every(({ role }) => role === 'unknown' || role === 'down')
  );
}

function unverifiedProblems({ brokerName, replicaId, unverified }: ReplicaRow): Finding[] {
  if (unverified === undefined) return [];
  const remedy = `It runs, but ${unverified}. For the dashboard of a broker, look at the settings caFile and clientTls of the brokers.`;
  const link = { page: 'brokers', name: brokerName } as const;
  return [
    {
      kind: 'replicaUnverified',
      severity: 'warning',
      title: 'Cannot verify',
      object: `${brokerName}-${replicaId}`,
      link,
      remedy,
    },
  ];
}

/** Names that several topics have. */
export function topicConflictProblems(topics: Iterable<TopicState>): Finding[] {
  return [...topics].flatMap(({ topic, system, parts }): Finding[] => {
    const visibleId = Math.min(...parts.map(({ topicId }) => topicId));
    const hidden = parts.filter(({ topicId }) => topicId !== visibleId).map(({ describedBy }) => describedBy);
    if (system || hidden.length === 0) return [];
    const remedy = `Clients do not see its messages in broker group ${hidden.join(', ')}. To keep the messages of both topics, run \`ledgermq topic merge ${topic}\`.`;
    return [
      {
        kind: 'topicConflict',
        severity: 'bad',
        title: 'Topic was created twice',
        object: topic,
        link: { page: 'topic', name: topic },
        remedy,
      },
    ];
  });
}

/**
 * Clones and recovered copies that replicas refuse. One problem for each broker group, because all its replicas report
 * the same.
 */
export function conflictProblems(views: readonly ReplicaView[]): Finding[] {
  return [...Map.groupBy(views, ({ brokerName }) => brokerName)].flatMap(([brokerName, own]): Finding[] => {
    const [conflict] = own.flatMap(({ status }) => status?.conflicts ?? []);
    if (conflict === undefined) return [];
    const link = { page: 'brokers', name: brokerName } as const;
    const remedy = `${conflict.charAt(0).toUpperCase()}${conflict.slice(1)}.`;
    return [
      { kind: 'replicaConflict', severity: 'warning', title: 'Copy of a replica', object: brokerName, link, remedy },
    ];
  });
}

const PLACES = [
  { setting: 'machine', kind: 'sharedMachine', title: 'Replicas share a machine' },
  { setting: 'zone', kind: 'sharedZone', title: 'Replicas share a zone' },
] as const;

/**
 * Broker groups that would lose their majority with one machine or one zone. Replicas that report no place count as
 * being elsewhere.
 */
export function placementProblems(views: readonly ReplicaView[]): Finding[] {
  // A cluster on a single machine is for development.
  if (new Set(views.flatMap(({ status }) => status?.machine ?? [])).size <= 1) return [];
  return [...Map.groupBy(views, ({ brokerName }) => brokerName)].flatMap(([brokerName, own]): Finding[] => {
    const statuses = own.flatMap(({ status }) => status ?? []);
    const voters =
      (statuses.find(({ role }) => role === 'leader') ?? statuses[0])?.voters ?? own.map(({ replicaId }) => replicaId);
    // A smaller group survives no loss, wherever it runs.
    if (voters.length < 3) return [];
    const voting = statuses.filter(({ replicaId }) => voters.includes(replicaId));
    for (const { setting, kind, title } of PLACES) {
      for (const [place, there] of Map.groupBy(voting, (status) => status[setting] ?? '')) {
        if (place === '' || there.length * 2 < voters.length) continue;
        const ids = there.map(({ replicaId }) => replicaId).join(', ');
        const remedy = `Replicas ${ids} of its ${counted(voters.length, 'voter')} share the ${setting} ${place}: if that fails, the group stops. Move replicas to other ${setting}s, or correct their setting ${setting}.`;
        return [
          { kind, severity: 'warning', title, object: brokerName, link: { page: 'brokers', name: brokerName }, remedy },
        ];
      }
    }
    return [];
  });
}

/**
 * After these, clients wait, ask elsewhere or begin a new sequence, and the send succeeds. The alert LedgerMQSendErrors
 * leaves them out, too.
 */
export const HARMLESS: ReadonlySet<string> = new Set([
  'NOT_LEADER',
  'NOT_READY',
  'QUOTA_EXCEEDED',
  'ROUTE_CHANGED',
  'UNKNOWN_PRODUCER',
  'OUT_OF_SEQUENCE',
  'FENCED',
]);

const SENDS: ReadonlySet<string> = new Set(Object.entries(Op).flatMap(([name, op]) => (isSend(op) ? name : [])));

/** Problems of producers. @param sends by broker group */
export function sendProblems(
  sends: ReadonlyMap<string, Sends>,
  { refusalsAt }: Pick<ClusterDiagnosis, 'refusalsAt'>,
): Finding[] {
  return [...sends].flatMap(([brokerName, { count, p99Ms, failed, refused }]) => {
    const about = { object: brokerName, link: { page: 'brokers', name: brokerName }, severity: 'warning' } as const;
    const found: Finding[] = [];
    if (failed > count * LIMITS.failedSends) {
      const codes = refused.flatMap(({ code }) => (HARMLESS.has(code) ? [] : code)).join(', ');
      const remedy = `${failed} of ${counted(count, 'send')} failed in the last 5 minutes: ${codes}. The errors of the producers say more.`;
      const failures = (refusalsAt.get(brokerName) ?? []).filter(
        ({ operation, code }) => SENDS.has(operation) && !HARMLESS.has(code),
      );
      found.push({ ...about, kind: 'sendErrors', title: 'Sends refused', remedy, ...longestOf(failures) });
    }
    if (p99Ms === null || p99Ms > LIMITS.sendP99Ms) {
      const remedy = 'More than 1% of the sends took over a second. Look at the disks and the network of the replicas.';
      found.push({ ...about, kind: 'sendSlow', title: 'Slow sends', remedy });
    }
    return found;
  });
}

/** Consumer groups with new dead letters. */
export function deadLetterProblems(
  groups: readonly { readonly group: string; readonly newDeadLetters: number }[],
  { deaths }: Pick<ClusterDiagnosis, 'deaths'>,
): Finding[] {
  const dying = groups.filter(({ newDeadLetters }) => newDeadLetters > 0);
  return dying.map(({ group }): Finding => {
    const remedy =
      'Look at the reason of the last failure, mend the handler, then retry the letters on their page or with `ledgermq dlq retry`.';
    const link = { page: 'deadLetters', name: group } as const;
    const age = deaths.find((each) => each.group === group);
    return {
      kind: 'deadLetters',
      severity: 'warning',
      title: 'New dead letters',
      object: group,
      link,
      remedy,
      ...(age && { forMs: age.forMs }),
    };
  });
}
