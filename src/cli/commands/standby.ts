import { type Command, Option } from 'commander';
import { CONFIG_KEYS, flagOf } from '../../config.ts';
import type { Context } from '../context.ts';
import { withArchiveFlags } from '../input/archive-flags.ts';
import { KEEP_OFFSETS } from '../input/keep-offsets.ts';
import { seconds, withClientFlags } from '../input/options.ts';
import type { PromoteFlags, RejoinFlags } from '../standby/commands.ts';
import type { ReplayFlags } from '../standby/replay.ts';
import type { SiteFlags } from '../standby/site.ts';

const load = (): Promise<typeof import('../standby/commands.ts')> => import('../standby/commands.ts');

export function register(program: Command, context: Context): void {
  const standby = program
    .command('standby')
    .description(
      'Works with one of two sites that name each other in the setting standbyOf. Like `ledgermq broker`, these commands take the settings of one of its replicas: as options, variables or --config. They use the archive and the admin ports.',
    );
  const add = (name: string, description: string): Command =>
    withSiteFlags(standby.command(name).description(description)).option('--json', 'print one JSON document');
  add(
    'status',
    'Shows for each broker group whether this site serves or follows it, and how far it is behind. After a forced promotion, it counts the messages that were lost. Exits with 1 if a planned promotion would be refused, if the site that serves would not notice one, or if a replica has a problem.',
  ).action(async (flags: SiteFlags) => (await load()).showStatus(context, flags));
  add(
    'promote',
    'Makes this site serve. The other one stops first, so nothing is lost; if it has not stopped after 30 s, it serves again. Safe to repeat.',
  )
    .option(
      '--force',
      'do not wait for the other site, and lose what it has not archived; leave out groups that are not loaded',
    )
    .option('--lose-archived', 'with --force: also lose the archived messages that this site cannot read')
    .option(...KEEP_OFFSETS)
    .option('--suspended', 'keep clients out until `ledgermq cluster resume`')
    .action(async (flags: PromoteFlags) => (await load()).promoteSite(context, flags));
  add(
    'rejoin',
    'Makes a site that was replaced follow the one that serves. Its log is set back to the promotion. On a standby, it loads a history that the other site has begun since. Safe to repeat.',
  )
    .option('--force', 'give up the messages that this site has not archived')
    .option('--timeout <seconds>', 'how long to wait for the uploads of both sites', seconds, 60)
    .action(async (flags: RejoinFlags) => (await load()).rejoinSite(context, flags));
  const replay = standby
    .command('replay')
    .description(
      'Sends the messages that the last forced promotion or take-back has lost to the site that serves. It leaves out finished jobs, and counts all that it leaves out. Safe to repeat.',
    );
  withSiteFlags(withClientFlags(replay))
    .option('--dry-run', 'only count the messages')
    .action(async (flags: ReplayFlags) => (await import('../standby/replay.ts')).replayTails(context, flags));
}

function withSiteFlags(command: Command): Command {
  command
    .option('--config <file>', 'JSON file with the settings of a replica')
    .option('--cluster-id <id>', 'this site')
    .option('--standby-of <id>', 'the other site')
    .option('--archive-url <url>', 'the archive of both sites');
  withArchiveFlags(command);
  const known = new Set(command.options.map(({ long }) => long));
  for (const flag of CONFIG_KEYS.map((key) => `--${flagOf(key)}`))
    if (!known.has(flag)) command.addOption(new Option(`${flag} <value>`).hideHelp());
  return command;
}
