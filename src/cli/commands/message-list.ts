import type { Command } from 'commander';
import type { ConsumedBy } from '../../dashboard/api.ts';
import { type Context, usageError } from '../context.ts';
import { type ClientFlags, integer, withClientFlags } from '../input/options.ts';
import { TIME_FORMS, timeOption } from '../input/times.ts';
import { formatTable, write, writeJson } from '../output/output.ts';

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
      'Lists the 50 newest messages of a topic, and which consumer groups have passed them. "committed" includes retries and dead letters; `message status` shows the outcome.',
    )
    .argument('<topic>')
    .option('--broker-group <brokerName>', 'with --queue: broker group of the queue')
    .option('--queue <id>', 'only this queue', integer(0, 65_535))
    .option('--from <time>', `only messages stored at or after this time: ${TIME_FORMS}`, timeOption(context, 'past'))
    .option('--to <time>', 'only messages stored at or before this time', timeOption(context))
    .option('--cursor <text>', 'start of the page, as printed at the end of the previous page (`next` with --json)')
    .action((topic: string, flags: ListFlags) => list(context, topic, flags));
}

export const stateOf = ({ state, before }: ConsumedBy): string => (state === 'waiting' ? `waiting behind ${before}` : state);

async function list(context: Context, topic: string, flags: ListFlags): Promise<void> {
  const { brokerGroup, queue, from, to, cursor } = flags;
  if ((brokerGroup === undefined) !== (queue === undefined)) throw usageError('give both --broker-group and --queue, or neither');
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
  if (flags.json) return writeJson(context, { messages, next, failed });
  const rows = messages.map(({ storedMs, brokerName, queueId, offset, msgId, keys, orderingKey, consumers }) => [
    new Date(storedMs).toISOString(),
    brokerName,
    queueId,
    offset,
    msgId,
    keys.join(' '),
    orderingKey,
    consumers.map((consumer) => `${consumer.group}: ${stateOf(consumer)}`).join(', '),
  ]);
  write(context, formatTable(['stored', 'group', 'queue', 'offset', 'id', 'keys', 'order key', 'consumer groups'], rows));
  if (next !== null) write(context, `more: --cursor '${next}'\n`);
}
