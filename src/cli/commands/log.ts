import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { OUTPUT_FLAG, withSourceFlags } from '../input/source-flags.ts';
import { typedPath } from '../input/typed-path.ts';
import type { InspectFlags } from '../messages/inspect.ts';
import type { SalvageFlags } from '../messages/salvage.ts';

const SOURCE = ['<source>', 'data directory of a stopped replica, or an archive'] as const;

export function register(program: Command, context: Context): void {
  const log = program
    .command('log')
    .description('Reads the log of a stopped replica or of an archive. Needs no broker and changes nothing.');
  withSourceFlags(
    log
      .command('inspect')
      .description('Verifies a log, and shows its segments, terms, topics and damage. Exits with 1 if it is damaged.'),
  )
    .argument(...SOURCE)
    .option('--json', 'print one JSON document, with the offsets of all queues')
    .action(async (source: string, flags: InspectFlags) =>
      (await import('../messages/inspect.ts')).inspectSource(context, source, flags),
    );
  withSourceFlags(
    log
      .command('salvage')
      .description(
        'Prints all messages that are left in a damaged log as JSON lines, and those that wait for their time. Messages that consumers may never have seen are marked "uncertain". Exits with 1 if it has met damage.',
      ),
  )
    .argument(...SOURCE)
    .option('--topic <topic>', 'only this topic')
    .option(...OUTPUT_FLAG, typedPath)
    .action(async (source: string, flags: SalvageFlags) =>
      (await import('../messages/salvage.ts')).salvageSource(context, source, flags),
    );
}
