import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { withClientFlags } from '../input/options.ts';
import { AGAIN_FLAG, NEW_IDS_FLAG, OUTPUT_FLAG, withSelectionFlags, withSourceFlags } from '../input/source-flags.ts';
import { typedPath } from '../input/typed-path.ts';
import type { ExportFlags } from '../messages/export.ts';
import type { ImportFlags } from '../messages/import.ts';

/** The commands that move messages between topics and files of JSON lines. */
export function registerTransfer(message: Command, context: Context): void {
  const exporting = withClientFlags(
    message
      .command('export')
      .description('Prints the messages of a topic as JSON lines, each queue in order. No consumer group is changed.'),
    'has no effect: the output is always JSON',
  )
    .argument('<topic>')
    .option('--from <source>', 'read the data directory of a stopped replica, or an archive, instead of the cluster')
    .option(...OUTPUT_FLAG, typedPath);
  withSourceFlags(withSelectionFlags(exporting, context)).action(async (topic: string, flags: ExportFlags) =>
    (await import('../messages/export.ts')).exportTopic(context, topic, flags),
  );
  withClientFlags(
    message
      .command('import')
      .description(
        'Stores JSON lines as messages, with their ids, born times and order. Safe to repeat: an interrupted import continues, and a finished one stores nothing.',
      ),
  )
    .argument('<topic>')
    .argument(
      '<file>',
      'lines as "message export" prints them, at least {"body":"text"}; - for standard input',
      typedPath,
    )
    .option(...NEW_IDS_FLAG)
    .option(...AGAIN_FLAG)
    .option('--progress-file <file>', 'where the progress is recorded (default: FILE.progress)', typedPath)
    .action(async (topic: string, file: string, flags: ImportFlags) =>
      (await import('../messages/import.ts')).importLines(context, topic, file, flags),
    );
}
