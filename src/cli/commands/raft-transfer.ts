import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { transferOnce } from '../../client/admin/leadership.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { Op } from '../../protocol/operations.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { CommandError, type Context, Exit, usageError } from '../context.ts';
import { type ClientFlags, integer, seconds, withClientFlags } from '../input/options.ts';
import { write, writeJson } from '../output/output.ts';

const DEFAULT_TIMEOUT_S = 15;
const STATUS_TIMEOUT_MS = 3000;
const RETRY_MS = 100;

interface TransferFlags extends ClientFlags {
  readonly group?: string;
  readonly to: number;
  readonly from?: number;
  readonly timeout: number;
}

export function registerTransfer(raft: Command, context: Context): void {
  withClientFlags(
    raft.command('transfer').description('Transfers leadership to another replica. Clients can send meanwhile.'),
  )
    .option('--group <brokerName>', 'broker group; not needed if there is only one')
    .option('--to <replicaId>', 'the new leader; 0 = the follower with the most complete log', integer(0, 65_535), 0)
    .option(
      '--from <replicaId>',
      'replica to take leadership from, for example before you stop it; does nothing if it is not the leader',
      integer(1, 65_535),
    )
    .option(
      '--timeout <seconds>',
      'with --from: how long to retry if no other replica can take over',
      seconds,
      DEFAULT_TIMEOUT_S,
    )
    .action((flags: TransferFlags) =>
      flags.from === undefined ? transfer(context, flags) : transferFrom(context, flags, flags.from),
    );
}

async function transfer(context: Context, flags: TransferFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const { brokerName } = session.onlyBroker(flags.group);
  const startMs = performance.now();
  const target = await transferOnce((request) => session.leader(Op.raftTransfer, request, brokerName), flags.to);
  const tookMs = Math.round(performance.now() - startMs);
  // With --to 0 the broker chooses the new leader. Its followers report which one it is.
  const views = target === 0 ? await session.replicas(brokerName) : [];
  const leader = target || (views.find((view) => view.status?.role === 'leader')?.replicaId ?? 0);
  if (flags.json) writeJson(context, { brokerName, leader, tookMs });
  else
    write(context, `replica ${leader === 0 ? '(not known yet)' : leader} leads group ${brokerName} (${tookMs} ms)\n`);
}

/**
 * Implements `--from`, for hooks that run before a replica stops. Asks only that replica, so it is safe to repeat, even
 * with no leader.
 */
async function transferFrom(context: Context, flags: TransferFlags, from: number): Promise<void> {
  const startMs = performance.now();
  const deadlineMs = startMs + flags.timeout * 1000;
  using session = await AdminSession.open(context, flags);
  const { brokerName, replicas } = session.onlyBroker(flags.group);
  const endpoint = replicas.find((replica) => replica.replicaId === from)?.endpoint;
  if (endpoint === undefined) throw usageError(`--from: group ${brokerName} has no replica ${from}`);
  let led = false;
  for (;;) {
    const leader = await handOver(session, endpoint, flags.to, deadlineMs).catch((error: unknown) => {
      if (performance.now() < deadlineMs && error instanceof LedgerError) return 'again' as const;
      throw new CommandError(
        Exit.timedOut,
        `replica ${from} still leads group ${brokerName}: ${(error as Error).message}`,
      );
    });
    if (leader !== 'leads' && leader !== 'again') {
      const changed = led;
      const tookMs = Math.round(performance.now() - startMs);
      if (flags.json) writeJson(context, { brokerName, from, leader, changed, tookMs });
      else if (leader === 'alone') write(context, `replica ${from} is the only voter of group ${brokerName}\n`);
      else
        write(
          context,
          `replica ${from} does not lead group ${brokerName}${changed ? ` any more (${tookMs} ms)` : ''}\n`,
        );
      return;
    }
    led ||= leader === 'leads';
    await sleep(RETRY_MS);
  }
}

/**
 * @returns 'leads' if it was asked to hand over; 'alone' if it is the only voter; if it is not leader, the leader it
 * knows, 0 = none
 */
async function handOver(
  { core }: AdminSession,
  endpoint: string,
  to: number,
  deadlineMs: number,
): Promise<number | 'leads' | 'alone'> {
  const leftMs = (atMostMs: number): number => Math.max(1, Math.min(atMostMs, deadlineMs - performance.now()));
  const { body: status } = await core.askReplica(endpoint, Op.raftStatus, {}, leftMs(STATUS_TIMEOUT_MS));
  if (status.role !== 'leader') return status.leader;
  if (status.voters?.length === 1) return 'alone';
  await core.askReplica(endpoint, Op.raftTransfer, { target: to }, leftMs(STATUS_TIMEOUT_MS));
  return 'leads';
}
