import { counted } from '../../base/counted.ts';
import { checkTopicName } from '../../protocol/names.ts';
import { Op } from '../../protocol/operations.ts';
import { GapError } from '../../reader/log-replay.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { type Context, Exit, programName, usageError } from '../context.ts';
import type { ClientFlags } from '../input/options.ts';
import type { SelectionFlags, SourceFlags } from '../input/source-flags.ts';
import { noteFailure } from '../output/failure.ts';
import { grouped, note, Progress } from '../output/output.ts';
import { ClusterMessages, messagesInPart, type QueuePart, queueParts } from './cluster-messages.ts';
import { Coverage } from './coverage.ts';
import { LineOutput } from './line-output.ts';
import { LineMaker } from './message-line.ts';
import { openSources } from './sources.ts';
import {
  describeFilter,
  filterOf,
  reportUndecodable,
  SelectedMessages,
  type Selection,
  selectTopic,
  timeRangeOf,
} from './topic-selection.ts';

/** The count of delayed messages serves only a note. */
const COUNT_MS = 5_000;

export interface ExportFlags extends ClientFlags, SourceFlags, SelectionFlags {
  readonly from?: string;
  readonly output?: string;
}

export async function exportTopic(context: Context, topic: string, flags: ExportFlags): Promise<void> {
  checkTopicName(topic);
  const work = `export of ${topic} from ${flags.from ?? 'a cluster'}${describeFilter(flags)}`;
  const messages = await (flags.from === undefined
    ? fromCluster(context, topic, work, flags)
    : fromSource(context, topic, work, flags.from, flags));
  note(context, `exported ${counted(messages, 'message')} of ${topic}`);
}

async function fromCluster(context: Context, topic: string, work: string, flags: ExportFlags): Promise<number> {
  if (flags.incarnation !== undefined)
    throw usageError('--incarnation needs --from: a cluster has only the newest topic of a name');
  const range = timeRangeOf(flags);
  const output = await LineOutput.open<QueuePart[]>(context, flags.output, work);
  using session = await AdminSession.open(context, flags);
  const only = flags.brokerGroup === undefined ? null : session.broker(flags.brokerGroup).brokerName;
  const parts = output.plan ?? (await queueParts(session, topic, range, only));
  const total = parts.reduce((sum, part) => sum + messagesInPart(part), 0);
  const filter = filterOf(flags);
  const maker = new LineMaker(filter);
  const cluster = new ClusterMessages(session, maker, filter);
  const shown = new Progress(context);
  await output.write(parts, (after) =>
    cluster.read(parts, after, (done) => shown.tick(() => `read ${grouped(done)} of ${counted(total, 'message')}`)),
  );
  reportUndecodable(context, maker);
  const delayed = await findDelayed(session, topic, only);
  if (delayed !== null) noteDelayed(context, topic, delayed);
  if (cluster.expiredMessages > 0) {
    note(
      context,
      `${counted(cluster.expiredMessages, 'message is', 'messages are')} left out: deleted by retention during the export`,
    );
    context.exit = Exit.failed;
  }
  return output.messages;
}

/** @param only null: all broker groups @returns null if the topic has no delayed messages */
async function findDelayed(session: AdminSession, topic: string, only: string | null): Promise<string | null> {
  const brokerNames = only === null ? await session.port.brokerNames(topic).catch(() => []) : [only];
  const port = session.port.only(brokerNames).within(COUNT_MS);
  const { answers, failed } = await port.all(Op.delayCount, { topic }, { absent: 'TOPIC_NOT_FOUND' });

  const counts = answers.map(({ body }) => body);
  const isComplete = counts.length > 0 && counts.every((count) => count.isComplete) && failed.length === 0;
  if (!isComplete) return `${topic} may have delayed messages`;
  const messages = counts.reduce((sum, count) => sum + count.messages, 0);
  return messages === 0 ? null : `${topic} also has ${counted(messages, 'delayed message')}`;
}

function noteDelayed(context: Context, topic: string, found: string): void {
  const remedy = `\`${programName(context)} log salvage --topic ${topic}\` reads them from a stopped replica or an archive`;
  note(context, `${found}. An export has none that is not due yet: ${remedy}`);
}

async function fromSource(
  context: Context,
  topic: string,
  work: string,
  from: string,
  flags: ExportFlags,
): Promise<number> {
  const output = await LineOutput.open<Selection>(context, flags.output, work);
  using sources = await openSources(context, from, flags);
  try {
    const selection = output.plan ?? (await selectTopic(context, sources.all, topic, flags));
    const selected = new SelectedMessages(context, sources.all, selection, new LineMaker(filterOf(flags)));
    await output.write(selection, (after) => selected.read(after, () => output.messages));
    selected.reportOmissions();
    for (const { source, messages } of selected.logs) {
      const { levels, wheel } = (await messages.finalState()).timers;
      if (wheel.pending > 0 || !levels.isEmpty)
        noteDelayed(context, topic, `${source.name} may have delayed messages of ${topic}`);
    }
    const coverage = new Coverage(context, sources, selected);
    for (const end of await coverage.earlyEnds()) noteFailure(context, `${end}; later messages are left out`);
    await coverage.reportMissing();
  } catch (error) {
    if (error instanceof GapError)
      error.message += `\nchoose other times with --since and --until, or read what is left with \`${programName(context)} log salvage\``;
    throw error;
  }
  return output.messages;
}
