import { sortedInSteps } from '../../../../base/sorted.ts';
import type { Budget, Task } from '../../../../base/task.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { ERRORS } from '../../../../protocol/errors.ts';
import { dlqTopicOf } from '../../../../protocol/names.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { copyWithoutTopic, removeTopicOfGroups, type WithoutTopic } from '../../../admin/topics/state/topic-keys.ts';
import type { QueueState, TopicState, Topics } from '../../../admin/topics/state/topics.ts';
import { queueKey } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf } from '../../../state/commands.ts';
import { CapturedTable } from '../../../state/packed-writer.ts';
import { PreparedDrop } from '../../../state/prepared-drop.ts';
import type { StateContext } from '../../../state/state-context.ts';
import {
  type CommandHandler,
  type CommandResult,
  type LargeStateTable,
  type PlacedReferences,
  refused,
} from '../../../state/state-table.ts';
import type { Tokens } from '../../../state/tokens.ts';
import { type Groups, isClaimed } from '../../../streams/groups/state/groups.ts';
import type { DeadLetterReasons } from '../../../streams/retries/state/dead-letter-reasons.ts';
import type { JobJournal } from '../../events/state/journal.ts';
import type { ProgressTopics } from '../../notes/state/progress-topics.ts';
import { finishHash } from '../../state/finish-hash.ts';
import { RemovedJobs } from '../../state/removed-jobs.ts';
import { SkippedJobs } from '../../state/skipped-jobs.ts';
import { CheckpointIndex, type InProgress } from './checkpoint-index.ts';
import {
  ackedExcept,
  Checkpoint,
  type DeliveryState,
  Phase,
  type PhaseNumber,
  plainDelivery,
  releasedId,
  URGENT_MS,
} from './checkpoints.ts';
import type { POP_COMMANDS, PopReceipt } from './commands.ts';
import { type PackedPopQueue, PopQueue, type PopQueueAddress, placeOf } from './pop-queue.ts';
import { WaitingRoom } from './waiting-room.ts';

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly groups: Groups;
  readonly tokens: Tokens;
  readonly pop: PopTable;
  readonly deadLetterReasons: DeadLetterReasons;
  readonly progressTopics: ProgressTopics;
  readonly journal: JobJournal;
}

/**
 * How far failures and returns may exceed the limit on all checkpoints. When deliveries have stopped at that limit,
 * those in progress can still fail. If that were refused, their retries would come early.
 */
const SPLIT_HEADROOM = 1.25;
/** How far the queues below popCheckpointFloor may exceed the total. */
const FLOOR_HEADROOM = 1.2;
/** Removed jobs, and gaps, that one look passes. Apply takes a step for each. */
const MAX_PASSED_REMOVED = 4_096;
const PHASE_OF_RETURN = { popReturn: Phase.returned, popBackOff: Phase.resting, popSleep: Phase.sleeping } as const;

/** Apply does not need the error of a failure. */
type Change = CommandOf<'popChange' | 'popChangePhase'> | Omit<CommandOf<'popFail'>, 'member' | 'reason'>;

const DONE: CommandResult = { error: 0, results: [] };
const NO_GAPS: readonly never[] = [];
const checkpointsIn = ({ checkpoints }: PopQueue): number => checkpoints.size;
const firstStored = ({ gaps, minOffset }: QueueState, from: number): number => gaps.skip(Math.max(from, minOffset));
const withIds = (queue: PopQueue | undefined, ids: readonly number[]): Checkpoint[] =>
  [...new Set(ids)].flatMap((id) => queue?.checkpoints.get(id) ?? []);

/**
 * Pop consumption (RocketMQ 5's pop mode): no consumer owns a queue. Each delivery makes its messages invisible for a
 * time, and those that are not acknowledged by then are delivered again. This state is replicated, so a new leader
 * neither forgets an acknowledgement nor makes a message visible early.
 */
export class PopTable implements LargeStateTable, CommandHandler<typeof POP_COMMANDS> {
  readonly name = 'pop';
  /** The jobs that a group has skipped, and those that were removed. Both are saved as tables of their own. */
  readonly skipped: SkippedJobs;
  readonly removed: RemovedJobs;
  readonly room: WaitingRoom;
  /** Notified of each new checkpoint. */
  onInvisible: ((group: string, untilMs: number) => void) | null = null;
  /** Notified of each job that falls asleep. */
  onSleep: ((queue: PopQueue, checkpoint: Checkpoint) => void) | null = null;
  /** Notified of each job that is removed while a consumer has it. */
  onRevoked: ((group: string, checkpoint: Checkpoint) => void) | null = null;
  /** Notified when a group forgets a topic. */
  onForgotten: ((group: string) => void) | null = null;
  /** Counts the changes after which finished messages may come again. No part of the state. */
  resets = 0;
  readonly journal: JobJournal;
  readonly #tables: Tables;
  /** By group, then by queueKey(). An entry is made when the group's cursor first moves, and stays when it is idle. */
  #byGroup = new Map<string, Map<number, PopQueue>>();
  readonly #index = new CheckpointIndex();
  /** Replaced jobs whose last attempt the present command has ended. It is empty between commands. */
  readonly #outdated: (readonly [PopQueue, offset: number])[] = [];
  #queues = 0;
  #checkpoints = 0;
  /** The result of prepareDrop(), until the deletion of its topic is applied. */
  readonly #prepared = new PreparedDrop<WithoutTopic<PopQueue>>();

  constructor(tables: Tables) {
    this.#tables = tables;
    this.journal = tables.journal;
    this.skipped = new SkippedJobs(tables);
    this.removed = new RemovedJobs(tables);
    this.room = new WaitingRoom(tables);
  }

  /** Pairs of group and queue. */
  get queueCount(): number {
    return this.#queues;
  }

  queue(group: string, topicId: number, queueId: number): PopQueue | undefined {
    return this.#byGroup.get(group)?.get(queueKey(topicId, queueId));
  }

  /** The group's popped queues, by queueKey(). */
  queuesOf(group: string): ReadonlyMap<number, PopQueue> | undefined {
    return this.#byGroup.get(group);
  }

