import type { ErrorCode } from '../../../protocol/errors.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { queueKey, type TopicState, type Topics } from '../../admin/topics/state/topics.ts';
import { StateLimits } from '../../limits.ts';
import type { CommandsIn } from '../../state/command.ts';
import type { CommandOf } from '../../state/commands.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../state/state-table.ts';
import { type GroupState, type Groups, isClaimed } from '../../streams/groups/state/groups.ts';
import type { PopTable } from '../pop/state/pop-table.ts';
import type { GroupBeginnings } from './beginnings.ts';
import type { WORKER_COMMANDS } from './commands.ts';

/** The parts of the broker state that the table uses. */
interface Tables {
  readonly topics: Topics;
  readonly groups: Groups;
  readonly pop: PopTable;
  readonly beginnings: GroupBeginnings;
}

/** Whether a group has an offset in some queue of a topic. */
export const readsTopic = (group: GroupState | undefined, { id, queues }: TopicState): boolean =>
  group !== undefined && queues.some(({ queueId }) => group.offsets.has(queueKey(id, queueId)));

/**
 * Tells which consumer groups consist of workers, and so are job queues and no streams. A group that has got a message
 * shows in the pop table, so only the others need a row here: registered ones (`../registration.ts`), and those whose
 * workers were idle. A row ends with its group.
 */
export class WorkerGroups implements StateTable, CommandHandler<typeof WORKER_COMMANDS> {
  readonly name = 'workerGroups';
  readonly level = LevelOf.workerGroups;
  readonly #tables: Tables;
  readonly #names = new Set<string>();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  has(group: string): boolean {
    return this.#names.has(group) || this.#tables.pop.queuesOf(group) !== undefined;
  }

  /** The groups of workers that read a topic, sorted by name. */
  of(topic: TopicState): string[] {
    const consumers = this.#tables.groups.consumersOf(topic);
    return consumers.filter((group) => this.has(group.name) && readsTopic(group, topic)).map(({ name }) => name);
  }

  /** Whether a registration would change nothing. */
  isRegistered(name: string, { id, queues }: TopicState): boolean {
    const offsets = this.#tables.groups.named(name)?.offsets;
    return this.has(name) && queues.every(({ queueId }) => offsets?.has(queueKey(id, queueId)) === true);
  }

  /** Whether the group would be a further group of workers in the topic. */
  isSecond(group: string, topic: TopicState): boolean {
    return !readsTopic(this.#tables.groups.named(group), topic) && this.of(topic).length > 0;
  }

  handle(command: CommandsIn<typeof WORKER_COMMANDS>): CommandResult {
    const code = command.type === 'workersRegister' ? this.#register(command) : null;
    if (code === null && this.#tables.groups.named(command.group) !== undefined) this.#names.add(command.group);
    return resultOf(code);
  }

  #register({ group: name, topicId, begin }: CommandOf<'workersRegister'>): ErrorCode | null {
    const { beginnings, groups, topics } = this.#tables;
    const group = groups.named(name);
    const topic = topics.withId(topicId);
    if (topic === undefined) return 'TOPIC_NOT_FOUND';
    if (isClaimed(group)) return 'GROUP_MODE_CONFLICT';
    if (begin === 'alone' && this.isSecond(name, topic)) return 'SECOND_GROUP';

    const missing = topic.queues.filter(({ queueId }) => group?.offsets.has(queueKey(topicId, queueId)) !== true);
    if (groups.offsetCount + missing.length > StateLimits.maxOffsets) return 'TOO_MANY';

    // Only a group that is new to the topic skips. Queues that were added after it began have only jobs meant for it.
    const skips = begin === 'last' && missing.length === topic.queues.length;
    for (const { queueId, minOffset, nextOffset } of missing) {
      // Only the first one can fail, at the maximum number of groups.
      const code = groups.setOffset(name, topicId, queueId, skips ? nextOffset : minOffset);
      if (code !== null) return code;
    }

    if (skips) {
      beginnings.add(
        name,
        missing.map(({ queueId, nextOffset }) => [topicId, queueId, nextOffset]),
      );
    }
    return null;
  }

  dropGroup(group: string): void {
    this.#names.delete(group);
  }

  clear(): void {
    this.#names.clear();
  }

  pack(): unknown {
    return [...this.#names];
  }

  unpack(packed: unknown): void {
    for (const name of packed as string[]) this.#names.add(name);
  }
}
