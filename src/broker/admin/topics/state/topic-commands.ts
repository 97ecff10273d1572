import type { Budget, Task } from '../../../../base/task.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { keyLayoutOf } from '../../../../protocol/open-places.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import type { TopicRecord } from '../../../../routing/records.ts';
import type { Loans } from '../../../rescaling/loans/state.ts';
import type { KeyMoves } from '../../../rescaling/moves/state/key-moves.ts';
import type { QueueMoves } from '../../../rescaling/moves/state/moves.ts';
import type { Seals } from '../../../rescaling/seals/state/seals.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf } from '../../../state/commands.ts';
import type { StateContext } from '../../../state/state-context.ts';
import { type CommandHandler, type CommandResult, resultOf } from '../../../state/state-table.ts';
import type { AssignableTopic } from '../../../streams/groups/state/assignment/assign.ts';
import type { Groups } from '../../../streams/groups/state/groups.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';
import type { TOPIC_COMMANDS } from './commands.ts';
import type { PastTopics } from './past-topics.ts';
import { isChange, recordFault, recordOfPut, versionAfter } from './topic-records.ts';
import { recordOf, type TopicState, type Topics } from './topics.ts';

/** The parts of the broker state that the commands use. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly pastTopics: PastTopics;
  readonly groups: Groups;
  readonly moves: QueueMoves;
  readonly keyMoves: KeyMoves;
  readonly seals: Seals;
  readonly loans: Loans;
  dropTopic(topic: TopicState, index: number): void;
  prepareTopic(name: string, after: AssignableTopic | undefined, index: number, budget: Budget): Task;
}

/**
 * Applies commands that create, change and delete topics: those of this broker group alone, and cluster-wide records.
 */
export class TopicCommands implements CommandHandler<typeof TOPIC_COMMANDS> {
  readonly #tables: Tables;

  constructor(tables: Tables) {
    this.#tables = tables;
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
        return resultOf(this.#put(this.#tables.topics.withPriorities(recordOfPut(command)), index, isChange(command)));
      case 'topicMerge':
        return resultOf(this.#merge(command, index));
      case 'topicForget': {
        const forgotten = this.#tables.topics.forget(command.name, command.incarnation, command.version);
        if (forgotten !== null) this.#remember(forgotten);
        return { error: 0, results: [Number(forgotten !== null)] };
      }
    }
  }

  /** Creates the new queues and computes the rebalances ahead, so that handle() is quick even for a large topic. */
  prepare(command: CommandsIn<typeof TOPIC_COMMANDS>, index: number, budget: Budget): Task | null {
    const { topics } = this.#tables;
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
        return this.#tables.prepareTopic(name, undefined, index, budget);
      case 'topicPut':
      case 'topicChange':
      case 'priorityTopicPut': {
        const record = topics.withPriorities(recordOfPut(command));
        const verdict = recordFault(record) ?? topics.verdict(record, isChange(command));
        if (verdict === 'make' || verdict === 'change') return this.#prepareChange(record, index, budget);
        return verdict === 'drop' ? this.#tables.prepareTopic(name, undefined, index, budget) : null;
      }
      case 'topicMerge':
      case 'topicForget':
        return null;
    }
  }

  *#prepareChange(after: AssignableTopic, index: number, budget: Budget): Task {
    yield* this.#tables.topics.prepareQueues(after.name, after.placement, budget);
    yield* this.#tables.prepareTopic(after.name, after, index, budget);
  }

  /** Applies the commands of old logs, which have no cluster-wide record. */
  #apply(command: CommandOf<'topicCreate' | 'topicUpdate' | 'topicDelete'>, index: number): ErrorCode | null {
    const { topics } = this.#tables;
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
    if (after !== undefined) this.#changed(recordOf(after), after.id, index);
    else if (before !== undefined) this.#changed(endOf(before), before.id, index);
    return null;
  }

  /** @param isKnown see Topics.verdict() */
  #put(record: TopicRecord, index: number, isKnown: boolean): ErrorCode | null {
    const { topics, moves, featureLevel, logTimeMs } = this.#tables;
    const verdict = recordFault(record) ?? topics.verdict(record, isKnown);
    const before = topics.named(record.name);
    if (verdict === 'make' || verdict === 'change') {
      const movesKeys =
        before === undefined ? record.version > 1 : keyLayoutOf(before.placement) !== keyLayoutOf(record.placement);
      topics.put(record);
      if (movesKeys && featureLevel >= LevelOf.formerHomesOfKeys) {
        moves.keysMoved(topics.named(record.name) as TopicState, logTimeMs);
      }
    } else if (verdict === 'drop') {
      if (before !== undefined) this.#drop(before, record, index);
      else topics.addTombstone(record);
    } else return verdict === 'done' ? null : verdict;
    this.#changed(record, before?.id ?? topics.named(record.name)?.id ?? 0, index);
    return null;
  }

  #merge(command: CommandOf<'topicMerge'>, index: number): ErrorCode | null {
    const { topics } = this.#tables;
    const topic = topics.named(command.name);
    const change = topics.withPriorities({ ...recordOfPut(command), incarnation: command.replaces });
    const isChangeHere = (recordFault(change) ?? topics.verdict(change, true)) === 'change';
    if (topic === undefined || !isChangeHere || topic.incarnation === command.incarnation) return 'TOPIC_CONFLICT';

    // The former incarnation's end is not announced: broker groups that still have it would delete their messages.
    this.#remember(recordOf(topic));
    topic.incarnation = command.incarnation;
    return this.#put({ ...change, incarnation: command.incarnation }, index, true);
  }

  #drop(topic: TopicState, record: TopicRecord, index: number): void {
    this.#tables.dropTopic(topic, index);
    this.#tables.topics.addTombstone(record);
  }

  /** Adds a record to `PastTopics`, when its tombstone is removed or a merge has replaced its incarnation. */
  #remember(record: TopicRecord): void {
    if (this.#tables.featureLevel >= LevelOf.pastTopics) this.#tables.pastTopics.remember(record);
  }

  /**
   * Tells the tables that depend on a topic's queues, and then the services.
   * @param topicId the topic's id in this broker group; 0: it is not here
   */
  #changed(record: TopicRecord, topicId: number, index: number): void {
    const { topics, groups, keyMoves, loans, seals, listener } = this.#tables;
    const topic = topics.named(record.name);
    if (topic !== undefined) {
      loans.topicChanged(topic, seals.topicChanged(topic));
      keyMoves.topicChanged(topic);
    }
    const changedGroups = groups.topicChanged(record.name, index);

    listener?.onTopicChanged(record, topicId, index);
    for (const group of changedGroups) listener?.onGroupChanged(group);
  }
}

/** The record of the topic's deletion. */
function endOf(topic: TopicState): TopicRecord {
  const record = recordOf(topic);
  return { ...record, version: versionAfter(record), deleted: true };
}