  /**
   * Whether the group has popped messages that are not done: still invisible, or visible again and not popped since.
   */
  isPopping(group: string): boolean {
    for (const queue of this.#byGroup.get(group)?.values() ?? []) if (queue.isPopping()) return true;
    return false;
  }

  /** Whether a consumer of the group may still be handling a message. */
  hasInvisible(group: string, logTimeMs: number): boolean {
    for (const queue of this.#byGroup.get(group)?.values() ?? []) if (queue.hasInvisible(logTimeMs)) return true;
    return false;
  }

  /** The messages that are with consumers. Below feature level 8, those that wait for a retry count, too. */
  inProgress(
    group: string,
    topicId: number,
    logTimeMs: number,
    countOf?: (checkpoint: Checkpoint) => number,
  ): InProgress {
    return this.#index.inProgress(group, topicId, logTimeMs, countOf);
  }

  /** Messages that wait for their ordering key, over all groups. */
  get waitingCount(): number {
    return this.room.messageCount;
  }

  /** Frees the memory of all watchers. */
  dropWatchers(): void {
    for (const queues of this.#byGroup.values()) for (const queue of queues.values()) this.unwatch(queue);
  }

  /** Frees the memory of one watcher. */
  unwatch(queue: PopQueue): void {
    if (queue.watcher !== null) this.room.noteKeys(queue, 0);
    queue.watcher = null;
  }

  get checkpointCount(): number {
    return this.#checkpoints;
  }

  /**
   * Where the next pop begins: after the popped messages, else at the committed offset, else at `initial`; never before
   * the first retained message, and never in a gap.
   */
  cursor(group: string, topicId: number, queueId: number, initial: number): number {
    const stored = this.#tables.topics.queue(topicId, queueId);
    const cursor =
      this.queue(group, topicId, queueId)?.cursor ?? this.#committedOffset(group, topicId, queueId) ?? initial;
    return stored === undefined ? cursor : firstStored(stored, cursor);
  }

  #committedOffset(group: string, topicId: number, queueId: number): number | undefined {
    return this.#tables.groups.named(group)?.offsets.get(queueKey(topicId, queueId));
  }

  /** Whether the group has passed a message, and will not get it again. */
  hasEnded({ group, topicId, queueId }: PopQueueAddress, offset: number): boolean {
    const queue = this.queue(group, topicId, queueId);
    const isPending = queue?.checkpointWith(offset) !== undefined || queue?.waiting.has(offset) === true;
    return !isPending && offset < this.cursor(group, topicId, queueId, 0);
  }

  handle(command: CommandsIn<typeof POP_COMMANDS>, entry: AppliedEntry, placed: PlacedReferences): CommandResult {
    const result = this.#apply(command, entry, placed);

    // A removal within the command would move the group's offset past messages that are between two checkpoints.
    for (let next = this.#outdated.pop(); next !== undefined; next = this.#outdated.pop()) {
      const [{ group, topicId, queueId }, offset] = next;
      this.removeJob({ type: 'popRevoke', group, topicId, queueId, offset }, entry);
      this.#tables.listener?.onJobReplaced(topicId, group);
    }
    return result;
  }

  #apply(command: CommandsIn<typeof POP_COMMANDS>, entry: AppliedEntry, placed: PlacedReferences): CommandResult {
    switch (command.type) {
      case 'popTake':
        return this.#take(command, entry);
      case 'popLook':
        return this.#look(command);
      case 'popHasten':
        return this.#hasten(command, entry);
      case 'popPick':
        return this.#pick(command, entry);
      case 'popTakeMany':
        return this.#takeMany(command, entry);
      case 'popReviveMany':
        return this.#reviveMany(command, entry);
      case 'popRevive':
      case 'popRescue':
        return this.#revive(command, entry);
      case 'popRescueSome':
        return this.#reviveSome(command, entry);
      case 'popAck':
        return { error: 0, results: this.#finishAll(command.receipts, entry) };
      case 'popAckRanges':
        return { error: 0, results: this.#ackRanges(command, entry) };
      case 'popChange':
      case 'popChangePhase':
      case 'popFail':
        return this.#change(command, entry);
      case 'popRelease':
        return { error: 0, results: this.#release(command, entry) };
      case 'popRenew':
        return this.#renew(command, entry);
      case 'popExpire':
        return this.#expire(command, entry);
      case 'popReturn':
      case 'popBackOff':
      case 'popSleep':
        return this.#return(command, entry);
      case 'popWake':
        return this.#wake(command, entry);
      case 'popForget':
        return this.#forget(command, entry);
      case 'popRemove':
      case 'popRevoke':
        return this.removeJob(command, entry);
      case 'popBury':
      case 'popBuryFor':
        return this.#deadLetter(command, entry, placed);
      case 'popGiveUp':
        return this.#giveUp(command, entry, placed);
    }
  }

  #take(command: CommandOf<'popTake'>, entry: AppliedEntry): CommandResult {
    const { from, count, invisibleMs } = command;
    const queue = this.#atCursor(command);
    if (typeof queue === 'string') return refused(queue);
    queue.cursor = from + count;
    queue.lastDeliveryMs = entry.logTimeMs;
    if (queue.cursor > (queue.watcher?.expectsTakesTo ?? 0)) this.unwatch(queue);
    const delivery = this.#delivery(Phase.held, entry.logTimeMs, 0);
    const id = this.#tables.tokens.of(entry.index);
    const taken = new Checkpoint(id, from, count, entry.logTimeMs + invisibleMs, 0, delivery);
    this.#put(queue, taken);
    this.#passMissing(queue, taken);
    this.journal.addLeft('started', queue, taken);
    return DONE;
  }

  /** Acknowledges the removed jobs and the gaps among messages that were just taken. */
  #passMissing(queue: PopQueue, { id, baseOffset: from, endOffset: to }: Checkpoint): void {
    const gaps = this.#gapsIn(queue, from, to);
    if (gaps === NO_GAPS && this.removed.of(queue) === undefined) return;

    const passed = [...this.removed.between(queue, from, to)];
    for (const [start, end] of gaps) for (let offset = start; offset < end; offset++) passed.push(offset);
    this.#ackAll(passed.map((offset) => [queue.group, queue.topicId, queue.queueId, id, offset]));
  }

  /** A group meets gaps if it is new, has moved back, or has removed old jobs. */
  #gapsIn({ topicId, queueId }: PopQueue, from: number, to: number): Iterable<readonly [start: number, end: number]> {
    const gaps = this.#tables.topics.queue(topicId, queueId)?.gaps;
    return gaps === undefined || gaps.end <= from ? NO_GAPS : gaps.between(from, to);
  }

  #takeMany(
    { group, topicId, invisibleMs, takes, picks }: CommandOf<'popTakeMany' | 'popReviveMany'>,
    entry: AppliedEntry,
  ): CommandResult {
    const results: CommandResult[] = [];
    for (const [queueId, from, count] of takes) {
      results.push(this.#take({ type: 'popTake', group, topicId, queueId, from, count, invisibleMs }, entry));
    }
    for (const [queueId, from, distances, after] of picks) {
      const queue = this.queue(group, topicId, queueId);
      const isUnfinished = (offset: number): boolean =>
        queue?.checkpointWith(offset) !== undefined || queue?.waiting.has(offset) === true;
      if (after.some(isUnfinished)) results.push(refused('FENCED'));
      else results.push(this.#pick({ type: 'popPick', group, topicId, queueId, from, distances, invisibleMs }, entry));
    }
    return results.includes(DONE) ? DONE : (results[0] ?? refused('FENCED'));
  }

  /** @returns the queue whose cursor the command may move. It is made if the group has not popped it before */
  #atCursor({ type, group, topicId, queueId, from, count }: CommandOf<'popTake' | 'popLook'>): PopQueue | ErrorCode {
    const stored = this.#tables.topics.queue(topicId, queueId);
    if (stored === undefined) return 'QUEUE_NOT_FOUND';
    if (isClaimed(this.#tables.groups.named(group))) return 'GROUP_MODE_CONFLICT';

    const queue = this.queue(group, topicId, queueId);
    const cursor = firstStored(stored, queue?.cursor ?? this.#committedOffset(group, topicId, queueId) ?? from);
    // The proposal came from a leader that has lost its term, and the cursor has moved since.
    if (cursor !== from || from + count > stored.nextOffset) return 'FENCED';
    // A take must not overtake messages that have begun to wait since its proposal.
    if (type === 'popTake' && (count < 1 || (queue?.waiting.size ?? 0) > 0)) return 'FENCED';
    if (type === 'popTake' && this.#fullnessOf(queue, group, topicId) >= 1) return 'TOO_MANY';
    if (queue !== undefined) return queue;
    if (this.#queues >= StateLimits.maxPopQueues) return 'TOO_MANY';
    // The members of a stream may have moved the offset back.
    this.skipped.rewind({ group, topicId, queueId }, from);
    return (
      this.#tables.groups.setOffset(group, topicId, queueId, from) ??
      this.#add(new PopQueue(group, topicId, queueId, from))
    );
  }

  /** How near a queue is to the limits on checkpoints. From 1 on, it delivers no new messages. */
  fullness(group: string, topicId: number, queueId: number): number {
    return this.#fullnessOf(this.queue(group, topicId, queueId), group, topicId);
  }

  #fullnessOf(queue: PopQueue | undefined, group: string, topicId: number): number {
    const { maxPopCheckpoints, maxPopCheckpointsPerQueue, maxPopRetries, popCheckpointFloor } = StateLimits;
    const inQueue = this.deliveryCount(queue) / maxPopCheckpointsPerQueue;
    const hasFloor =
      this.#tables.featureLevel >= LevelOf.checkpointFloor && this.#checkpoints < FLOOR_HEADROOM * maxPopCheckpoints;
    if (hasFloor && (queue?.checkpoints.size ?? 0) < popCheckpointFloor) return inQueue;
    if (this.#checkpoints >= maxPopCheckpoints) return 1;
    return Math.max(this.#checkpoints / maxPopCheckpoints, inQueue, this.retryCount(group, topicId) / maxPopRetries);
  }

  /** The checkpoints that count towards maxPopCheckpointsPerQueue. */
  deliveryCount(queue: PopQueue | undefined): number {
    return (this.#countsRetriesApart ? queue?.heldCount : queue?.checkpoints.size) ?? 0;
  }

  /** The checkpoints that count towards maxPopRetries. */
  retryCount(group: string, topicId: number): number {
    return this.#countsRetriesApart ? this.#index.retries(group, topicId) : 0;
  }

  get #countsRetriesApart(): boolean {
    return this.#tables.featureLevel >= LevelOf.separateRetryLimit;
  }

  /** Whether a part of a delivery may get a checkpoint of its own. */
  #maySplit(queue: PopQueue, phase: PhaseNumber): boolean {
    if (this.#countsRetriesApart && phase >= Phase.failed)
      return this.#checkpoints < SPLIT_HEADROOM * StateLimits.maxPopCheckpoints;
    return this.deliveryCount(queue) < StateLimits.maxPopCheckpointsPerQueue;
  }

  #look(command: CommandOf<'popLook'>): CommandResult {
    const { topicId, queueId, from, count } = command;
    const queue = this.#atCursor(command);
    if (typeof queue === 'string') return refused(queue);
    queue.dropWaiting(this.#tables.topics.queue(topicId, queueId)?.minOffset ?? 0);
    this.room.update(queue);
    const to = from + Math.min(count, this.room.messagesFor(queue));
    let at = from;
    for (const [start, end] of this.#gapsIn(queue, from, to)) {
      queue.look(at, start);
      at = end;
    }
    queue.look(at, to);
    queue.skip(this.removed.between(queue, from, queue.cursor));
    this.room.update(queue);
    this.#moved(queue);
    return DONE;
  }

  /** The farthest offset to which one look may move the cursor. */
  endOfLook(group: string, queue: QueueState, from: number): number {
    const removed = this.removed.of(placeOf(group, queue))?.lowest(MAX_PASSED_REMOVED + 1, undefined, from);
    const endByRemoved = removed?.[MAX_PASSED_REMOVED] ?? queue.nextOffset;
    return Math.min(endByRemoved, queue.gaps.startAfter(from, MAX_PASSED_REMOVED));
  }

  /** Number of the group's urgent jobs that wait. */
  urgentCount(group: string, topicId: number): number {
    return this.#index.urgent(group, topicId);
  }

  /** Whether the messages between the cursor and an offset have room to wait. */
  mayLookAt(group: string, { topic, queueId }: QueueState, offset: number): boolean {
    const passed = offset - this.cursor(group, topic.id, queueId, 0);
    return passed < this.room.messagesFor(this.queue(group, topic.id, queueId));
  }

  /**
   * Gives a waiting job an urgent checkpoint of its own, for `runNow()`. MESSAGE_NOT_FOUND: the job no longer waits.
   */
  #hasten(command: CommandOf<'popHasten'>, { index, logTimeMs }: AppliedEntry): CommandResult {
    const { group, topicId, queueId, offset } = command;
    const old = this.queue(group, topicId, queueId)?.checkpointWith(offset);
    if (old?.isUrgent === true) return DONE;
    if (this.urgentCount(group, topicId) >= StateLimits.maxUrgentJobs) return refused('TOO_MANY');

    const looked = this.#lookPast(command);
    if (looked !== DONE) return looked;

    const queue = this.queue(group, topicId, queueId);
    const wasReturned = old !== undefined && old.delivery.phase >= Phase.returned;
    if (queue === undefined || !(wasReturned || queue.waiting.has(offset))) return refused('MESSAGE_NOT_FOUND');
    if (!this.#maySplit(queue, Phase.returned)) return refused('TOO_MANY');

    if (old === undefined) queue.pick([offset]);
    else queue.ack(old, offset);
    if (old?.left === 0) this.#remove(queue, old);
    this.room.update(queue);

    const id = this.#tables.tokens.of(index);
    const delivery = this.#delivery(Phase.returned, logTimeMs, old?.delivery.deaths ?? 0);
    this.#put(queue, new Checkpoint(id, offset, 1, URGENT_MS, old?.attempts ?? -1, delivery));
    this.journal.add('hastened', queue, offset);
    return DONE;
  }

  /**
   * Moves the cursor past a job that is to become urgent. A separate `popLook` would be fenced again and again by the
   * takes of busy workers.
   */
  #lookPast({ group, topicId, queueId, offset }: CommandOf<'popHasten'>): CommandResult {
    const stored = this.#tables.topics.queue(topicId, queueId);
    if (stored === undefined) return refused('TOPIC_NOT_FOUND');
    const from = this.cursor(group, topicId, queueId, 0);
    if (offset < from) return DONE;
    if (!this.mayLookAt(group, stored, offset)) return refused('TOO_MANY');

    const to = Math.min(offset + 1, this.endOfLook(group, stored, from));
    const looked = this.#look({ type: 'popLook', group, topicId, queueId, from, count: to - from });
    return looked === DONE && to <= offset ? refused('NOT_READY') : looked;
  }

  #pick(
    { group, topicId, queueId, from, distances, invisibleMs }: CommandOf<'popPick'>,
    entry: AppliedEntry,
  ): CommandResult {
    const queue = this.queue(group, topicId, queueId);
    const offsets = distances.map((distance) => from + distance);
    if (queue === undefined || offsets.length === 0 || !offsets.every((offset) => queue.waiting.has(offset)))
      return refused('FENCED');
    if (this.fullness(group, topicId, queueId) >= 1) return refused('TOO_MANY');
    queue.pick(offsets);
    queue.lastDeliveryMs = entry.logTimeMs;
    this.room.update(queue);
    const id = this.#tables.tokens.of(entry.index);
    const count = (distances.at(-1) as number) + 1;
    const delivery = this.#delivery(Phase.held, entry.logTimeMs, 0);
    this.#deliver(
      queue,
      new Checkpoint(id, from, count, entry.logTimeMs + invisibleMs, 0, delivery, ackedExcept(distances)),
    );
    return DONE;
  }

  #revive(command: CommandOf<'popRevive' | 'popRescue'>, entry: AppliedEntry): CommandResult {
    const { group, topicId, queueId, checkpoint: id, upTo, invisibleMs } = command;
    const queue = this.queue(group, topicId, queueId);
    const checkpoint = queue?.checkpoints.get(id);
    if (queue === undefined || checkpoint === undefined || checkpoint.invisibleUntilMs > entry.logTimeMs)
      return refused('FENCED');
    this.#remove(queue, checkpoint);
    const minOffset = this.#tables.topics.queue(topicId, queueId)?.minOffset ?? 0;
    if (checkpoint.endOffset <= minOffset) {
      // Retention has removed all of its messages.
      this.#ended(queue, checkpoint);
      return refused('MESSAGE_NOT_FOUND');
    }
    queue.lastDeliveryMs = entry.logTimeMs;
    const end = Math.min(upTo, checkpoint.endOffset);
    const { attempts, deaths, phase } =
      command.type === 'popRescue'
        ? command
        : { attempts: checkpoint.attempts + 1, deaths: checkpoint.delivery.deaths, phase: Phase.held };
    const delivery = this.#delivery(phase, entry.logTimeMs, deaths);
    if (checkpoint.isHeld) this.journal.addLeft('lost', queue, checkpoint, minOffset, end);
    if (end > checkpoint.baseOffset)
      this.#deliver(
        queue,
        checkpoint.again(this.#tables.tokens.of(entry.index), end, entry.logTimeMs + invisibleMs, attempts, delivery),
      );
    const rest = end < checkpoint.endOffset ? checkpoint.from(Math.max(end, checkpoint.baseOffset)) : null;
    if (rest !== null && rest.left > 0) this.#put(queue, rest);
    return DONE;
  }

  #reviveMany(command: CommandOf<'popReviveMany'>, entry: AppliedEntry): CommandResult {
    const { group, topicId, invisibleMs, revivals } = command;
    const { logTimeMs } = entry;
    let result = this.#takeMany(command, entry);

    for (const [queueId, attempts, ids] of revivals) {
      const queue = this.queue(group, topicId, queueId);
      const due = withIds(queue, ids).filter((one) => one.isSleeping || one.invisibleUntilMs <= logTimeMs);
      if (queue === undefined || due.length === 0) continue;

      queue.lastDeliveryMs = logTimeMs;
      this.#join(queue, due, entry, invisibleMs, attempts, this.#delivery(Phase.held, logTimeMs, 0));
      result = DONE;
    }
    return result;
  }

  /** Moves single jobs into one checkpoint of this entry. @param singles by offset, and at least one */
  #join(
    queue: PopQueue,
    singles: readonly Checkpoint[],
    { index, logTimeMs }: AppliedEntry,
    invisibleMs: number,
    attempts: number,
    delivery: DeliveryState,
  ): void {
    for (const checkpoint of singles) {
      if (checkpoint.isHeld) this.journal.addLeft('lost', queue, checkpoint);
      this.#remove(queue, checkpoint);
      checkpoint.ack(checkpoint.baseOffset);
    }

    const from = (singles[0] as Checkpoint).baseOffset;
    const distances = singles.map(({ baseOffset }) => baseOffset - from);
    const id = this.#tables.tokens.of(index);
    const count = (distances.at(-1) as number) + 1;
    this.#deliver(
      queue,
      new Checkpoint(id, from, count, logTimeMs + invisibleMs, attempts, delivery, ackedExcept(distances)),
    );
  }

