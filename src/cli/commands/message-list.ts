import type { Command } from 'commander';
import type { ConsumedBy } from '../../dashboard/api/messages.ts';
import { stateText } from '../../dashboard/texts/job-texts.ts';
import type { JobState } from '../../protocol/operations/jobs.ts';
import { type Context, usageError } from '../context.ts';
import { type ClientFlags, integer, withClientFlags } from '../input/options.ts';
import { TIME_FORMS, timeOption } from '../input/times.ts';
import { formatTable, note, write, writeJson } from '../output/output.ts';

interface ListFlags extends ClientFlags {
  readonly brokerGroup?: string;
  readonly queue?: number;
  readonly from?: number;
  readonly to?: number;
  readonly cursor?: string;
}

export function registerList(message: Command, context: Context): void {
  withClientFlags(message.command('list'))
    .description(
      'Lists the 50 newest messages of a topic, and their state in each consumer group. `message status` shows the details.',
    )
    .argument('<topic>')
    .option('--broker-group <brokerName>', 'with --queue: broker group of the queue')
    .option('--queue <id>', 'only this queue', integer(0, 65_535))
    .option('--from <time>', `only messages stored at or after this time: ${TIME_FORMS}`, timeOption(context, 'past'))
    .option(
      '--to <time>',
      'only messages stored at or before this time; a time without seconds means second 00',
      timeOption(context),
    )
    .option('--cursor <text>', 'start of the page, as printed at the end of the previous page (`next` with --json)')
    .action((topic: string, flags: ListFlags) => list(context, topic, flags));
}

/**
 * @param jobs missing if the brokers cannot tell them. Then only the group's offset says whether it has passed the
 * message
 */
export function stateOf({ group, state, before }: ConsumedBy, jobs: readonly JobState[] = []): string {
  const job = jobs.find((each) => each.group === group);
  if (job === undefined || (job.state === 'unknown' && job.reason === undefined))
    return state === 'waiting' ? `not committed, behind ${before}` : state;
  return job.before === undefined ? stateText(job) : `waiting behind ${job.before}`;
}

async function list(context: Context, topic: string, flags: ListFlags): Promise<void> {
  const { brokerGroup, queue, from, to, cursor } = flags;
  if ((brokerGroup === undefined) !== (queue === undefined))
    throw usageError('give both --broker-group and --queue, or neither');
  const { PageAnswers } = await import('./page-answers.ts');
  using answers = await PageAnswers.open(context, flags);
  await answers.readBacklogs();
  const page = await answers.of('messages', {
    topic,
    queue: queue === undefined ? undefined : `${brokerGroup}/${queue}`,
    from,
    to,
    cursor,
  });
  answers.endWith(page);
  const { rows: messages, next, failed } = page;
  if (messages.some(({ mayHaveMoreGroups }) => mayHaveMoreGroups))
    note(context, 'further consumer groups may read the topic: ask for one with `message status --topic --group`');
  if (flags.json) return writeJson(context, { messages, next, failed });
  const rows = messages.map(({ storedMs, brokerName, queueId, offset, msgId, keys, orderingKey, consumers, jobs }) => [
    new Date(storedMs).toISOString(),
    brokerName,
    queueId,
    offset,
    msgId,
    keys.join(' '),
    orderingKey,
    consumers.map((consumer) => `${consumer.group}: ${stateOf(consumer, jobs)}`).join(', '),
  ]);
  write(
    context,
    formatTable(['stored', 'group', 'queue', 'offset', 'id', 'keys', 'order key', 'consumer groups'], rows),
  );
  if (next !== null) write(context, `more: --cursor '${next}'\n`);
}
