import type { Command } from 'commander';
import { clusterStatusAt, type ReplicaView, replicasOf } from '../../client/admin/replicas.ts';
import { Op } from '../../protocol/operations.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import { type ClientFlags, integer, withClientFlags } from '../input/options.ts';
import { endWith } from '../output/failed-groups.ts';
import { listText } from '../output/list-text.ts';
import { note, write, writeJson } from '../output/output.ts';

interface UpgradeFlags extends ClientFlags {
  readonly group?: string;
  readonly level: number;
}

/** `ledgermq cluster upgrade`: to run when all replicas of a group run the new release. */
export function registerUpgrade(cluster: Command, context: Context): void {
  withClientFlags(
    cluster
      .command('upgrade')
      .description(
        'Raises the feature level of the broker groups. After that, an older release cannot open their data.',
      ),
  )
    .option('--group <brokerName>', 'broker group (default: all)')
    .option(
      '--level <number>',
      'the new feature level; 0 = the highest, which all replicas must support',
      integer(0, 65_535),
      0,
    )
    .action((flags: UpgradeFlags) => upgrade(context, flags));
}

async function upgrade(context: Context, flags: UpgradeFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const brokers = flags.group === undefined ? session.brokers : [session.broker(flags.group)];
  // Unlike Raft's status, this one needs no further permission.
  const newest = flags.level === 0 ? commonLevelOf(await replicasOf(session.core, brokers, clusterStatusAt)) : 0;

  const groups: { brokerName: string; featureLevel: number | null; error: string | null }[] = [];
  for (const { brokerName } of brokers) {
    try {
      // With level 0, a leader that has not heard from a replica would stay at its level and report success.
      const { body } = await session.leader(Op.featureLevelRaise, { level: flags.level || newest }, brokerName);
      groups.push({ brokerName, featureLevel: body.featureLevel, error: null });
    } catch (error) {
      groups.push({ brokerName, featureLevel: null, error: (error as Error).message });
      context.exit = Exit.failed;
    }
  }
  if (flags.group === undefined) endWith(context, session.absent);
  if (flags.json) return writeJson(context, { groups });
  for (const { brokerName, featureLevel, error } of groups) {
    if (error === null) write(context, `group ${brokerName} is at feature level ${featureLevel}\n`);
    else note(context, `group ${brokerName}: ${error}`);
  }
}

/**
 * The highest level that the replicas support, as far as they answer; 0 if none does.
 * @throws CommandError if they differ: a raise of some groups would close the way back, and not finish the upgrade
 */
function commonLevelOf(replicas: readonly ReplicaView[]): number {
  const newest = Math.max(0, ...replicas.map(({ status }) => status?.newestFeatureLevel ?? 0));
  const older = replicas.filter(({ status }) => status !== null && (status.newestFeatureLevel ?? 0) < newest);
  if (older.length === 0) return newest;

  const names = listText(older.map(({ replicaId, brokerName }) => `replica ${replicaId} of group ${brokerName}`));
  const cause = `no level was raised, because these replicas run a release without feature level ${newest}: ${names}`;
  throw new CommandError(Exit.failed, `${cause}. Upgrade them first, or raise another broker group with --group`);
}
