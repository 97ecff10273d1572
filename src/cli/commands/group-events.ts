import { type Command, InvalidArgumentError } from 'commander';
import { parseExactly } from '../../base/exact-json.ts';
import { printable } from '../../base/printable.ts';
import { type EventPage, type EventQuery, eventTypeOf, JobEvents } from '../../client/admin/job-events.ts';
import type { JobEvent } from '../../client/admin/job-history.ts';
import { eventsFrom } from '../../client/jobs/follow.ts';
import { eventSummary } from '../../dashboard/texts/event-texts.ts';
import { JOURNAL_EVENTS, type JournalEvent, MAX_EVENTS } from '../../protocol/operations/job-events.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { type Context, Exit } from '../context.ts';
import { type ClientFlags, integer, withClientFlags } from '../input/options.ts';
import { endWith } from '../output/failed-groups.ts';
import { note, write, writeJson } from '../output/output.ts';
import { interruptible } from '../process/signals.ts';

const DEFAULT_LIMIT = 20;
const ID_WIDTH = 32;
const TYPE_WIDTH = Math.max(...JOURNAL_EVENTS.map((type) => type.length));

interface EventsFlags extends ClientFlags, Pick<EventQuery, 'types'> {
  readonly topic?: string;
  readonly limit?: number;
  readonly follow?: boolean;
}

export function registerEvents(group: Command, context: Context): void {
  const text = 'Shows the latest events of a job queue, such as the starts, failures and ends of its jobs.';
  withClientFlags(group.command('events').description(text), 'print one JSON document for each event')
    .argument('<group>')
    .option('--topic <topic>', "topic of the jobs (default: the group's name)")
    .option(
      '--types <types>',
      `comma-separated: ${JOURNAL_EVENTS.join(', ')} (default: all but log and progress)`,
      typesOf,
    )
    .option('--limit <n>', `number of the latest events (default ${DEFAULT_LIMIT})`, integer(1, MAX_EVENTS))
    .option('-f, --follow', 'then show each further event, until Ctrl-C')
    .action((name: string, flags: EventsFlags) => showEvents(context, name, flags));
}

function typesOf(text: string): JournalEvent[] {
  return text.split(',').map((given) => {
    const type = eventTypeOf(given);
    if (type === undefined) throw new InvalidArgumentError(`Use one or more of ${JOURNAL_EVENTS.join(', ')}`);
    return type;
  });
}

async function showEvents(context: Context, group: string, flags: EventsFlags): Promise<void> {
  const { topic = group, types, limit = DEFAULT_LIMIT } = flags;
  const show = (event: JobEvent): void => (flags.json ? writeJson(context, event) : write(context, lineOf(event)));

  using session = await AdminSession.open(context, flags);
  const feed = new JobEvents(session.port, group, topic, parseExactly);
  const latest = await feed.latest(limit, { types });
  if (!flags.follow) {
    for (const event of latest.events) show(event);
    if (latest.events.length === 0) note(context, `found no event of ${topic}`);
    return endWith(context, latest.failed);
  }

  const readAfter = (cursor: string): Promise<EventPage> => feed.page({ cursor, types });
  await interruptible(Exit.failed, async (signal) => {
    for await (const event of eventsFrom(session.core, topic, latest, readAfter, signal)) show(event);
  });
}

/** The line breaks in users' text are escaped, so that no text can pass for a further event. */
function lineOf(event: JobEvent): string {
  const { timeMs, msgId = '-', type } = event;
  const timeText = (ms: number): string => new Date(ms).toISOString();
  const cells = [timeText(timeMs), msgId.padEnd(ID_WIDTH), type.padEnd(TYPE_WIDTH), eventSummary(event, timeText)];
  return `${printable(cells.join('  ').trimEnd())}\n`;
}
