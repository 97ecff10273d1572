import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { BEHIND_MS, isChecking, leadersOf } from '../../dashboard/readings/archive.ts';
import { Op } from '../../protocol/operations.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import { withArchiveFlags } from '../input/archive-flags.ts';
import { type ClientFlags, seconds, withClientFlags } from '../input/options.ts';
import { showTime } from '../input/times.ts';
import { endWith } from '../output/failed-groups.ts';
import { noteFailure } from '../output/failure.ts';
import { formatTable, grouped, note, Progress, write, writeJson } from '../output/output.ts';
import { FROM_FLAG, type ObjectFlags, showHistories } from './archive-objects.ts';

interface SyncFlags extends ClientFlags {
  readonly timeout: number;
}

const POLL_MS = 100;
/** How long `status` waits for a new leader's first check. */
const FIRST_CHECK_MS = 3_000;

/** `archive status` and `archive sync`, which ask the leaders. */
export function registerLeaders(archive: Command, context: Context): void {
  const status = archive
    .command('status')
    .description(
      'Shows how far the archive of each broker group is behind. With --from, it reads the archive instead, and shows its histories with the times that can be restored. Exits with 1 if an archive fails, is five minutes behind, or lacks objects. Leaders look for missing objects hourly and at `archive sync`; --from looks now.',
    );
  withArchiveFlags(withClientFlags(status).option(...FROM_FLAG)).action(
    ({ from, ...flags }: ClientFlags & Partial<ObjectFlags>) =>
      from === undefined ? showLeaders(context, flags) : showHistories(context, { from, ...flags }),
  );
  withClientFlags(
    archive
      .command('sync')
      .description('Waits until everything that was acknowledged before the call can be restored.'),
  )
    .option('--timeout <seconds>', 'how long to wait', seconds, 600)
    .action((flags: SyncFlags) => sync(context, flags));
}

async function showLeaders(context: Context, flags: ClientFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const deadlineMs = performance.now() + FIRST_CHECK_MS;
  let leaders = leadersOf(await session.replicas());
  while ([...leaders.values()].some(isChecking) && performance.now() < deadlineMs) {
    await sleep(POLL_MS);
    leaders = leadersOf(await session.replicas());
  }
  const groups = session.brokers.map(({ brokerName }) => {
    const leader = leaders.get(brokerName);
    const error = leader ? 'its leader has no setting archiveUrl, or has just been elected' : 'it has no leader';
    return { brokerName, history: null, lagMs: null, lagBytes: null, gaps: null, error, ...leader?.archive };
  });
  const rows = groups.map((group) => [
    group.brokerName,
    group.history,
    group.lagMs,
    group.lagBytes,
    group.gaps,
    group.checkAgeMs ?? null,
  ]);
  if (flags.json) writeJson(context, { groups });
  else write(context, formatTable(['group', 'history', 'lag ms', 'lag bytes', 'gaps', 'checked ms ago'], rows));
  endWith(context, session.absent);
  for (const { brokerName, error, lagMs, checkAgeMs } of groups) {
    if (error !== '') noteFailure(context, `group ${brokerName}: ${error}`);
    else if ((lagMs ?? 0) > BEHIND_MS)
      noteFailure(context, `group ${brokerName}: the archive is more than five minutes behind`);
    else if (isChecking(leaders.get(brokerName)))
      noteFailure(
        context,
        `group ${brokerName}: its leader has not checked the archive for lost objects yet; "archive sync" waits for that`,
      );
    else if (checkAgeMs === undefined)
      note(context, `group ${brokerName}: its leader's release does not check for lost objects; --from does`);
  }
}

async function sync(context: Context, flags: SyncFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const progress = new Progress(context, 2_000);
  const deadlineMs = performance.now() + 1_000 * flags.timeout;
  const syncGroup = async (brokerName: string): Promise<{ brokerName: string; history: string; logTimeMs: number }> => {
    for (let logTimeMs = 0; ; await sleep(POLL_MS)) {
      const { body } = await session.leader(Op.archiveSync, { logTimeMs }, brokerName);
      const { history = '', lagBytes = 0, error = '' } = body.progress ?? {};
      logTimeMs = Math.max(logTimeMs, body.logTimeMs);
      if (body.isDone) return { brokerName, history, logTimeMs };
      const state = `group ${brokerName}: ${error || `${grouped(lagBytes)} bytes are left`}`;
      if (performance.now() >= deadlineMs)
        throw new CommandError(Exit.timedOut, `not archived within ${flags.timeout} s; ${state}`);
      progress.tick(() => state);
    }
  };
  endWith(context, session.absent);
  const groups = await Promise.all(session.brokers.map(({ brokerName }) => syncGroup(brokerName)));
  if (flags.json) return writeJson(context, { groups });
  for (const { brokerName, logTimeMs } of groups)
    write(context, `group ${brokerName} is archived until ${showTime(logTimeMs)}\n`);
}
