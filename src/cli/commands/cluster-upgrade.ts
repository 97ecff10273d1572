import type { Command } from 'commander';
import { Op } from '../../protocol/operations.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { type Context, Exit } from '../context.ts';
import { type ClientFlags, integer, withClientFlags } from '../input/options.ts';
import { endWith } from '../output/failed-groups.ts';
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
      'the new feature level; 0 = the highest that all replicas of the group support',
      integer(0, 65_535),
      0,
    )
    .action((flags: UpgradeFlags) => upgrade(context, flags));
}

async function upgrade(context: Context, flags: UpgradeFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const brokers = flags.group === undefined ? session.brokers : [session.broker(flags.group)];
  const groups: { brokerName: string; featureLevel: number | null; error: string | null }[] = [];
  for (const { brokerName } of brokers) {
    try {
      const { body } = await session.leader(Op.featureLevelRaise, { level: flags.level }, brokerName);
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
