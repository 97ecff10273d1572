import type { Command } from 'commander';
import { counted } from '../../base/counted.ts';
import { jobTimes } from '../../client/admin/job-times.ts';
import type { TimeSpread } from '../../client/admin/job-times-types.ts';
import { jobTimeText } from '../../dashboard/texts/time-texts.ts';
import { AdminSession } from '../connection/admin-session.ts';
import type { Context } from '../context.ts';
import { type ClientFlags, withClientFlags } from '../input/options.ts';
import { endWith, failedGroups } from '../output/failed-groups.ts';
import { formatTable, note, write, writeJson } from '../output/output.ts';

type TimesFlags = ClientFlags & { readonly topic?: string };

const HEADER = ['tag', 'jobs', 'waited median', 'p95', 'max', 'ran median', 'p95', 'max'];

export function registerTimes(group: Command, context: Context): void {
  withClientFlags(
    group
      .command('times')
      .description('Shows for each tag how long the last 10,000 finished jobs have waited and run.'),
  )
    .argument('<group>')
    .option('--topic <topic>', "topic of the jobs (default: the group's name)")
    .action((name: string, flags: TimesFlags) => times(context, name, flags));
}

const cellsOf = ({ median, p95, max }: TimeSpread): string[] => [median, p95, max].map(jobTimeText);

async function times(context: Context, group: string, flags: TimesFlags): Promise<void> {
  const { topic = group } = flags;
  using session = await AdminSession.open(context, flags);
  const { sinceMs, tags, failed } = await jobTimes(session.port, group, topic);
  endWith(context, failed);
  if (flags.json) return writeJson(context, { group, topic, sinceMs, tags, failed: failedGroups(failed) });
  if (sinceMs === null) return note(context, 'found no finished job');

  const total = tags.reduce((sum, { jobs }) => sum + jobs, 0);
  const rows = tags.map(({ tag = null, jobs, waitedMs, durationMs }) => [
    tag,
    jobs,
    ...cellsOf(waitedMs),
    ...cellsOf(durationMs),
  ]);
  write(context, `${group}: ${counted(total, 'job')} of ${topic}, finished since ${new Date(sinceMs).toISOString()}\n`);
  write(context, formatTable(HEADER, rows));
}
