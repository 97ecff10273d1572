import { counted } from '../../base/counted.ts';
import { type MessageFilter, messageFilter } from '../../client/consuming/message-filter.ts';
import type { LogSource } from '../../reader/source.ts';
import type { Cursor } from '../../reader/stored-batches.ts';
import { TopicMessages } from '../../reader/topic-messages.ts';
import { type Incarnation, surveyTopic, type TimeRange } from '../../reader/topic-survey.ts';
import { CommandError, type Context, Exit, usageError } from '../context.ts';
import type { SelectionFlags } from '../input/source-flags.ts';
import { note } from '../output/output.ts';
import type { LineMaker, MessageLine, Placed } from './message-line.ts';
import { mebibytes, showingProgress } from './sources.ts';

/** What a command reads of a topic. It stays the same when the command is continued, although an archive grows. */
export interface Selection extends TimeRange {
  readonly logs: readonly { readonly name: string; readonly incarnation: Incarnation }[];
}

/** @throws CommandError (usage) */
export function timeRangeOf({ since, until }: SelectionFlags): TimeRange {
  if (since !== undefined && until !== undefined && since > until)
    throw usageError('--since must not be later than --until');
  return { sinceMs: since, untilMs: until };
}

export const filterOf = ({ filter }: SelectionFlags): MessageFilter | null =>
  messageFilter(filter?.filter, filter?.sql);

/** For the description of a command's work. */
export const describeFilter = ({ filter }: SelectionFlags): string =>
  filter === undefined ? '' : ` with the filter ${filter.filter ?? filter.sql}`;

/** Finds the topic in each log. @throws CommandError if none has it, or if several topics had its name */
export async function selectTopic(
  context: Context,
  sources: readonly LogSource[],
  topic: string,
  flags: SelectionFlags,
): Promise<Selection> {
  const range = timeRangeOf(flags);
  const found: Selection['logs'][number][] = [];
  for (const source of sources) {
    const incarnations = await surveyTopic(
      source,
      topic,
      range,
      showingProgress(context, source, () => `, looking for ${topic}`),
    );
    found.push(...incarnations.map((incarnation) => ({ name: source.name, incarnation })));
  }
  const logs = found.filter(
    ({ incarnation }) => incarnation.incarnation === (flags.incarnation ?? incarnation.incarnation),
  );
  // Each broker group numbers its own topics for retries and dead letters.
  const isAmbiguous = topic.startsWith('%')
    ? new Set(logs.map(({ name }) => name)).size < logs.length
    : new Set(logs.map(({ incarnation }) => incarnation.incarnation)).size > 1;
  if (logs.length > 0 && !isAmbiguous) return { ...range, logs };
  if (found.length === 0) {
    const when = range.sinceMs === undefined && range.untilMs === undefined ? '' : ' between --since and --until';
    throw new CommandError(
      Exit.failed,
      `${sources.map(({ name }) => name).join(', ')} has no topic ${topic}${when}; "log inspect" lists the topics`,
    );
  }
  const choices = [
    ...new Map(found.map(({ incarnation }) => [incarnation.incarnation, describe(incarnation)])).values(),
  ];
  const problem =
    logs.length === 0 ? `${topic} has no incarnation ${flags.incarnation}` : `several topics had the name ${topic}`;
  throw usageError(`${problem}; choose one:\n${choices.join('\n')}`);
}

function describe({ incarnation, fromMs, deletedMs }: Incarnation): string {
  const deleted = deletedMs === null ? '' : `, deleted ${new Date(deletedMs).toISOString()}`;
  return `  --incarnation ${incarnation}  (from ${new Date(fromMs).toISOString()}${deleted})`;
}

/** Reads a selection from its sources, one after the other. */
export class SelectedMessages {
  readonly logs: readonly {
    readonly source: LogSource;
    readonly incarnation: Incarnation;
    readonly messages: TopicMessages;
  }[];
  readonly range: TimeRange;
  readonly #context: Context;
  readonly #maker: LineMaker;

  constructor(context: Context, sources: readonly LogSource[], selection: Selection, maker: LineMaker) {
    this.#context = context;
    this.range = selection;
    this.#maker = maker;
    this.logs = selection.logs.map(({ name, incarnation }) => {
      const source = sources.find((each) => each.name === name);
      if (source === undefined)
        throw new CommandError(Exit.failed, `the interrupted run has read ${name}, which is missing now`);
      return { source, incarnation, messages: new TopicMessages(source, incarnation) };
    });
  }

  /** The log has all topics together, so this is more than the topic's own bytes. */
  get sizeText(): string {
    const spans = this.logs.flatMap(({ incarnation }) => incarnation.spans);
    return mebibytes(spans.reduce((sum, { fromPosition, toPosition }) => sum + toPosition - fromPosition, 0));
  }

  /** @param count of the messages that are done, for the progress */
  async *read(after: Cursor, count: () => number): AsyncGenerator<Placed<MessageLine>> {
    const [first = 0, ...within] = after;
    for (const [at, { source, messages }] of this.logs.entries()) {
      if (at < first) continue;
      const hooks = showingProgress(this.#context, source, () => `, ${counted(count(), 'message')}`);
      for await (const found of messages.read(this.range, at === first ? within : [], hooks))
        yield* this.#maker.linesOf({ ...found, cursor: [at, ...found.cursor] });
    }
  }

  /** The delayed messages that still wait at the end of the selection. Their cursors come after all of read(). */
  async *waiting(sinceMs = 0): AsyncGenerator<Placed<MessageLine>> {
    for (const [at, { source, messages }] of this.logs.entries()) {
      for await (const found of messages.waiting(
        showingProgress(this.#context, source, () => ', looking for delayed messages'),
      ))
        if (found.batch.storeTimeMs >= sinceMs)
          yield* this.#maker.linesOf({ ...found, cursor: [this.logs.length + at, ...found.cursor] });
    }
  }

  /** Names the messages that were left out. The command fails if consumers could have read them. */
  reportOmissions(): void {
    for (const { source, messages } of this.logs) {
      const { expiredMessages, lostMessages } = messages.batches;
      if (expiredMessages > 0)
        note(
          this.#context,
          `${source.name}: ${counted(expiredMessages, 'message is', 'messages are')} left out: sent before its start`,
        );
      if (lostMessages === 0) continue;
      note(
        this.#context,
        `${source.name}: ${counted(lostMessages, 'message is', 'messages are')} left out: the bytes are damaged or missing`,
      );
      this.#context.exit = Exit.failed;
    }
    reportUndecodable(this.#context, this.#maker);
  }
}

export function reportUndecodable(context: Context, { undecodable }: LineMaker): void {
  if (undecodable === 0) return;
  note(
    context,
    `${counted(undecodable, 'message is', 'messages are')} left out: a producer sent bodies or properties that cannot be decoded`,
  );
  context.exit = Exit.failed;
}
