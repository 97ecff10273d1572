/**
 * A topic is *unread* until its first reader comes. Retention keeps its messages for that reader, as it does those of
 * an extended retention (`UNREAD_TOPICS`). They never stop sends: short disks give them up, and they share a quota
 * (`shares.ts`).
 *
 *  - A consumer group makes the topic read with its first offset. From then on the messages are its backlog.
 *  - A pull or a broadcasting member has no backlog. If the topic has messages that outlasted the log, such a reader
 *    gets one more `retentionMs` to catch up. Otherwise the next trim would delete them while it reads.
 *  - A topic stays read when its reader has gone. So the finished messages of a deleted group leave the disks as usual.
 */

import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { SettingName } from '../../../admin/settings/state/settings.ts';
import { type TopicState, type Topics, topicIdOf } from '../../../admin/topics/state/topics.ts';
import type { CommandsIn } from '../../../state/command.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../../state/state-table.ts';
import type { Groups } from '../../../streams/groups/state/groups.ts';
import { BROADCAST_PREFIX } from '../backlog/state/backlogs.ts';
import type { BacklogPolicies } from '../backlog/state/policies.ts';
import type { READER_COMMANDS } from './commands.ts';

/** The parts of the broker state that the table uses. */
interface Tables {
  readonly topics: Topics;
  readonly groups: Groups;
  readonly backlogPolicies: BacklogPolicies;
  readonly featureLevel: number;
  setting(name: SettingName): number;
}

type Packed = readonly [read: readonly number[], catchingUp: readonly (readonly [topicId: number, sinceMs: number])[]];

/** Marks the topics that have had a reader. */
export class TopicReaders implements StateTable, CommandHandler<typeof READER_COMMANDS> {
  readonly name = 'readTopics';
  readonly level = LevelOf.unreadTopics;
  readonly #tables: Tables;
  /** Ids of the marked topics. A mark is removed only with its topic. */
  readonly #read = new Set<number>();
  /** By topic id: the log time of the first pull, while its reader may catch up. */
  readonly #catchingUp = new Map<number, number>();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  /** Whether retention keeps the topic's messages for its first reader. The backlog policy `drop` opts out. */
  isUnread(topic: TopicState): boolean {
    return this.#lacksMark(topic) && this.#tables.backlogPolicies.keeps(topic);
  }

  /** Whether no pull of the topic is recorded, and no group has read it. */
  awaitsPull(topic: TopicState): boolean {
    return this.#lacksMark(topic) && !this.#catchingUp.has(topic.id);
  }

  #lacksMark({ id, internal }: TopicState): boolean {
    return !this.#read.has(id) && !internal && this.#tables.featureLevel >= LevelOf.unreadTopics;
  }

  /** Ids of the topics whose first reader may still catch up, or has just run out of time. */
  get catchingUp(): number[] {
    return [...this.#catchingUp.keys()];
  }

  hasHadTime(topicId: number, logTimeMs: number): boolean {
    const sinceMs = this.#catchingUp.get(topicId);
    return sinceMs !== undefined && logTimeMs >= sinceMs + this.#tables.setting('retentionMs');
  }

  /** Called when a group gets an offset in a further queue. */
  groupBegins(group: string, topicId: number): void {
    if (this.#read.has(topicId) || group.startsWith(BROADCAST_PREFIX)) return;
    const topic = this.#tables.topics.withId(topicId);
    if (topic !== undefined && this.#lacksMark(topic)) this.#mark(topicId);
  }

  /**
   * Marks the topics in which groups have offsets already. Called when the feature level has reached that of this
   * table.
   */
  markExisting(): void {
    for (const { name, offsets } of this.#tables.groups.all())
      for (const key of offsets.keys()) this.groupBegins(name, topicIdOf(key));
  }

  handle({ topicId }: CommandsIn<typeof READER_COMMANDS>, { logTimeMs }: AppliedEntry): CommandResult {
    const topic = this.#tables.topics.withId(topicId);
    if (topic === undefined || !this.#lacksMark(topic)) return resultOf(null);

    const hasOldMessages = topic.queues.some(({ retained }) => retained !== null);
    if (!hasOldMessages || this.hasHadTime(topicId, logTimeMs)) this.#mark(topicId);
    else this.#catchingUp.getOrInsert(topicId, logTimeMs);
    return resultOf(null);
  }

  #mark(topicId: number): void {
    this.#read.add(topicId);
    this.#catchingUp.delete(topicId);
  }

  topicDropped({ id }: TopicState): void {
    this.#read.delete(id);
    this.#catchingUp.delete(id);
  }

  clear(): void {
    this.#read.clear();
    this.#catchingUp.clear();
  }

  pack(): Packed {
    return [[...this.#read].sort((a, b) => a - b), [...this.#catchingUp]];
  }

  unpack(packed: unknown): void {
    const [read, catchingUp] = packed as Packed;
    for (const topicId of read) this.#read.add(topicId);
    for (const [topicId, sinceMs] of catchingUp) this.#catchingUp.set(topicId, sinceMs);
  }
}
