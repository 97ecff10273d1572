import type { Command } from 'commander';
import { type ReplicaView, unverifiedLeader } from '../../client/admin/replicas.ts';
import type { GroupMark } from '../../protocol/group-mark.ts';
import { Op } from '../../protocol/operations.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { type Context, Exit } from '../context.ts';
import { type ClientFlags, withClientFlags } from '../input/options.ts';
import { endWith } from '../output/failed-groups.ts';
import { formatTable, note, write, writeJson } from '../output/output.ts';
import { absenceOf, noteUnverified } from '../output/unverified-replicas.ts';
import { registerBalance } from './cluster-balance.ts';
import { registerCheck } from './cluster-check.ts';
import { registerDrain } from './cluster-drain.ts';
import { registerResume } from './cluster-resume.ts';
import { registerUpgrade } from './cluster-upgrade.ts';

const COLUMNS = [
  'group',
  'replica',
  'endpoint',
  'role',
  'term',
  'commit',
  'applied',
  'lag',
  'level',
  'rocketmq',
  'namesrv',
  'version',
];
/** A leader without a majority does not answer, and the status is needed most then. */
const MARK_TIMEOUT_MS = 2_000;

export function register(program: Command, context: Context): void {
  const cluster = program.command('cluster').description('Manages the broker groups of a cluster.');
  withClientFlags(
    cluster
      .command('status')
      .description(
        'Shows each broker group with its leader, term and commit index, and the lag and version of each replica. Names the drained groups.',
      ),
  ).action((flags: ClientFlags) => status(context, flags));
  registerCheck(cluster, context);
  registerDrain(cluster, context);
  registerUpgrade(cluster, context);
  registerBalance(cluster, context);
  registerResume(cluster, context);
}

async function status(context: Context, flags: ClientFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const { clusterId } = (await session.core.askAny(Op.clusterStatus, {})).body;
  const views = await session.replicas();
  const groups = await Promise.all(
    session.brokers.map(async ({ brokerName }) => {
      const replicas = views.filter((view) => view.brokerName === brokerName);
      const leadership = leaderOf(replicas);
      const mark = leadership.leader === 0 ? null : await markOf(session, brokerName);
      return { brokerName, ...leadership, mark, replicas: replicas.map((view) => describe(view, replicas)) };
    }),
  );
  if (flags.json) writeJson(context, { clusterId, groups });
  else {
    write(context, `cluster ${clusterId}\n`);
    const rows = groups.flatMap((group) =>
      group.replicas.map((replica) => [
        group.brokerName,
        replica.replicaId,
        replica.endpoint,
        replica.role,
        replica.term,
        replica.commitIndex,
        replica.appliedIndex,
        replica.lag,
        replica.featureLevel,
        replica.rocketmqPort,
        replica.remotingPort,
        replica.version,
      ]),
    );
    write(context, formatTable(COLUMNS, rows));
  }
  noteMarks(context, groups);
  noteUnprotected(context, views);
  noteUnverified(context, views);
  endWith(context, session.absent);
  const held = new Set(views.filter((view) => view.status?.held !== undefined).map(({ brokerName }) => brokerName));
  if (held.size > 0)
    note(context, `restored, and suspended until \`ledgermq cluster resume\`: ${[...held].join(', ')}`);
  const stopped = new Set(views.filter((view) => view.status?.isSuperseded).map(({ brokerName }) => brokerName));
  if (stopped.size > 0)
    note(context, `stopped for the other site, see \`ledgermq standby status\`: ${[...stopped].join(', ')}`);
  const unserved = groups.filter((group) => group.leader === 0).map((group) => group.brokerName);
  const hidden = unserved.filter((name) => unverifiedLeader(views.filter((view) => view.brokerName === name)) !== null);
  const isOutOfReach = (name: string): boolean =>
    session.broker(name).leader !== 0 && views.every((view) => view.brokerName !== name || view.status === null);
  const unreached = unserved.filter((name) => !hidden.includes(name) && isOutOfReach(name));
  const leaderless = unserved.filter((name) => !hidden.includes(name) && !unreached.includes(name));
  if (unreached.length > 0) note(context, `no replica can be reached from here: ${unreached.join(', ')}`);
  if (hidden.length > 0) note(context, `the leader cannot be verified: ${hidden.join(', ')}`);
  if (leaderless.length > 0) note(context, `without a leader: ${leaderless.join(', ')}`);
  if (unserved.length > 0) context.exit = Exit.failed;
}

