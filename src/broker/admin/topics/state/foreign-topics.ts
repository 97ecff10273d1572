import type { TopicRecord } from '../../../../routing/records.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandsIn } from '../../../state/command.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../../state/state-table.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';
import type { FOREIGN_TOPIC_COMMANDS, PackedRecord } from './commands.ts';
import { unpackRecord } from './topic-records.ts';

type Listener = (name: string, record: TopicRecord | null) => void;

/**
 * The records of the topics that have queues only in other broker groups. After a restart of the whole cluster, they
 * show that such a topic exists while its groups are still down (`routing/topic-memory.ts`). The leader adds and
 * removes records to follow gossip (`../foreign-topic-recorder.ts`).
 */
export class ForeignTopics implements StateTable, CommandHandler<typeof FOREIGN_TOPIC_COMMANDS> {
  readonly name = 'foreignTopics';
  readonly level = LevelOf.foreignTopics;
  /** The oldest first. */
  readonly #records = new Map<string, PackedRecord>();
  #listener: Listener | null = null;

  get size(): number {
    return this.#records.size;
  }

  has(name: string): boolean {
    return this.#records.has(name);
  }

  hasRoomFor(name: string): boolean {
    return this.#records.size < StateLimits.maxForeignTopics || this.#records.has(name);
  }

  /** Reports all records, and then each change. */
  listen(listener: Listener | null): void {
    this.#listener = listener;
    for (const [name, packed] of this.#records) listener?.(name, unpackRecord(packed));
  }

  handle({ records, ended }: CommandsIn<typeof FOREIGN_TOPIC_COMMANDS>): CommandResult {
    this.#put(records);
    this.#remove(ended);
    return resultOf(null);
  }

  clear(): void {
    this.#remove([...this.#records.keys()]);
  }

  pack(): unknown {
    return [...this.#records.values()];
  }

  unpack(packed: unknown): void {
    this.#put(packed as PackedRecord[]);
  }

  #put(records: readonly PackedRecord[]): void {
    for (const packed of records) {
      const [name] = packed;
      if (!this.hasRoomFor(name)) continue;
      this.#records.set(name, packed);
      this.#listener?.(name, unpackRecord(packed));
    }
  }

  #remove(names: readonly string[]): void {
    for (const name of names) if (this.#records.delete(name)) this.#listener?.(name, null);
  }
}
