import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, InvalidArgumentError } from 'commander';
import { counted } from '../../base/counted.ts';
import { hostPort } from '../../base/host-port.ts';
import type { ReplicaView } from '../../client/admin/replicas.ts';
import type { RaftStatus } from '../../protocol/operations/replicas.ts';
import { Op, type Requests } from '../../protocol/operations.ts';
import { MAX_REPLICAS } from '../../raft/quorum.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import { type ClientFlags, integer, seconds, withClientFlags } from '../input/options.ts';
import { grouped, Progress, write, writeJson } from '../output/output.ts';

/** Long enough for a new replica to copy the whole log, before which it cannot vote. */
const DEFAULT_TIMEOUT_S = 600;
/** Timeout of a status request, so that a leader that does not answer cannot stop the progress output. */
const STATUS_TIMEOUT_MS = 3000;
const PROGRESS_MS = 1000;

interface MemberFlags extends ClientFlags {
  readonly timeout: number;
}
interface Address {
  readonly replicaId: number;
  readonly host: string;
  readonly port: number;
}
type Change =
  | { readonly op: typeof Op.raftAdd; readonly body: Requests[typeof Op.raftAdd] }
  | { readonly op: typeof Op.raftRemove; readonly body: Requests[typeof Op.raftRemove] };

export function registerMembers(raft: Command, context: Context): void {
  withClientFlags(
    raft
      .command('add')
      .description('Adds a running replica to its group and waits until it has caught up and votes. Safe to repeat.')
      .argument('<group>', 'broker group')
      .argument('<replica>', 'replica to add, as ID@HOST:PORT with its client port', parseReplica),
  )
    .option(
      '--timeout <seconds>',
      'how long to wait; to continue after that, run the command again',
      seconds,
      DEFAULT_TIMEOUT_S,
    )
    .action((brokerName: string, replica: Address, flags: MemberFlags) =>
      changeMembers(context, flags, brokerName, { op: Op.raftAdd, body: replica }),
    );
  withClientFlags(
    raft
      .command('remove')
      .description('Removes a replica from its group. Afterwards its process can be stopped. Safe to repeat.')
      .argument('<group>', 'broker group')
      .argument('<replicaId>', 'id of the replica', integer(1, MAX_REPLICAS)),
  )
    .option(
      '--timeout <seconds>',
      'how long to wait; to continue after that, run the command again',
      seconds,
      DEFAULT_TIMEOUT_S,
    )
    .action((brokerName: string, replicaId: number, flags: MemberFlags) =>
      changeMembers(context, flags, brokerName, { op: Op.raftRemove, body: { replicaId } }),
    );
}

/** Parses `ID@HOST:PORT`; an IPv6 address must be in brackets. */
function parseReplica(text: string): Address {
  const [, id = '', bracketed, plain, port = ''] =
    /^(\d+)@(?:\[([0-9A-Fa-f:.]+)\]|([^\s:@/[\]]+)):(\d+)$/.exec(text) ?? [];
  const host = bracketed ?? plain;
  const member = { replicaId: Number(id), host: host ?? '', port: Number(port) };
  const fits = member.replicaId >= 1 && member.replicaId <= MAX_REPLICAS && member.port >= 1 && member.port <= 0xffff;
  if (host === undefined || !fits)
    throw new InvalidArgumentError(`Write it as ID@HOST:PORT, with an id from 1 to ${MAX_REPLICAS}`);
  return member;
}

/** Describes the membership that the leader uses, to append to the group's name. */
export function membershipLine(views: readonly ReplicaView[]): string {
  const known = views.flatMap(({ status }) => (status?.voters === undefined ? [] : [status]));
  const [status] = known.toSorted(
    (a, b) => Number(b.role === 'leader') - Number(a.role === 'leader') || b.term - a.term,
  );
  if (status === undefined) return '';
  const { voters = [], learners = [], outgoing = [] } = status;
  const parts = [`voters ${voters.join(', ')}`];
  if (learners.length > 0) parts.push(`learners ${learners.join(', ')}`);
  if (outgoing.length > 0) parts.push(`until now ${outgoing.join(', ')}`);
  return `: ${parts.join('; ')}`;
}

