import type { Command } from 'commander';
import type { Disagreement } from '../../client/admin/stored-settings.ts';
import { causeWithCommand } from '../../dashboard/texts/health-texts.ts';
import { type Context, Exit } from '../context.ts';
import { type ClientFlags, withClientFlags } from '../input/options.ts';
import { formatTable, write, writeJson } from '../output/output.ts';
import { calmText, problemsText } from '../output/problems-text.ts';

export function registerCheck(cluster: Command, context: Context): void {
  const description = [
    'Looks for problems, like the overview of the dashboard: leaders, replicas, shared machines and zones, disks, refused and slow sends, quotas, transactions, filters, workers that do not acknowledge, job queues and streams in trouble, lag, old backlogs, topics that no group reads or that were created twice, messages and results lost to retention, and dead letters that are new or older than a week.',
    'It also compares the quotas, retentions and group controls of the broker groups.',
    'The exit code is 1 if there is a problem.',
  ];
  withClientFlags(cluster.command('check').description(description.join('\n'))).action((flags: ClientFlags) =>
    check(context, flags),
  );
}

function problemOf({ name, text }: Disagreement): Record<'kind' | 'severity' | 'title' | 'object' | 'remedy', string> {
  const remedy = `${text} Set it again, or remove it: that reaches all broker groups.`;
  return { kind: 'settingsDiffer', severity: 'warning', title: 'Broker groups disagree', object: name, remedy };
}

async function check(context: Context, flags: ClientFlags): Promise<void> {
  const { PageAnswers } = await import('./page-answers.ts');
  using answers = await PageAnswers.open(context, flags);
  await answers.readBacklogs();
  // A script may pass on a single row, so each row of the JSON states its whole cause.
  const overview = await answers.of('overview', flags.json ? { causes: 'whole' } : {});
  const { advice = [], unlisted, watched, brokerGroups, failed } = overview;
  const toWatch = overview.toWatch.map((row) => ({ ...row, cause: causeWithCommand(row) }));
  const problems = [...overview.problems, ...(await answers.disagreements(failed)).map(problemOf)];
  answers.endWith(overview);
  if (problems.length > 0) context.exit = Exit.failed;
  if (flags.json) {
    const found = problems.map(({ kind, severity, object, remedy }) => ({ kind, severity, object, remedy }));
    return writeJson(context, {
      problems: found,
      ...(unlisted !== undefined && { unlistedProblems: unlisted }),
      ...(advice.length > 0 && { advice }),
      groupsBehind: toWatch,
      groupsBehindCount: watched,
      brokerGroups,
      failed,
    });
  }
  if (problems.length === 0) write(context, calmText(overview));
  write(context, problemsText(problems, overview));

  const rows = brokerGroups.map(({ brokerName, leader, votersUp, voters, diskUsed, sends }) => [
    brokerName,
    leader,
    votersUp === 0 ? 'none' : `${votersUp}/${voters}`,
    diskUsed === null ? null : Math.round(diskUsed * 100),
    sends?.count ?? null,
    sends?.p99Ms || null,
    sends?.refused.map(({ code, count }) => `${count} ${code}`).join(', ') ?? null,
  ]);
  write(
    context,
    `\n${formatTable(['group', 'leader', 'voters', 'disk %', 'sends in 5 min', 'p99 ms', 'refused'], rows)}`,
  );
}
