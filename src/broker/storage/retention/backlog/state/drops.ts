import { isResultsTopic } from '../../../../../protocol/names.ts';
import { type DropCause, EXTENDED_RETENTION, UNREAD } from '../../../../../protocol/operations/backlogs.ts';
import type { AtFeatureLevel } from '../../../../admin/settings/state/feature-level.ts';
import { LevelOf } from '../../../../admin/settings/state/feature-level.ts';
import type { QueueState, TopicState } from '../../../../admin/topics/state/topics.ts';
import type { KeptResultTable } from '../../../../jobs/kept-results/state.ts';
import { StateLimits } from '../../../../limits.ts';
import type { CommandsIn } from '../../../../state/command.ts';
import type { CommandHandler, CommandResult, StateTable } from '../../../../state/state-table.ts';
import type { ExtendedRetentions } from '../../extended/state/retentions.ts';
import type { DROP_COMMANDS } from '../../state/commands.ts';
import type { Backlog } from './backlogs.ts';

/**
 * Messages that retention deleted although they were unfinished or to be kept. Where no consumer group lost them,
 * `group` is EXTENDED_RETENTION or UNREAD.
 */
export interface Drop {
  readonly group: string;
  readonly topic: string;
  messages: number;
}

/** All drops of one group in one topic, with the time and the cause of the last. */
export interface DropRecord extends Readonly<Drop> {
  /** The part of `messages` that was reported to a consumer of the group. */
  reported: number;
  readonly logTimeMs: number;
  readonly cause: DropCause;
}

type PackedRecord = readonly [
  group: string,
  topic: string,
  messages: number,
  reported: number,
  logTimeMs: number,
  cause: DropCause,
];

/** The unfinished messages that one entry would delete. */
export class Losses {
  /** By group and topic, but no more rows than the table can store. `messages` counts all of them. */
  readonly drops: Drop[] = [];
  messages = 0;
  /** Whether a kept backlog is among the losses. Apply then refuses the entry, unless it is forced. */
  includeKept = false;
  /** Kept results of jobs. They are not among the messages. */
  results = 0;
  readonly #isUnread: (topic: TopicState) => boolean;

  constructor(isUnread: (topic: TopicState) => boolean) {
    this.#isUnread = isUnread;
  }

  /** The calls for one group and topic must follow each other. */
  add({ group, queue, isKept }: Pick<Backlog, 'group' | 'queue' | 'isKept'>, messages: number): void {
    if (messages === 0) return;
    this.messages += messages;
    this.includeKept ||= isKept;
    const last = this.drops.at(-1);
    if (last?.group === group && last.topic === queue.topic.name) last.messages += messages;
    else if (this.drops.length < StateLimits.maxDropRecords)
      this.drops.push({ group, topic: queue.topic.name, messages });
  }

  /** Adds messages that the queue's extended retention was to keep, or that waited for the topic's first reader. */
  addExtended(queue: QueueState, messages: number): void {
    if (isResultsTopic(queue.topic.name)) this.results += messages;
    else this.add({ group: this.#isUnread(queue.topic) ? UNREAD : EXTENDED_RETENTION, queue, isKept: false }, messages);
  }
}

/** The parts of the broker state that the table uses. */
interface Tables extends AtFeatureLevel {
  readonly retentions: ExtendedRetentions;
  /** Lost results of jobs have an account of their own. */
  readonly keptResults: KeptResultTable;
}

/**
 * Counts the messages that retention deleted before a consumer group had finished them, before their extended
 * retention ended, or before their topic had a reader.
 *
 * No such loss may be silent: operators see the records in `ledgermq retention drops`, and the group's next consumer
 * gets a warning (`../service.ts`). A record ends when an operator clears it, with its group or topic, or as the oldest
 * of a full table.
 */
export class Drops implements StateTable, CommandHandler<typeof DROP_COMMANDS> {
  readonly name = 'drops';
  readonly level = LevelOf.keptBacklogs;
  /** Called during apply. Not part of the state. */
  onDropped: ((losses: Losses, cause: DropCause) => void) | null = null;
  /** Oldest first. The order is part of the state: a full table removes its first record. */
  readonly #records = new Set<DropRecord>();
  /** By group, then by topic. */
  readonly #byGroup = new Map<string, Map<string, DropRecord>>();
  readonly #tables: Tables;
  #total = 0;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  newLosses(): Losses {
    const { featureLevel, retentions } = this.#tables;
    // Without an extended retention, only the lack of a reader can have kept the messages of a topic.
    return new Losses((topic) => featureLevel >= LevelOf.unreadTopics && retentions.of(topic) === undefined);
  }

  /** Dropped messages since the broker group reached feature level 9, also those whose records are gone. */
  get total(): number {
    return this.#total;
  }

  /** Oldest first. */
  all(): DropRecord[] {
    return [...this.#records];
  }

  of(group: string): ReadonlyMap<string, DropRecord> | undefined {
    return this.#byGroup.get(group);
  }

  record(losses: Losses, cause: DropCause, logTimeMs: number): void {
    this.#tables.keptResults.recordLoss(losses.results, 'space', logTimeMs);
    if (losses.messages === 0) return;
    this.#total += losses.messages;
    for (const { group, topic, messages } of losses.drops) {
      const before = this.of(group)?.get(topic);
      if (before !== undefined) this.#remove(before);
      this.#add({
        group,
        topic,
        messages: messages + (before?.messages ?? 0),
        reported: before?.reported ?? 0,
        logTimeMs,
        // Age never deletes unread messages, but their quota does, which is a share of the disks.
        cause: group === UNREAD && cause === 'age' ? 'disk' : cause,
      });
    }
    for (const record of this.#records) {
      if (this.#records.size <= StateLimits.maxDropRecords) break;
      this.#remove(record);
    }
    this.onDropped?.(losses, cause);
  }

  handle(command: CommandsIn<typeof DROP_COMMANDS>): CommandResult {
    if (command.type === 'dropsClear') this.dropGroup(command.group);
    else {
      const record = this.of(command.group)?.get(command.topic);
      if (record !== undefined) record.reported = Math.min(record.messages, command.messages);
    }
    return { error: 0, results: [] };
  }

  dropGroup(group: string): void {
    for (const record of this.of(group)?.values() ?? []) this.#remove(record);
  }

  topicDropped({ name }: TopicState): void {
    for (const record of this.#records) if (record.topic === name) this.#remove(record);
  }

  #add(record: DropRecord): void {
    this.#records.add(record);
    this.#byGroup.set(
      record.group,
      (this.#byGroup.get(record.group) ?? new Map<string, DropRecord>()).set(record.topic, record),
    );
  }

  #remove(record: DropRecord): void {
    this.#records.delete(record);
    const ofGroup = this.#byGroup.get(record.group);
    if (ofGroup?.delete(record.topic) === true && ofGroup.size === 0) this.#byGroup.delete(record.group);
  }

  clear(): void {
    this.#records.clear();
    this.#byGroup.clear();
    this.#total = 0;
  }

  pack(): unknown {
    return [
      this.#total,
      this.all().map(
        (one): PackedRecord => [one.group, one.topic, one.messages, one.reported, one.logTimeMs, one.cause],
      ),
    ];
  }

  unpack(packed: unknown): void {
    const [total, records] = packed as [number, PackedRecord[]];
    this.#total = total;
    for (const [group, topic, messages, reported, logTimeMs, cause] of records)
      this.#add({ group, topic, messages, reported, logTimeMs, cause });
  }
}