  #reviveSome(command: CommandOf<'popRescueSome'>, entry: AppliedEntry): CommandResult {
    const { group, topicId, queueId, checkpoint: id, from, distances, invisibleMs, attempts, deaths, phase } = command;
    const queue = this.queue(group, topicId, queueId);
    const checkpoint = queue?.checkpoints.get(id);
    if (queue === undefined || checkpoint === undefined || checkpoint.invisibleUntilMs > entry.logTimeMs)
      return refused('FENCED');
    const minOffset = this.#tables.topics.queue(topicId, queueId)?.minOffset ?? 0;
    const moved: number[] = [];
    for (const distance of distances) {
      const offset = from + distance;
      if (offset < minOffset) this.#ack(queue, checkpoint, offset);
      else if (checkpoint.contains(offset) && queue.ack(checkpoint, offset)) moved.push(distance);
    }
    if (checkpoint.isHeld) for (const distance of moved) this.journal.add('lost', queue, from + distance, checkpoint);
    if (moved.length > 0) {
      if (checkpoint.left === 0) this.#remove(queue, checkpoint);
      const token = this.#tables.tokens.of(entry.index);
      const count = (moved.at(-1) as number) + 1;
      const delivery = this.#delivery(phase, entry.logTimeMs, deaths);
      queue.lastDeliveryMs = entry.logTimeMs;
      this.#deliver(
        queue,
        new Checkpoint(token, from, count, entry.logTimeMs + invisibleMs, attempts, delivery, ackedExcept(moved)),
      );
    }
    this.#moved(queue);
    return DONE;
  }

  #ackAll(receipts: readonly PopReceipt[], isByWorker = false): number[] {
    const touched = new Set<PopQueue>();
    const errors = receipts.map(([group, topicId, queueId, id, offset]) => {
      const queue = this.queue(group, topicId, queueId);
      const checkpoint = queue?.checkpoints.get(id);
      if (queue === undefined || !this.#ack(queue, checkpoint, offset)) return ERRORS.RECEIPT_EXPIRED.number;
      if (isByWorker) this.journal.add('finished', queue, offset, checkpoint);
      touched.add(queue);
      return 0;
    });
    for (const queue of touched) this.#moved(queue);
    return errors;
  }

  #finishAll(receipts: readonly PopReceipt[], entry: AppliedEntry): number[] {
    const errors = this.#ackAll(receipts, true);
    for (const [at, [group, topicId, queueId, , offset]] of receipts.entries()) {
      if (errors[at] !== 0 || !this.#indexesFinishes(topicId)) continue;
      this.#tables.ids.putKeys(topicId, [finishHash(group, queueId, offset)], entry.position, entry.logTimeMs);
    }
    return errors;
  }

  /**
   * Whether each finish of a job in the topic gets a row in the key index of the log. A finish ends the progress of its
   * job, and after a reset of the group only that row still knows of it.
   */
  #indexesFinishes(topicId: number): boolean {
    return this.#tables.featureLevel >= LevelOf.lastingProgress && this.#tables.progressTopics.mayHave(topicId);
  }

  #ackRanges({ group, topicId, ranges }: CommandOf<'popAckRanges'>, entry: AppliedEntry): number[] {
    const isIndexed = this.#indexesFinishes(topicId);
    const touched = new Set<PopQueue>();
    const expired: number[] = [];
    let position = 0;
    for (const [queueId, id, from, count, isSkipped] of ranges) {
      const queue = this.queue(group, topicId, queueId);
      const checkpoint = queue?.checkpoints.get(id);
      const expiredBefore = expired.length;
      // Both count from the start of the range. Offsets would not do: beyond 2^53, adding 1 may not change them.
      let firstAcked = 0;
      for (let i = 0; i < count; i++, position++) {
        if (queue !== undefined && this.#ack(queue, checkpoint, from + i)) {
          if (isIndexed && isSkipped !== true)
            this.#tables.ids.putKeys(topicId, [finishHash(group, queueId, from + i)], entry.position, entry.logTimeMs);
          this.journal.add(isSkipped === true ? 'skipped' : 'finished', queue, from + i, checkpoint);
          continue;
        }
        expired.push(position);
        if (isSkipped === true) this.skipped.add({ group, topicId, queueId }, from + firstAcked, from + i);
        firstAcked = i + 1;
      }
      if (isSkipped === true) this.skipped.add({ group, topicId, queueId }, from + firstAcked, from + count);
      if (queue !== undefined && expired.length - expiredBefore < count) touched.add(queue);
    }
    for (const queue of touched) this.#moved(queue);
    return expired;
  }

  /** @returns false if the receipt has expired */
  #ack(queue: PopQueue, checkpoint: Checkpoint | undefined, offset: number): boolean {
    // The messages were delivered again, or are done. For the client this is the same.
    if (checkpoint === undefined || !checkpoint.contains(offset)) return false;
    // The message is done, or has a newer receipt. Then it could be delivered again even though this acknowledgement
    // had succeeded.
    if (!queue.ack(checkpoint, offset)) return false;
    if (checkpoint.left === 0) this.#remove(queue, checkpoint);
    queue.watcher?.finished(offset);
    queue.replaced?.delete(offset);
    return true;
  }

  /** @param releasedAs id of the message's new checkpoint, if that is not the entry's token */
  #change(command: Change, entry: AppliedEntry, releasedAs?: number): CommandResult {
    const token = this.#tables.tokens.of(entry.index);
    const [group, topicId, queueId, id, offset] = command.receipt;
    const queue = this.queue(group, topicId, queueId);
    const checkpoint = queue?.checkpoints.get(id);
    if (queue === undefined || checkpoint === undefined || !checkpoint.contains(offset) || checkpoint.isAcked(offset))
      return refused('RECEIPT_EXPIRED');

    const { attempts, delivery: old } = checkpoint;
    const phase = phaseAfter(command, checkpoint);
    if (checkpoint.left > 1 && !this.#maySplit(queue, phase)) return refused('TOO_MANY');
    queue.ack(checkpoint, offset);
    if (checkpoint.left === 0) this.#remove(queue, checkpoint);

    if (phase === Phase.failed && checkpoint.isHeld) this.journal.add('failed', queue, offset, checkpoint);
    else if (phase <= Phase.isolated && !checkpoint.isHeld) this.journal.add('started', queue, offset, checkpoint);
    else if (!checkpoint.isHeld && command.invisibleMs === 0) this.journal.add('hastened', queue, offset);

    // A message whose consumer could report a failure does not kill its consumers.
    const deaths = phase === Phase.failed ? 0 : old.deaths;
    let delivery = phase === old.phase ? old : this.#delivery(phase, old.sinceMs, deaths);
    if (command.type === 'popFail') {
      delivery = { phase, sinceMs: delivery.sinceMs, deaths: delivery.deaths, failurePosition: entry.position };
      if (releasedAs !== undefined) delivery = { ...delivery, failureToken: token };
    }

    this.#put(
      queue,
      new Checkpoint(releasedAs ?? token, offset, 1, entry.logTimeMs + command.invisibleMs, attempts, delivery),
    );
    return DONE;
  }

  #release({ group, topicId, jobs }: CommandOf<'popRelease'>, entry: AppliedEntry): number[] {
    return jobs.map(([queueId, checkpoint, offset, invisibleMs, phase], at) => {
      const next = releasedId(entry.position, at);
      if (phase === Phase.failed) {
        const receipt = [group, topicId, queueId, checkpoint, offset] as const;
        return this.#change({ type: 'popFail', receipt, invisibleMs }, entry, next).error;
      }

      const type = phase === Phase.sleeping ? 'popSleep' : 'popReturn';
      const returned = {
        type,
        group,
        topicId,
        queueId,
        checkpoint,
        from: offset,
        to: offset + 1,
        invisibleMs,
      } as const;
      return this.#return(returned, entry, next).error;
    });
  }

  #renew(
    { group, topicId, queueId, checkpoint: id, invisibleMs }: CommandOf<'popRenew'>,
    entry: AppliedEntry,
  ): CommandResult {
    const queue = this.queue(group, topicId, queueId);
    const checkpoint = queue?.checkpoints.get(id);
    if (queue === undefined || checkpoint === undefined) return refused('RECEIPT_EXPIRED');
    this.#remove(queue, checkpoint);
    this.#put(queue, checkpoint.renewed(Math.max(checkpoint.invisibleUntilMs, entry.logTimeMs + invisibleMs)));
    return DONE;
  }

  #expire(
    { group, topicId, queueId, checkpoint: id, invisibleUntilMs }: CommandOf<'popExpire'>,
    entry: AppliedEntry,
  ): CommandResult {
    const queue = this.queue(group, topicId, queueId);
    const checkpoint = queue?.checkpoints.get(id);
    if (queue === undefined || checkpoint?.invisibleUntilMs !== invisibleUntilMs) return refused('FENCED');
    this.#remove(queue, checkpoint);
    this.#put(queue, checkpoint.renewed(Math.min(invisibleUntilMs, entry.logTimeMs)));
    return DONE;
  }

  /** @param next id of the messages' new checkpoint */
  #return(
    command: CommandOf<keyof typeof PHASE_OF_RETURN>,
    entry: AppliedEntry,
    next = this.#tables.tokens.of(entry.index),
  ): CommandResult {
    const { group, topicId, queueId, checkpoint: id, from, to, invisibleMs } = command;
    const phase = PHASE_OF_RETURN[command.type];
    const queue = this.queue(group, topicId, queueId);
    const checkpoint = queue?.checkpoints.get(id);
    if (
      queue === undefined ||
      checkpoint === undefined ||
      from < checkpoint.baseOffset ||
      to > checkpoint.endOffset ||
      to < from
    )
      return refused('RECEIPT_EXPIRED');
    const delivery = this.#delivery(phase, checkpoint.delivery.sinceMs, checkpoint.delivery.deaths);
    const returned = checkpoint.returned(next, from, to, entry.logTimeMs + invisibleMs, delivery);
    if (returned.left === 0) return refused('RECEIPT_EXPIRED');
    if (checkpoint.left > returned.left && !this.#maySplit(queue, phase)) return refused('TOO_MANY');
    for (let offset = from; offset < to; offset++)
      if (queue.ack(checkpoint, offset)) this.journal.add('returned', queue, offset, checkpoint);
    if (checkpoint.left === 0) this.#remove(queue, checkpoint);
    this.#put(queue, returned);
    return DONE;
  }

  #wake(
    { group, topicId, queueId, checkpoints, invisibleMs }: CommandOf<'popWake'>,
    entry: AppliedEntry,
  ): CommandResult {
    const queue = this.queue(group, topicId, queueId);
    const sleeping = withIds(queue, checkpoints).filter(({ isSleeping }) => isSleeping);
    if (queue === undefined || sleeping[0] === undefined) return DONE;

    const { attempts, delivery: old } = sleeping[0];
    this.#join(queue, sleeping, entry, invisibleMs, attempts, this.#delivery(Phase.returned, old.sinceMs, old.deaths));
    return DONE;
  }

  #forget({ group, topicId, queueId }: CommandOf<'popForget'>, entry: AppliedEntry): CommandResult {
    const queue = this.queue(group, topicId, queueId);
    if (queue === undefined) return DONE;
    if (queue.hasInvisible(entry.logTimeMs)) return refused('FENCED');
    this.reset(group, topicId, queueId, this.#committedOffset(group, topicId, queueId) ?? queue.cursor);
    return DONE;
  }

  #deadLetter(
    command: CommandOf<'popBury'> | CommandOf<'popBuryFor'>,
    entry: AppliedEntry,
    placed: PlacedReferences,
  ): CommandResult {
    const { group, topicId, queueId, checkpoint: id } = command;
    const queue = this.queue(group, topicId, queueId);
    const checkpoint = queue?.checkpoints.get(id);
    if (queue === undefined || checkpoint === undefined || checkpoint.invisibleUntilMs > entry.logTimeMs)
      return refused('FENCED');
    const dead = this.#tables.topics.internal(dlqTopicOf(group), 1);
    let moved = 0;
    placed.references.forEach((reference, i) => {
      // Acknowledged after the leader gathered the references.
      if (checkpoint.isAcked(reference.originOffset) && reference.originTopicId === topicId) return;
      const deadLetterOffset = this.#tables.placeReference(
        { ...reference, topicId: dead.id, queueId: 0 },
        placed.referencePosition(i),
        entry.logTimeMs,
      );
      if (command.type === 'popBuryFor' && deadLetterOffset >= 0)
        this.#tables.deadLetterReasons.note(group, deadLetterOffset, command.member, command.reason);
      moved++;
    });
    for (const offset of checkpoint.offsetsLeft()) this.skipped.add(queue, offset);
    // A message that retention has deleted gets no letter.
    this.journal.addLeft('deadLetter', queue, checkpoint, this.skipped.minOffsetOf(queue));
    this.#remove(queue, checkpoint);
    this.#ended(queue, checkpoint);
    return { error: 0, results: [moved] };
  }

  #giveUp({ receipt }: CommandOf<'popGiveUp'>, entry: AppliedEntry, placed: PlacedReferences): CommandResult {
    const [group, topicId, queueId, id, offset] = receipt;
    const queue = this.queue(group, topicId, queueId);
    const checkpoint = queue?.checkpoints.get(id);
    if (queue === undefined || !this.#ack(queue, checkpoint, offset)) return refused('RECEIPT_EXPIRED');
    this.journal.add('deadLetter', queue, offset, checkpoint);
    const dead = this.#tables.topics.internal(dlqTopicOf(group), 1);
    for (const reference of placed.references)
      this.#tables.placeReference(
        { ...reference, topicId: dead.id, queueId: 0 },
        placed.referencePosition(0),
        entry.logTimeMs,
      );
    this.skipped.add(queue, offset);
    this.#moved(queue);
    return DONE;
  }

  /** MESSAGE_NOT_FOUND: it was finished since the proposal. */
  removeJob(command: CommandOf<'popRemove' | 'popRevoke'>, entry: AppliedEntry): CommandResult {
    const { group, topicId, queueId, offset } = command;
    if (this.#tables.topics.queue(topicId, queueId) === undefined) return refused('TOPIC_NOT_FOUND');
    if (isClaimed(this.#tables.groups.named(group))) return refused('GROUP_MODE_CONFLICT');
    if (this.removed.of(command)?.has(offset) === true) return DONE;
    const queue = this.queue(group, topicId, queueId);
    if (offset >= this.cursor(group, topicId, queueId, 0)) {
      if (!this.removed.add(command, offset)) return refused('TOO_MANY');
      this.journal.add('removed', command, offset);
      return DONE;
    }
    const checkpoint = queue?.checkpointWith(offset);
    const isRunning = checkpoint?.isHeld === true && checkpoint.invisibleUntilMs > entry.logTimeMs;
    if (isRunning && command.type === 'popRemove') return refused('JOB_RUNNING');
    if (checkpoint?.isHeld === true) this.onRevoked?.(group, checkpoint);
    if (checkpoint !== undefined) this.#ackAll([[group, topicId, queueId, checkpoint.id, offset]]);
    else if (queue?.waiting.has(offset) === true) {
      queue.skip([offset]);
      this.room.update(queue);
      this.#moved(queue);
    } else return refused('MESSAGE_NOT_FOUND');
    this.removed.addPassed(command, offset);
    this.journal.add('removed', command, offset);
    return DONE;
  }

  /**
   * For a running job that a newer one has replaced: removes it when its attempt ends, unless that finishes it or makes
   * it a dead letter. Every other end, such as a failure, a return or the death of the worker, moves the job to a
   * checkpoint that #put() sees.
   */
  endAfterAttempt({ group, topicId, queueId }: PopQueueAddress, offset: number): void {
    const queue = this.queue(group, topicId, queueId);
    const checkpoint = queue?.checkpointWith(offset);
    if (queue === undefined || checkpoint === undefined) return;

    queue.replaced ??= new Map();
    queue.replaced.set(offset, checkpoint.delivery.sinceMs);
  }

  #noteOutdated(queue: PopQueue, checkpoint: Checkpoint): void {
    if (queue.replaced === null || queue.replaced.size === 0) return;

    for (const offset of checkpoint.offsetsLeft()) {
      const sinceMs = queue.replaced.get(offset);
      const isSameAttempt = checkpoint.isHeld && checkpoint.delivery.sinceMs === sinceMs;
      if (sinceMs !== undefined && !isSameAttempt) this.#outdated.push([queue, offset]);
    }
  }

  /**
   * Moves the group's cursor and drops its checkpoints and waiting messages in the queue; their receipts expire.
   * @param committed the group's offset before the reset; default: the same
   */
  reset(group: string, topicId: number, queueId: number, offset: number, committed: number = offset): void {
    this.resets++;
    const queue = this.queue(group, topicId, queueId);
    this.skipped.reset({ group, topicId, queueId }, queue, committed, offset);
    this.journal.add('reset', { group, topicId, queueId }, offset);
    if (queue === undefined) return;
    for (const checkpoint of [...queue.checkpoints.values()]) this.#remove(queue, checkpoint);
    this.unwatch(queue);
    queue.dropWaiting(Number.POSITIVE_INFINITY);
    queue.replaced = null;
    this.room.update(queue);
    queue.cursor = offset;
  }

  /** Removes all that the group has popped from a topic. */
  forgetTopic(group: string, { id, queues }: TopicState): void {
    this.removed.dropGroup(group, id);
    this.skipped.dropGroup(group, id);
    for (const { queueId } of queues) {
      this.reset(group, id, queueId, 0);
      if (this.#byGroup.get(group)?.delete(queueKey(id, queueId)) === true) this.#queues--;
    }
    if (this.#byGroup.get(group)?.size === 0) this.#byGroup.delete(group);
    this.onForgotten?.(group);
  }

  /** Removes the cursors of a group that has no unfinished pops. Its committed offsets say the same. */
  forgetCursors(group: string): void {
    const queues = this.#byGroup.get(group);
    if (queues === undefined || this.isPopping(group)) return;
    for (const queue of queues.values()) this.unwatch(queue);
    this.#dropQueues(group);
    this.onForgotten?.(group);
  }

  dropGroup(group: string): void {
    this.resets++;
    this.removed.dropGroup(group);
    this.skipped.dropGroup(group);
    // A new group of this name can get all the jobs again.
    for (const queue of this.#byGroup.get(group)?.values() ?? []) this.journal.add('reset', queue, 0);
    this.#dropQueues(group);
  }

  #dropQueues(group: string): void {
    for (const queue of this.#byGroup.get(group)?.values() ?? []) {
      this.#checkpoints -= queue.checkpoints.size;
      this.room.drop(queue);
      this.#queues--;
    }
    this.#byGroup.delete(group);
    this.#index.dropGroup(group);
  }

  /** Does the long work of topicDropped(), without changing the state. */
  *prepareDrop(topic: TopicState, index: number, budget: Budget): Task {
    this.#prepared.set(index, yield* copyWithoutTopic(this.#byGroup, topic, checkpointsIn, budget));
  }

  discardDrop(): void {
    this.#prepared.discard();
  }

  topicDropped(topic: TopicState, index?: number): void {
    this.#index.dropTopic(topic.id);
    this.room.dropIf(({ topicId }) => topicId === topic.id);
    const { byGroup, queues, size } =
      this.#prepared.take(index) ?? removeTopicOfGroups(this.#byGroup, topic, checkpointsIn);
    this.#byGroup = byGroup;
    this.#queues -= queues;
    this.#checkpoints -= size;
  }

  withSleepers(): PopQueue[] {
    return [...this.#byGroup.values()].flatMap((queues) =>
      [...queues.values()].filter(({ sleepingCount }) => sleepingCount > 0),
    );
  }

  /** Sorted by group and queue. */
  all(): PopQueue[] {
    const groups = [...this.#byGroup].sort(([a], [b]) => (a < b ? -1 : 1));
    return groups.flatMap(([, queues]) => [...queues].sort(([a], [b]) => a - b).map(([, queue]) => queue));
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const captured: CapturedTable[] = [];
    for (const group of [...this.#byGroup.keys()].sort()) {
      const queues = this.#byGroup.get(group) as Map<number, PopQueue>;
      for (const key of yield* sortedInSteps(queues.keys(), budget)) {
        const queue = queues.get(key) as PopQueue;
        captured.push(queue.capture(this.#tables.featureLevel >= LevelOf.fairKeys));
        if (budget.shouldYield()) yield;
      }
    }
    return CapturedTable.ofList(captured);
  }

  unpack(packed: unknown): void {
    for (const one of packed as PackedPopQueue[]) {
      const queue = this.#add(PopQueue.unpack(one));
      this.#checkpoints += queue.checkpoints.size;
      this.room.update(queue);
      for (const checkpoint of queue.checkpoints.values()) this.#index.add(queue, checkpoint);
    }
  }

  clear(): void {
    this.#byGroup.clear();
    this.#index.clear();
    this.room.dropIf(() => true);
    this.#prepared.discard();
    this.#queues = 0;
    this.#checkpoints = 0;
  }

  #add(queue: PopQueue): PopQueue {
    const key = queueKey(queue.topicId, queue.queueId);
    this.#byGroup.getOrInsertComputed(queue.group, () => new Map()).set(key, queue);
    this.#queues++;
    return queue;
  }

  #delivery(phase: PhaseNumber, sinceMs: number, deaths: number): DeliveryState {
    return this.#tables.featureLevel >= LevelOf.popPhases ? { phase, sinceMs, deaths } : plainDelivery();
  }

  #deliver(queue: PopQueue, checkpoint: Checkpoint): void {
    this.#put(queue, checkpoint);
    if (!checkpoint.isHeld) return;

    // A replaced job is removed at the end of this command, so no worker gets it.
    const isOutdated = (offset: number): boolean =>
      this.#outdated.some(([each, at]) => each === queue && at === offset);
    for (const offset of checkpoint.offsetsLeft())
      if (!isOutdated(offset)) this.journal.add('started', queue, offset, checkpoint);
  }

  #put(queue: PopQueue, checkpoint: Checkpoint): void {
    queue.put(checkpoint);
    this.#index.add(queue, checkpoint);
    this.#checkpoints++;
    this.onInvisible?.(queue.group, checkpoint.invisibleUntilMs);
    if (checkpoint.isSleeping) this.onSleep?.(queue, checkpoint);
    this.#noteOutdated(queue, checkpoint);
  }

  #remove(queue: PopQueue, checkpoint: Checkpoint): void {
    queue.remove(checkpoint);
    this.#checkpoints--;
    this.#index.remove(queue, checkpoint);
  }

  /** The messages of a removed checkpoint are not delivered again. */
  #ended(queue: PopQueue, checkpoint: Checkpoint): void {
    if (queue.watcher !== null) for (const offset of checkpoint.offsetsLeft()) queue.watcher.finished(offset);
    if (queue.replaced !== null) for (const offset of checkpoint.offsetsLeft()) queue.replaced.delete(offset);
    this.#moved(queue);
  }

  /** Commits the group's offset in the queue, which is its first unfinished message. */
  #moved(queue: PopQueue): void {
    // Cannot be rejected: the group and its offset exist since the first take.
    this.#tables.groups.setOffset(queue.group, queue.topicId, queue.queueId, queue.doneOffset());
  }
}

function phaseAfter(command: Change, { isHeld, delivery }: Checkpoint): PhaseNumber {
  if (command.type === 'popFail') return Phase.failed;
  if (command.type === 'popChangePhase') return command.phase;
  return isHeld ? delivery.phase : Phase.held;
}