async function changeMembers(context: Context, flags: MemberFlags, group: string, change: Change): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const { brokerName } = session.broker(group);
  const { replicaId } = change.body;
  const startMs = performance.now();
  const stop = new AbortController();
  const shown = showProgress(context, session, brokerName, change, stop.signal);
  let changed: boolean;
  try {
    changed = await untilDone(session, brokerName, change, startMs + flags.timeout * 1000);
  } finally {
    stop.abort();
    await shown;
  }
  const tookMs = Math.round(performance.now() - startMs);
  if (flags.json) return writeJson(context, { brokerName, replicaId, changed, tookMs });
  const now = change.op === Op.raftAdd ? `votes in group ${brokerName}` : `is not in group ${brokerName}`;
  write(
    context,
    changed ? `replica ${replicaId} ${now} now (${tookMs} ms)\n` : `replica ${replicaId} ${now} already\n`,
  );
}

/**
 * Waits until a leader reports that the change is done. The change is in the log, so a new leader continues it.
 * @returns whether there was anything to change
 */
async function untilDone(
  session: AdminSession,
  brokerName: string,
  { op, body }: Change,
  deadlineMs: number,
): Promise<boolean> {
  const leftMs = (): number => Math.max(1, deadlineMs - performance.now());
  try {
    const before = (await session.leader(Op.raftStatus, {}, brokerName, leftMs())).body;
    await session.leader(op, body, brokerName, leftMs());
    return isToDo(before, op, body.replicaId);
  } catch (error) {
    if (!(error instanceof CommandError && error.exit === Exit.timedOut)) throw error;
    throw new CommandError(
      Exit.timedOut,
      `the change did not finish in time; run the command again: ${error.message}`,
      { cause: error },
    );
  }
}

/** Whether the change is still to be made. */
function isToDo(
  { voters = [], learners = [], outgoing = [] }: RaftStatus,
  op: Change['op'],
  replicaId: number,
): boolean {
  if (op === Op.raftAdd) return !voters.includes(replicaId) || outgoing.length > 0;
  return [...voters, ...learners, ...outgoing].includes(replicaId);
}

/** Prints the leader's progress to stderr, one line a second. */
async function showProgress(
  context: Context,
  { core }: AdminSession,
  brokerName: string,
  change: Change,
  stop: AbortSignal,
): Promise<void> {
  const progress = new Progress(context, PROGRESS_MS);
  while (!stop.aborted) {
    // The signal ends the wait when the change is done.
    await sleep(PROGRESS_MS, undefined, { signal: stop }).catch(() => {});
    if (stop.aborted) return;
    const leader = core.router.leader(brokerName);
    const status = leader?.ready
      ? await core.ask(leader, Op.raftStatus, {}, STATUS_TIMEOUT_MS).catch(() => null)
      : null;
    if (!stop.aborted)
      progress.tick(() => (status === null ? 'waiting for a leader' : progressOf(status.body, change)));
  }
}

/** Describes the progress of a membership change from the leader's status. */
export function progressOf(
  { lastIndex, learners = [], outgoing = [], peers }: RaftStatus,
  { op, body }: Change,
): string {
  const { replicaId } = body;
  const peer = peers.find((one) => one.replicaId === replicaId);
  if (op === Op.raftRemove || outgoing.length > 0)
    return `replica ${replicaId}: waiting for a majority of the old and of the new members`;
  if (learners.includes(replicaId))
    return `replica ${replicaId} has ${grouped(peer?.matchIndex ?? 0)} of ${counted(lastIndex, 'log entry', 'log entries')}`;
  return `replica ${replicaId}: the leader cannot reach it yet; check that it is running at ${hostPort(body.host, body.port)}`;
}
