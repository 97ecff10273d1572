import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import type { TopicState, Topics } from '../../admin/topics/state/topics.ts';
import { StateLimits } from '../../limits.ts';
import type { CommandsIn } from '../../state/command.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../state/state-table.ts';
import type { IMPORT_COMMANDS } from './commands.ts';

/** `digest` is the hash of the input. protocol/operations/imports.ts describes the other fields. */
type Row = readonly [topicId: number, digest: string, startedMs: number, layout: number, isFinished: boolean];

const keyOf = (topicId: number, digest: string): string => `${topicId} ${digest}`;

/** The parts of the broker state that the table uses. */
interface Tables {
  readonly topics: Topics;
}

/**
 * Makes `ledgermq message import` and `archive replay` safe to repeat. The table has the last run for each input and
 * topic, which the command line records (cli/messages/import-record.ts).
 *
 * Producer states recognise a repeated batch only for a day. This table also tells a much later repetition that its
 * input is stored. A row lasts as long as its topic, unless the table is full.
 */
export class Imports implements StateTable, CommandHandler<typeof IMPORT_COMMANDS> {
  readonly name = 'imports';
  readonly level = LevelOf.importRecords;
  /** In the order of their last change, which decides the row that is dropped next. */
  readonly #rows = new Map<string, Row>();
  readonly #tables: Tables;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  handle(command: CommandsIn<typeof IMPORT_COMMANDS>): CommandResult {
    const { topicId, digest } = command;
    if (this.#tables.topics.withId(topicId) === undefined) return resultOf('TOPIC_NOT_FOUND');

    const key = keyOf(topicId, digest);
    if (command.replaces) this.#rows.delete(key);
    const row = this.#rows.getOrInsertComputed(key, () => [
      topicId,
      digest,
      command.startedMs,
      command.layout,
      command.isFinished,
    ]);
    if (this.#rows.size > StateLimits.maxImports) this.#rows.delete(this.#rows.keys().next().value as string);

    const [, , startedMs, layout, isFinished] = row;
    return resultOf(null, [startedMs, layout, Number(isFinished)]);
  }

  topicDropped({ id }: TopicState): void {
    for (const [key, [topicId]] of this.#rows) if (topicId === id) this.#rows.delete(key);
  }

  clear(): void {
    this.#rows.clear();
  }

  pack(): unknown {
    return [...this.#rows.values()];
  }

  unpack(packed: unknown): void {
    for (const row of packed as Row[]) this.#rows.set(keyOf(row[0], row[1]), row);
  }
}
