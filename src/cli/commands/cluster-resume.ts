import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import type { Suspension } from '../../protocol/operations/archive.ts';
import { Op } from '../../protocol/operations.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { CommandError, type Context, Exit, exitOf, usageError } from '../context.ts';
import { KEEP_OFFSETS } from '../input/keep-offsets.ts';
import { type ClientFlags, seconds, withClientFlags } from '../input/options.ts';
import { showTime } from '../input/times.ts';
import { endWith } from '../output/failed-groups.ts';
import { grouped, note, Progress, write, writeJson } from '../output/output.ts';

interface ResumeFlags extends ClientFlags {
  readonly group?: string;
  readonly force?: boolean;
  readonly takeBack?: boolean;
  readonly keepOffsets?: boolean;
  readonly timeout: number;
}

interface GroupStatus {
  readonly brokerName: string;
  readonly held: Suspension | null;
  readonly isSuperseded: boolean;
}

const POLL_MS = 250;

export function registerResume(cluster: Command, context: Context): void {
  withClientFlags(
    cluster
      .command('resume')
      .description(
        'Resumes the broker groups that `archive restore` left suspended, when all replicas have copied the log. Clients can then send and consume, overdue delayed messages are delivered, and open transactions are checked. Safe to repeat.',
      ),
  )
    .option('--group <brokerName>', 'broker group (default: all)')
    .option('--force', 'do not wait for replicas that are still missing')
    .option(
      '--take-back',
      'resume the groups that a standby has replaced, because that site is gone; it stops if it returns',
    )
    .option(KEEP_OFFSETS[0], `with --take-back: ${KEEP_OFFSETS[1]}`)
    .option('--timeout <seconds>', 'how long to wait for them', seconds, 600)
    .action((flags: ResumeFlags) => resume(context, flags));
}

async function resume(context: Context, flags: ResumeFlags): Promise<void> {
  if (flags.keepOffsets && !flags.takeBack)
    throw usageError(
      '--keep-offsets needs --take-back. After a restore or a promotion it is too late: give it to that command',
    );
  using session = await AdminSession.open(context, flags);
  const leaders = await untilComplete(context, session, flags);
  const superseded = leaders.filter(({ isSuperseded }) => isSuperseded).map(({ brokerName }) => brokerName);
  if (superseded.length > 0 && !flags.takeBack)
    throw new CommandError(
      Exit.failed,
      `nothing was resumed: the other site has replaced broker group ${superseded.join(', ')}. To follow it, run \`ledgermq standby rejoin\`. If it is gone, add --take-back: what it has stored since its promotion is then lost`,
    );
  const groups = [];
  for (const { brokerName, held, isSuperseded } of leaders) {
    const request = { isCheck: false, takesBack: isSuperseded, keepsOffsets: flags.keepOffsets === true };
    const { overdue } = (await session.leader(Op.clusterResume, request, brokerName)).body;
    groups.push({
      brokerName,
      resumed: held !== null || isSuperseded,
      restoredToMs: held?.restoredToMs ?? null,
      overdue,
    });
    if (isSuperseded && !flags.json)
      write(context, `group ${brokerName} serves again; restart the clients that have used the other site\n`);
    if (flags.json || isSuperseded) continue;
    const due = overdue
      ? `; overdue delayed messages and retries, which are delivered at once: ${grouped(overdue)}`
      : '';
    write(
      context,
      `group ${brokerName} ${held === null ? 'is not suspended' : `resumed from ${showTime(held.restoredToMs)}`}${due}\n`,
    );
  }
  if (flags.group === undefined) endWith(context, session.absent);
  if (flags.json) writeJson(context, { groups });
  const times = groups.flatMap(({ restoredToMs }) => restoredToMs ?? []);
  const apartMs = Math.max(...times) - Math.min(...times);
  if (apartMs > 0)
    note(
      context,
      `the groups' last entries are ${apartMs} ms apart: a consumer that sends to another group may have to go back that far`,
    );
}

/** Waits until each group has a leader that has replayed its log, and all its replicas. */
async function untilComplete(context: Context, session: AdminSession, flags: ResumeFlags): Promise<GroupStatus[]> {
  const progress = new Progress(context, 5_000);
  const deadlineMs = performance.now() + 1_000 * flags.timeout;
  const brokers = flags.group === undefined ? session.brokers : [session.broker(flags.group)];
  for (;;) {
    const leaders: GroupStatus[] = [];
    const waits: string[] = [];
    for (const { brokerName } of brokers) {
      const leader = await readyLeader(session, brokerName);
      const missing = flags.force ? [] : (leader?.held?.missing ?? []);
      if (leader === null) waits.push(`group ${brokerName} has no leader, or is replaying its log`);
      else leaders.push(leader);
      if (missing.length > 0)
        waits.push(
          `group ${brokerName} waits for replica ${missing.join(', ')}, which must start with an empty directory`,
        );
    }
    if (waits.length === 0) return leaders;
    if (performance.now() >= deadlineMs)
      throw new CommandError(Exit.timedOut, `nothing was resumed: ${waits.join('; ')}`);
    progress.tick(() => waits.join('; '));
    await sleep(POLL_MS);
  }
}

/** @returns null while the group has no leader that is ready */
async function readyLeader(session: AdminSession, brokerName: string): Promise<GroupStatus | null> {
  try {
    const { held, isSuperseded = false } = (await session.leader(Op.clusterResume, { isCheck: true }, brokerName)).body;
    return { brokerName, held, isSuperseded };
  } catch (error) {
    if (exitOf(error) === Exit.timedOut) return null;
    throw error;
  }
}
