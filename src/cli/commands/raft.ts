import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import type { ReplicaView } from '../../client/admin/replicas.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { type Context, Exit } from '../context.ts';
import { type ClientFlags, withClientFlags } from '../input/options.ts';
import { noteFailure } from '../output/failure.ts';
import { formatTable, write, writeJson } from '../output/output.ts';
import { absenceOf, noteUnverified } from '../output/unverified-replicas.ts';
import { membershipLine, registerMembers } from './raft-members.ts';
import { registerRecover } from './raft-recover.ts';
import { registerTransfer } from './raft-transfer.ts';

interface RaftFlags extends ClientFlags {
  readonly group?: string;
}

/** An election or a transfer of leadership that ends within this time is no failure. */
const ELECTION_MS = 2_000;
const POLL_MS = 100;

const lacksLeader = (views: readonly ReplicaView[]): boolean =>
  views.some((view) => view.status !== null) && !views.some((view) => view.status?.role === 'leader');

export function register(program: Command, context: Context): void {
  const raft = program.command('raft').description('Manages the replicas of a broker group.');
  withClientFlags(
    raft
      .command('status')
      .description(
        'Shows the replicas of a broker group. The command asks each replica for its own state. Exit code 1 if no leader answers.',
      ),
  )
    .option('--group <brokerName>', 'broker group; not needed if there is only one')
    .action((flags: RaftFlags) => status(context, flags));
  registerMembers(raft, context);
  registerRecover(raft, context);
  registerTransfer(raft, context);
}

async function status(context: Context, flags: RaftFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const { brokerName } = session.onlyBroker(flags.group);
  const deadlineMs = performance.now() + ELECTION_MS;
  let views = await session.replicas(brokerName);
  while (lacksLeader(views) && performance.now() < deadlineMs) {
    await sleep(POLL_MS);
    views = await session.replicas(brokerName);
  }
  if (lacksLeader(views)) noteFailure(context, `no leader of broker group ${brokerName} answers`);
  if (views.every((view) => view.status === null)) context.exit = Exit.unreachable;
  noteUnverified(context, views);
  if (flags.json) {
    const replicas = views.map(({ replicaId, endpoint, status: found }) => ({
      ...found,
      replicaId,
      endpoint,
      reachable: found !== null,
    }));
    return writeJson(context, { brokerName, replicas });
  }
  const header = ['replica', 'role', 'term', 'leader', 'first', 'last', 'durable', 'commit', 'applied', 'start', 'end'];
  const rows = views.map((view) => {
    const { replicaId, status: found } = view;
    return found === null
      ? [replicaId, absenceOf(view), null, null, null, null, null, null, null, null, null]
      : [
          replicaId,
          found.role,
          found.term,
          found.leader,
          found.firstIndex,
          found.lastIndex,
          found.durableIndex,
          found.commitIndex,
          found.appliedIndex,
          found.startPosition,
          found.endPosition,
        ];
  });
  write(context, `group ${brokerName}${membershipLine(views)}\n${formatTable(header, rows)}`);
}