/** null if the leader does not tell. */
async function markOf(session: AdminSession, brokerName: string): Promise<GroupMark | null> {
  const noTopics = { topics: [], from: Number.MAX_SAFE_INTEGER };
  const answer = await session.leader(Op.topicList, noTopics, brokerName, MARK_TIMEOUT_MS).catch(() => null);
  return answer === null ? null : (answer.body.mark ?? 'open');
}

function noteMarks(
  context: Context,
  groups: readonly { readonly brokerName: string; readonly mark: GroupMark | null }[],
): void {
  const marked = (wanted: GroupMark): string =>
    groups.flatMap(({ brokerName, mark }) => (mark === wanted ? brokerName : [])).join(', ');
  if (marked('drained') !== '')
    note(
      context,
      `drained, and without new messages until \`ledgermq cluster drain NAME --undo\`: ${marked('drained')}`,
    );
  if (marked('removed') !== '') note(context, `removed, so their processes can be stopped: ${marked('removed')}`);
}

/** Standard output stays as it is for scripts. */
function noteUnprotected(context: Context, views: readonly ReplicaView[]): void {
  const lacking = (what: string): string[] =>
    views
      .filter(({ status: found }) => found?.unprotected?.includes(what) === true)
      .map(({ brokerName, replicaId }) => `${brokerName}/${replicaId}`);
  const logins = lacking('logins');
  const encryption = lacking('encryption');
  if (logins.length > 0)
    note(context, `other machines reach these replicas without a login: ${logins.join(', ')} (setting clientAccess)`);
  if (encryption.length > 0)
    note(
      context,
      `other machines reach these replicas without encryption: ${encryption.join(', ')} (setting clientTls)`,
    );
}

/** The leader is the replica that reports this role with the highest term. */
function leaderOf(replicas: readonly ReplicaView[]): { leader: number; term: number; commitIndex: number } {
  const leaders = replicas.map((view) => view.status).filter((found) => found?.role === 'leader');
  const leader = leaders.toSorted((left, right) => (right?.term ?? 0) - (left?.term ?? 0))[0];
  return { leader: leader?.replicaId ?? 0, term: leader?.term ?? 0, commitIndex: leader?.commitIndex ?? 0 };
}

function describe(
  view: ReplicaView,
  group: readonly ReplicaView[],
): {
  replicaId: number;
  endpoint: string;
  role: string;
  term: number | null;
  commitIndex: number | null;
  appliedIndex: number | null;
  lag: number | null;
  featureLevel: number | null;
  rocketmqPort: number | null;
  remotingPort: number | null;
  version: string | null;
} {
  const { replicaId, endpoint, status: found } = view;
  if (found === null) {
    const unknown = {
      term: null,
      commitIndex: null,
      appliedIndex: null,
      lag: null,
      featureLevel: null,
      rocketmqPort: null,
    };
    return { replicaId, endpoint, role: absenceOf(view), ...unknown, remotingPort: null, version: null };
  }
  const newest = Math.max(...group.map((other) => other.status?.commitIndex ?? 0));
  const { role, term, commitIndex, appliedIndex, durableIndex, featureLevel = null, version = null } = found;
  const lag = Math.max(0, newest - durableIndex);
  // 0 if it is switched off.
  const rocketmqPort = found.rocketmqPort || null;
  const remotingPort = found.remotingPort || null;
  return {
    replicaId,
    endpoint,
    role,
    term,
    commitIndex,
    appliedIndex,
    lag,
    featureLevel,
    rocketmqPort,
    remotingPort,
    version,
  };
}
