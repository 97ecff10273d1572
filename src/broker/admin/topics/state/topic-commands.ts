import type { Budget, Task } from '../../../../base/task.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { keyLayoutOf } from '../../../../protocol/open-places.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import type { TopicRecord } from '../../../../routing/records.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf } from '../../../state/commands.ts';
import { type CommandHandler, type CommandResult, resultOf } from '../../../state/state-table.ts';
import type { AssignableTopic } from '../../../streams/groups/state/assignment/assign.ts';
import type { TOPIC_COMMANDS } from './commands.ts';
import { isChange, recordFault, recordOfPut, versionAfter } from './topic-records.ts';
import { recordOf, type TopicState, type Topics } from './topics.ts';

/** The parts of the state that topic commands depend on. */
export interface TopicPorts {
  readonly topics: Topics;
  /** Removes the topic's data from all other tables. */
  drop(topic: TopicState, index: number): void;
  /** The tombstone, or the retained record, of a topic is no longer needed. */
  forgotten(record: TopicRecord): void;
  /** @param topicId the topic's id in this group; 0: it is not here */
  changed(record: TopicRecord, topicId: number, index: number): void;
  /** The topic's new record gives some keys another queue. */
  keysMoved(topic: TopicState): void;
  /** Does the long work of drop() and changed() ahead. @param after undefined: the topic will not be here */
  prepare(name: string, after: AssignableTopic | undefined, index: number, budget: Budget): Task;
}

/**
 * Applies commands that create, change and delete topics: those of this broker group alone, and cluster-wide records.
 */
export class TopicCommands implements CommandHandler<typeof TOPIC_COMMANDS> {
  readonly #ports: TopicPorts;

  constructor(ports: TopicPorts) {
    this.#ports = ports;
  }

  handle(command: CommandsIn<typeof TOPIC_COMMANDS>, { index }: AppliedEntry): CommandResult {
    switch (command.type) {
      case 'topicCreate':
      case 'topicUpdate':
      case 'topicDelete':
        return resultOf(this.#apply(command, index));
      case 'topicPut':
      case 'topicChange':
      case 'priorityTopicPut':
        return resultOf(this.#put(this.#ports.topics.withPriorities(recordOfPut(command)), index, isChange(command)));
      case 'topicMerge':
        return resultOf(this.#merge(command, index));
      case 'topicForget': {
        const forgotten = this.#ports.topics.forget(command.name, command.incarnation, command.version);
        if (forgotten !== null) this.#ports.forgotten(forgotten);
        return { error: 0, results: [Number(forgotten !== null)] };
      }
    }
  }

  prepare(command: CommandsIn<typeof TOPIC_COMMANDS>, index: number, budget: Budget): Task | null {
    const { topics } = this.#ports;
    const { name } = command;
    switch (command.type) {
      case 'topicCreate':
      case 'topicUpdate': {
        const before = topics.named(name);
        const refusal = command.type === 'topicCreate' ? topics.createRefusal(command) : topics.updateRefusal(command);
        if (refusal !== null || before?.internal === true) return null;
        const queues = Math.max(command.queues, before?.queues.length ?? 0);
        const placement = before === undefined ? topics.ownPlacement(queues) : topics.placementWith(before, queues);
        return this.#prepareChange({ name, placement }, index, budget);
      }
      case 'topicDelete':
        return this.#ports.prepare(name, undefined, index, budget);
      case 'topicPut':
      case 'topicChange':
      case 'priorityTopicPut': {
        const record = topics.withPriorities(recordOfPut(command));
        const verdict = recordFault(record) ?? topics.verdict(record, isChange(command));
        if (verdict === 'make' || verdict === 'change') return this.#prepareChange(record, index, budget);
        return verdict === 'drop' ? this.#ports.prepare(name, undefined, index, budget) : null;
      }
      case 'topicMerge':
      case 'topicForget':
        return null;
    }
  }

  *#prepareChange(after: AssignableTopic, index: number, budget: Budget): Task {
    yield* this.#ports.topics.prepareQueues(after.name, after.placement, budget);
    yield* this.#ports.prepare(after.name, after, index, budget);
  }

  #apply(command: CommandOf<'topicCreate' | 'topicUpdate' | 'topicDelete'>, index: number): ErrorCode | null {
    const { topics } = this.#ports;
    const before = topics.named(command.name);
    let error: ErrorCode | null = null;
    // Internal topics (retries, dead letters, delayed messages) belong to the broker group; clients may not change
    // them.
    if (before?.internal === true) error = 'BAD_NAME';
    else if (command.type === 'topicCreate') error = topics.create(command, index);
    else if (command.type === 'topicUpdate') error = topics.update(command, index);
    else if (before === undefined) error = 'TOPIC_NOT_FOUND';
    else this.#drop(before, endOf(before), index);
    if (error !== null) return error;
    const after = topics.named(command.name);
    if (after !== undefined) this.#ports.changed(recordOf(after), after.id, index);
    else if (before !== undefined) this.#ports.changed(endOf(before), before.id, index);
    return null;
  }

  #put(record: TopicRecord, index: number, isKnown: boolean): ErrorCode | null {
    const { topics } = this.#ports;
    const verdict = recordFault(record) ?? topics.verdict(record, isKnown);
    const before = topics.named(record.name);
    if (verdict === 'make' || verdict === 'change') {
      const movesKeys =
        before === undefined ? record.version > 1 : keyLayoutOf(before.placement) !== keyLayoutOf(record.placement);
      topics.put(record);
      if (movesKeys) this.#ports.keysMoved(topics.named(record.name) as TopicState);
    } else if (verdict === 'drop') {
      if (before !== undefined) this.#drop(before, record, index);
      else topics.addTombstone(record);
    } else return verdict === 'done' ? null : verdict;
    this.#ports.changed(record, before?.id ?? topics.named(record.name)?.id ?? 0, index);
    return null;
  }

  #merge(command: CommandOf<'topicMerge'>, index: number): ErrorCode | null {
    const { topics } = this.#ports;
    const topic = topics.named(command.name);
    const change = topics.withPriorities({ ...recordOfPut(command), incarnation: command.replaces });
    const isChangeHere = (recordFault(change) ?? topics.verdict(change, true)) === 'change';
    if (topic === undefined || !isChangeHere || topic.incarnation === command.incarnation) return 'TOPIC_CONFLICT';

    // The former incarnation's end is not announced: broker groups that still have it would delete their messages.
    this.#ports.forgotten(recordOf(topic));
    topic.incarnation = command.incarnation;
    return this.#put({ ...change, incarnation: command.incarnation }, index, true);
  }

  #drop(topic: TopicState, record: TopicRecord, index: number): void {
    this.#ports.drop(topic, index);
    this.#ports.topics.delete(topic);
    this.#ports.topics.addTombstone(record);
  }
}

/** The record of the topic's deletion. */
function endOf(topic: TopicState): TopicRecord {
  const record = recordOf(topic);
  return { ...record, version: versionAfter(record), deleted: true };
}
