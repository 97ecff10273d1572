import type { Command } from 'commander';
import { counted } from '../../base/counted.ts';
import { printable } from '../../base/printable.ts';
import { refusedText } from '../../dashboard/diagnosis/evidence-texts.ts';
import type { Context } from '../context.ts';
import { type ClientFlags, withClientFlags } from '../input/options.ts';
import { formatTable, note, write, writeJson } from '../output/output.ts';

export function registerActivity(topic: Command, context: Context): void {
  const description =
    'Shows how many messages a topic gets per second, and the consumer groups that read it. --json has the rates of the last hour.';
  withClientFlags(topic.command('activity').description(description))
    .argument('<topic>')
    .action((name: string, flags: ClientFlags) => activity(context, name, flags));
}

async function activity(context: Context, topic: string, flags: ClientFlags): Promise<void> {
  const { PageAnswers } = await import('./page-answers.ts');
  using answers = await PageAnswers.open(context, flags);
  await answers.readBacklogs();
  const page = await answers.of('topic', { topic });
  answers.endWith(page);
  const { messages, groups, history, delayed, refusals, failed } = page;
  const mayHaveMoreGroups = page.hasMoreGroups ?? page.mayHaveMoreGroups;
  if (mayHaveMoreGroups) note(context, 'further consumer groups may read the topic: these have the largest lag');
  const messagesPerS = history?.series[0]?.values.at(-1) ?? null;
  if (flags.json)
    return writeJson(context, {
      topic,
      messages,
      messagesPerS,
      groups,
      mayHaveMoreGroups,
      history,
      delayed,
      refusals,
      failed,
    });
  write(
    context,
    `${topic}: ${counted(messages, 'message')} stored${messagesPerS === null ? '' : `, ${messagesPerS.toFixed(1)} per second`}\n`,
  );
  if (delayed.messages > 0) write(context, `delayed: ${delayed.isComplete ? '' : 'at least '}${delayed.messages}\n`);
  for (const row of refusals) write(context, `${printable(refusedText(row))}\n`);
  const rows = (groups ?? []).map(({ group, members, lag, oldestMs }) => [
    group,
    members,
    lag,
    oldestMs === null ? null : Math.round(oldestMs / 1_000),
  ]);
  write(context, formatTable(['consumer group', 'members', 'lag', 'age s'], rows));
}
