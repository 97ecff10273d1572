import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { withClientFlags } from '../input/options.ts';
import { AGAIN_FLAG, NEW_IDS_FLAG, withSelectionFlags, withSourceFlags } from '../input/source-flags.ts';
import { timeOption } from '../input/times.ts';
import { typedPath } from '../input/typed-path.ts';
import type { ReplayFlags } from '../messages/replay.ts';

export function registerReplay(archive: Command, context: Context): void {
  const replay = withClientFlags(
    archive
      .command('replay')
      .description(
        'Sends archived messages of a topic to a cluster again, with their ids and order. An interrupted replay continues without duplicates, and a finished one is refused.\nTo bring back a deleted topic: replay TOPIC --from URL --create --groups --waiting',
      ),
  )
    .argument('<topic>')
    .requiredOption('--from <source>', 'an archive, or the data directory of a stopped replica')
    .option('--into <topic>', 'topic that gets the messages (with --create, default: the same name)')
    .option(
      '--create',
      'create that topic with the archived definition, retention, schedules and limits; it can be read when the replay is complete',
    )
    .option('--groups', 'with --create: consumer groups continue where they were')
    .option('--waiting', 'also the messages that were not due yet, or were held up by an open transaction')
    .option(
      '--waiting-since <time>',
      'like --waiting, but only those that were sent at or after this time',
      timeOption(context, 'past'),
    )
    .option(...NEW_IDS_FLAG)
    .option(...AGAIN_FLAG)
    .option('--progress-file <file>', 'where the progress is recorded (default: replay-TOPIC.progress)', typedPath);
  withSourceFlags(withSelectionFlags(replay, context)).action(async (topic: string, flags: ReplayFlags) =>
    (await import('../messages/replay.ts')).replayTopic(context, topic, flags),
  );
}
