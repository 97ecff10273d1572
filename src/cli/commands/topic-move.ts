import type { Command } from 'commander';
import { counted } from '../../base/counted.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { changeInterruptibly } from '../connection/interruptible-topics.ts';
import type { Context } from '../context.ts';
import { type ClientFlags, withClientFlags } from '../input/options.ts';
import { CarryReport } from '../output/carry-report.ts';
import { note, write, writeJson } from '../output/output.ts';
import { reportGroups } from '../output/topic-report.ts';

interface MoveFlags extends ClientFlags {
  readonly to: string;
}

export function registerMove(topic: Command, context: Context): void {
  withClientFlags(
    topic
      .command('move')
      .description(
        'Moves a job queue to another broker group, with its settings, schedules, delayed jobs and keys. Workers finish the due jobs where they are. Safe to repeat.',
      )
      .argument('<topic>')
      .requiredOption('--to <brokerName>', 'the broker group that stores its jobs from now on'),
  ).action((name: string, flags: MoveFlags) => move(context, name, flags));
}

async function move(context: Context, topic: string, flags: MoveFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const { to } = flags;
  session.broker(to);
  const report = new CarryReport(context);
  const groups = reportGroups(
    context,
    await changeInterruptibly(context, session, (topics) => topics.move(topic, to, report.listener)),
  );

  const moved = {
    schedules: report.schedules.length,
    delayedJobs: report.total('delayedJobs'),
    keys: report.total('keys'),
  };
  const left = { unfinishedJobs: report.total('unfinished'), delayedJobs: report.total('delayedLeft') };
  if (flags.json) return writeJson(context, { topic, to, groups, moved, left });
  const counts = `${counted(moved.schedules, 'schedule')} and ${counted(moved.delayedJobs, 'delayed job')}`;
  write(context, `${topic} lives in ${to}: moved ${counts}; deduplication keys stay taken\n`);
  for (const { from, unfinished } of report.done)
    if (unfinished > 0) note(context, `workers still finish ${counted(unfinished, 'job')} in ${from}`);
}
