import { assert } from '../../../../base/assert.ts';
import { firstWhere, sortedByKey } from '../../../../base/sorted.ts';
import { SortedRows } from '../../../../base/sorted-rows.ts';
import { atOnce, type Budget, mapInSteps, NO_LIMIT, type Task } from '../../../../base/task.ts';
import { ERRORS } from '../../../../protocol/errors.ts';
import { dlqTopicOf, retryTopicOf } from '../../../../protocol/names.ts';
import { MAX_LIST } from '../../../../protocol/schema.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { copyWithoutTopic, removeTopicOfGroups, type WithoutTopic } from '../../../admin/topics/state/topic-keys.ts';
import { type QueueState, queueKey, type TopicState, type Topics } from '../../../admin/topics/state/topics.ts';
import { OffsetRuns, offsetsOfCopy, type ReadonlyRuns } from '../../../jobs/pop/state/offset-runs.ts';
import { StateLimits } from '../../../limits.ts';
import type { DeliveryReference } from '../../../sending/references/state/delivery.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf, PlainCommand } from '../../../state/commands.ts';
import type { PackedReader } from '../../../state/packed-reader.ts';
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
import { type GroupState, type Groups, type OffsetListener, ownership } from '../../groups/state/groups.ts';
import type { RETRY_COMMANDS } from './commands.ts';
import type { DeadLetterReasons } from './dead-letter-reasons.ts';

/** Delays references until they are due (implemented by Timers). */
interface ReferenceDeferral {
  /** @param dueMs log time */
  deferReference(reference: DeliveryReference, referencePosition: number, dueMs: number, entry: AppliedEntry): void;
  deferReferenceAtLevel(
    reference: DeliveryReference,
    referencePosition: number,
    level: number,
    entry: AppliedEntry,
  ): void;
}

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly groups: Groups;
  readonly timers: ReferenceDeferral;
  readonly deadLetterReasons: DeadLetterReasons;
}

/**
 * A *mark* records that a dead letter was retried, replayed or removed. A letter counts as dead only while it has none.
 *
 * The columns of a mark are the letter's offset, how often it was retried or replayed, and the log time of the last
 * time. A mark with 0 replays is that of a removed letter. Only marked letters become gaps, so a letter in a gap needs
 * no mark (see thinned()).
 */
const OFFSET = 0;
const REPLAYS = 1;
const LAST_REPLAY_MS = 2;
const MARK_COLUMNS = 3;
/**
 * A letter that retention has deleted from its queue is still found while the log has its entry, and would pass for
 * dead without its mark. So such marks stay until the table is filled to this share.
 */
const LASTING_MARKS_SHARE = 0.1;

/** [group, [key of a queue, offsets…]…] and [group, [offset, replays, last replay]…] */
type PackedRetries = readonly [
  sentBack: readonly (readonly [string, ...(readonly number[])[]])[],
  marks: readonly (readonly [string, ...(readonly [number, number, number])[]])[],
];

export type SendBackCommand =
  CommandOf<'sendBack'> | CommandOf<'sendBackFor'> | CommandOf<'sendBackSeries'> | CommandOf<'sendBackLate'>;

const SEND_BACKS: ReadonlySet<string> = new Set<SendBackCommand['type']>([
  'sendBack',
  'sendBackFor',
  'sendBackSeries',
  'sendBackLate',
]);
export const isSendBack = (command: PlainCommand): command is SendBackCommand => SEND_BACKS.has(command.type);

const OK = 0;
const NONE: readonly number[] = [];
const offsetsIn = ({ size }: OffsetRuns): number => size;

/** Copies a list [group, references…] for each group, sorted by name. */
function* copyByGroup<T>(
  groups: ReadonlyMap<string, T>,
  budget: Budget,
  copy: (group: string, own: T, budget: Budget) => Task<CapturedTable>,
): Task<CapturedTable> {
  const lists: CapturedTable[] = [];
  for (const group of [...groups.keys()].sort()) {
    lists.push(yield* copy(group, groups.get(group) as T, budget));
    if (budget.shouldYield()) yield;
  }
  return CapturedTable.ofList(lists);
}

function* copySentBack(group: string, queues: ReadonlyMap<number, OffsetRuns>, budget: Budget): Task<CapturedTable> {
  const unsorted = new Float64Array([...queues.keys()]);
  const copies = yield* mapInSteps(budget, queues.values(), (offsets) => offsets.copy());

  return new CapturedTable(function* (out) {
    const [keys, rows] = yield* sortedByKey(unsorted, copies, out);

    out.list(1 + rows.length);
    out.value(group);
    for (const [at, offsets] of rows.entries()) {
      const values = [keys[at], ...offsetsOfCopy(offsets)];
      out.value(values, 2 * values.length);
      if (out.shouldYield()) yield;
    }
  });
}

function* copyMarks(group: string, marks: SortedRows, budget: Budget): Task<CapturedTable> {
  const numbers = yield* marks.copy(budget);

  return new CapturedTable(function* (out) {
    out.list(1 + numbers.length / MARK_COLUMNS);
    out.value(group);
    for (let at = 0; at < numbers.length; at += MARK_COLUMNS) {
      out.value([numbers[at + OFFSET], numbers[at + REPLAYS], numbers[at + LAST_REPLAY_MS]], 2 * MARK_COLUMNS);
      if (out.shouldYield()) yield;
    }
  });
}

/**
 * Retries and dead letters in the replicated state.
 *
 * A consumer sends back a message that it could not process. The message's offset then counts as consumed, and a
 * reference to the same entry delivers the message again later in the group's %RETRY% queue, or at once as a dead
 * letter in %DLQ%. One log entry does both, so the message cannot be lost in between.
 *
 * The table records which offsets above the committed one were sent back. This prevents a second copy when a send-back
 * is repeated because its answer was lost, or when the queue's next owner gets the message again before the offset is
 * committed. Below the committed offset, a send-back is taken for such a repetition, unless it says that it may be
 * late: RocketMQ's clients can commit first.
 */
export class Retries implements LargeStateTable, CommandHandler<typeof RETRY_COMMANDS>, OffsetListener {
  readonly name = 'retries';
  readonly #tables: Tables;
  /**
   * The offsets that were sent back, by group and queue key. An offset goes when the group commits past it, or is
   * reset.
   */
  #sentBack = new Map<string, Map<number, OffsetRuns>>();
  #sentBackCount = 0;
  readonly #prepared = new PreparedDrop<WithoutTopic<OffsetRuns>>();
  /**
   * The marks, by group and by offset in its dead-letter queue. A mark can go when retention has deleted its letter
   * (see LASTING_MARKS_SHARE).
   */
  readonly #marks = new Map<string, SortedRows>();
  #markCount = 0;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  /** Whether any of the `count` offsets from `offset` on was sent back. */
  isSentBack(group: string, key: number, offset: number, count = 1): boolean {
    const offsets = this.#sentBack.get(group)?.get(key);
    return offsets !== undefined && offsets.firstFrom(offset) < offset + count;
  }

  /** The offsets of a queue that were sent back, from the committed one on. */
  sentBackIn(group: string, key: number): ReadonlyRuns | undefined {
    return this.#sentBack.get(group)?.get(key);
  }

  /**
   * Replay marks of the dead letters at offsets from `from` to before `to`, by offset. Covers at most MAX_LIST offsets,
   * so that they fit one response.
   */
  marks(
    group: string,
    from: number,
    to: number,
  ): { readonly offset: number; readonly replays: number; readonly lastReplayMs: number }[] {
    const end = Math.min(to, from + MAX_LIST);
    const rows = this.#marks.get(group)?.between(from, end) ?? [];
    return Array.from(rows, (mark) => ({
      offset: mark[OFFSET] as number,
      replays: mark[REPLAYS] as number,
      lastReplayMs: mark[LAST_REPLAY_MS] as number,
    }));
  }

  handle(command: CommandsIn<typeof RETRY_COMMANDS>, entry: AppliedEntry, placed: PlacedReferences): CommandResult {
    switch (command.type) {
      case 'retryTopicMake':
        return this.#make(command, entry.index);
      case 'sendBack':
      case 'sendBackFor':
      case 'sendBackSeries':
      case 'sendBackLate':
        return this.#sendBack(command, entry, placed);
      case 'deadLetterMark':
      case 'deadLetterRemove':
        return this.#setMarks(command, entry.logTimeMs);
    }
  }

  prepare(command: CommandsIn<typeof RETRY_COMMANDS>, index: number, budget: Budget): Task | null {
    if (command.type !== 'retryTopicMake' || command.dead) return null;
    return this.#tables.groups.prepareRetryTopic(command.group, index, budget);
  }

  /** A group has at most two internal topics, of one queue each, so the number of groups bounds theirs. */
  #make({ group, dead }: CommandOf<'retryTopicMake'>, index: number): CommandResult {
    const groups = this.#tables.groups;
    if (groups.named(group) === undefined) return refused('GROUP_NOT_FOUND');

    this.#tables.topics.internal(dead ? dlqTopicOf(group) : retryTopicOf(group), 1);

    // Members get the retry queue now, not when the first retry is due. Otherwise they could consume that retry late.
    if (!dead) {
      const hasChanged = groups.retryTopicMade(group, index);
      if (hasChanged) this.#tables.listener?.onGroupChanged(group);
    }
    return { error: OK, results: NONE };
  }

  #sendBack(command: SendBackCommand, entry: AppliedEntry, placed: PlacedReferences): CommandResult {
    const { member, topicId, queueId, epoch, messages } = command;
    const group = this.#tables.groups.named(command.group);
    if (group === undefined) return refused('UNKNOWN_MEMBER');

    // A previous owner that was paused must not send back messages that the next owner is processing.
    const refusal = ownership(group, member, topicId, queueId, epoch);
    if (refusal !== null) return refused(refusal);
    assert(placed.references.length === messages.length, 'a row for each message');

    const key = queueKey(topicId, queueId);
    const committed = group.offsets.get(key) ?? 0;
    if (command.type === 'sendBackSeries') return this.#sendBackSeries(command, key, committed, entry, placed);

    const results = messages.map(([offset, delayLevel, delayMs], i) => {
      const isLate = offset < committed;
      const isRepetition = isLate ? command.type !== 'sendBackLate' : this.isSentBack(group.name, key, offset);
      if (isRepetition) return OK;
      if (!isLate && !this.#hasCapacity(group.name, key, 1)) return ERRORS.TOO_MANY.number;

      const reference = placed.references[i] as DeliveryReference;
      // The topic was created before this command was proposed, and internal topics live as long as their group.
      const queue = this.#tables.topics.queue(reference.topicId, reference.queueId);
      if (queue === undefined) return ERRORS.QUEUE_NOT_FOUND.number;

      if (!isLate) this.#remember(group.name, key, offset, 1);

      const position = placed.referencePosition(i);
      if (delayLevel >= 0) {
        this.#defer(reference, position, entry, delayLevel, delayMs);
        return OK;
      }

      const deadLetterOffset = this.#tables.placeReference(reference, position, entry.logTimeMs);
      if (command.type === 'sendBackFor' && deadLetterOffset >= 0) {
        this.#tables.deadLetterReasons.note(group.name, deadLetterOffset, member, command.reason);
      }
      return OK;
    });
    return { error: OK, results };
  }

  /**
   * A reference cannot be divided once it is in the log. So the command is applied only if each of its messages is to
   * be retried. Otherwise it changes nothing, and the leader proposes a reference for each message.
   */
  #sendBackSeries(
    { group, messages }: CommandOf<'sendBackSeries'>,
    key: number,
    committed: number,
    entry: AppliedEntry,
    placed: PlacedReferences,
  ): CommandResult {
    const own = new OffsetRuns();
    const areAllNew = messages.every(([offset], i) => {
      const { count, topicId, queueId } = placed.references[i] as DeliveryReference;
      if (offset < committed || this.isSentBack(group, key, offset, count)) return false;

      const added = own.add(offset, offset + count);
      return added === count && this.#tables.topics.queue(topicId, queueId) !== undefined;
    });
    if (!areAllNew || !this.#hasCapacity(group, key, own.size)) return refused('NOT_READY');

    messages.forEach(([offset, delayLevel, delayMs], i) => {
      const reference = placed.references[i] as DeliveryReference;
      this.#remember(group, key, offset, reference.count);
      this.#defer(reference, placed.referencePosition(i), entry, delayLevel, delayMs);
    });
    return { error: OK, results: NONE };
  }

  #defer(
    reference: DeliveryReference,
    position: number,
    entry: AppliedEntry,
    delayLevel: number,
    delayMs: number,
  ): void {
    const deferral = this.#tables.timers;
    if (delayMs > 0) deferral.deferReference(reference, position, entry.logTimeMs + delayMs, entry);
    else deferral.deferReferenceAtLevel(reference, position, delayLevel, entry);
  }

  #hasCapacity(group: string, key: number, count: number): boolean {
    const size = this.#sentBack.get(group)?.get(key)?.size ?? 0;
    return size + count <= StateLimits.maxSentBackPerQueue && this.#sentBackCount + count <= StateLimits.maxSentBack;
  }

  #remember(group: string, key: number, offset: number, count: number): void {
    const queues = this.#sentBack.get(group) ?? new Map<number, OffsetRuns>();
    const offsets = queues.get(key) ?? new OffsetRuns();
    this.#sentBack.set(group, queues);
    queues.set(key, offsets);

    this.#sentBackCount += offsets.add(offset, offset + count);
  }

  committed(group: GroupState, key: number, offset: number): void {
    const queues = this.#sentBack.get(group.name);
    const offsets = queues?.get(key);
    if (queues === undefined || offsets === undefined) return;

    this.#sentBackCount -= offsets.deleteBelow(offset);
    if (offsets.size === 0) this.#forgetQueue(group.name, key);
  }

  /** Messages from the new offset on are consumed again. If they fail again, they must be sent back again. */
  reset(group: GroupState, key: number): void {
    this.#forgetQueue(group.name, key);
  }

  #forgetQueue(group: string, key: number): void {
    const queues = this.#sentBack.get(group);
    this.#sentBackCount -= queues?.get(key)?.size ?? 0;

    const wasPresent = queues?.delete(key) === true;
    if (wasPresent && queues.size === 0) this.#sentBack.delete(group);
  }

  /** Whether the group has a dead letter at this offset that was not retried, replayed or removed. */
  isDead(group: string, offset: number): boolean {
    const queue = this.#lettersOf(group);
    if (queue === undefined) return false;

    const isStored = offset >= queue.minOffset && offset < queue.nextOffset && !queue.gaps.has(offset);
    return isStored && this.#marks.get(group)?.has(offset) !== true;
  }

  /** The first offset from `from` on for which isDead() holds; the end of the queue if there is none. */
  firstDead(group: string, from: number): number {
    const { gaps, nextOffset } = this.#lettersOf(group) as QueueState;
    const marks = this.#marks.get(group);
    for (const [start, end] of gaps.outside(from, nextOffset, Number.POSITIVE_INFINITY)) {
      const hasDeadUpTo = (last: number): boolean => (marks?.countBetween(start, last + 1) ?? 0) <= last - start;
      if (hasDeadUpTo(end - 1)) return firstWhere(start, end, hasDeadUpTo);
    }
    return nextOffset;
  }

  /**
   * Tells retention which of the group's letters may become gaps: the removed ones, and from feature level 15 on the
   * retried ones, too. Marks may change between the steps.
   * @returns the bounds of a range for each letter, ascending: [4, 5, 9, 10] for the letters at offsets 4 and 9
   */
  *unneededLetters(group: string, budget: Budget): Task<number[]> {
    const includesRetried = this.#tables.featureLevel >= LevelOf.lastingLetters;
    const marks = this.#marks.get(group);
    const numbers = marks === undefined ? [] : atOnce(marks.copy(NO_LIMIT));

    const bounds: number[] = [];
    for (let at = 0; at < numbers.length; at += MARK_COLUMNS) {
      const offset = numbers[at + OFFSET] as number;
      if (includesRetried || numbers[at + REPLAYS] === 0) bounds.push(offset, offset + 1);
      if (budget.shouldYield(1)) yield;
    }
    return bounds;
  }

  /**
   * Called when the group's letters have new gaps. One old dead letter keeps the start of the queue where it is, so
   * the marks of all later letters would otherwise stay, and fill the table.
   */
  thinned(group: string): void {
    const marks = this.#marks.get(group);
    if (marks === undefined || this.#keepsLastingMarks || this.#tables.featureLevel < LevelOf.lastingLetters) return;

    const { gaps, minOffset, nextOffset } = this.#lettersOf(group) as QueueState;
    const left = new SortedRows(MARK_COLUMNS);
    for (const [start, end] of gaps.outside(minOffset, nextOffset, Number.POSITIVE_INFINITY)) {
      for (const mark of marks.between(start, end)) left.set(mark);
    }

    this.#markCount -= marks.size - left.size;
    if (left.size === 0) this.#marks.delete(group);
    else this.#marks.set(group, left);
  }

  get #keepsLastingMarks(): boolean {
    return this.#markCount < LASTING_MARKS_SHARE * StateLimits.maxReplayMarks;
  }

  /** Whether any letter has a mark. @param group default: of any group */
  hasMarks(group?: string): boolean {
    return group === undefined ? this.#markCount > 0 : this.#marks.has(group);
  }

  isRemoved(group: string, offset: number): boolean {
    return this.#marks.get(group)?.get(offset, REPLAYS) === 0;
  }

  /** Removes a letter that was retried or replayed. Any other letter stays. */
  removeRetried(group: string, offset: number): void {
    const marks = this.#marks.get(group);
    if (marks?.has(offset) === true) marks.update(offset, REPLAYS, 0);
  }

  /** Number of the letters for which isDead() holds; null if the group has never had one. */
  countDead(group: string): number | null {
    const queue = this.#lettersOf(group);
    return queue === undefined ? null : this.countDeadBetween(group, queue.minOffset, queue.nextOffset);
  }

  /** Whether the group can get another mark. In a full table, the marks of its deleted letters make room. */
  hasRoomForMark(group: string): boolean {
    if (this.#markCount < StateLimits.maxReplayMarks) return true;
    return (this.#marks.get(group)?.countBelow(this.#lettersOf(group)?.minOffset ?? 0) ?? 0) > 0;
  }

  /** @param offset of a letter that is dead, and for which there is room */
  markRetried(group: string, offset: number, logTimeMs: number): void {
    this.#setMarks({ type: 'deadLetterMark', group, offsets: [offset] }, logTimeMs);
  }

  #lettersOf(group: string): QueueState | undefined {
    return this.#tables.topics.named(dlqTopicOf(group))?.queues[0];
  }

  /** Number of the group's stored letters that were retried, replayed or removed. Gaps are not among them. */
  countSettled(group: string): number {
    return (this.#lettersOf(group)?.messageCount ?? 0) - (this.countDead(group) ?? 0);
  }

  /** Number of the letters from `from` to before `to` that are neither marked nor gaps. */
  countDeadBetween(group: string, from: number, to: number): number {
    const { gaps } = this.#lettersOf(group) as QueueState;
    const marks = this.#marks.get(group);
    let count = 0;
    for (const [start, end] of gaps.outside(from, to, Number.POSITIVE_INFINITY)) {
      count += end - start - (marks?.countBetween(start, end) ?? 0);
    }
    return count;
  }

  /** @param deadLetters whether the dead letters are deleted too, together with their replay marks */
  dropGroup(group: string, deadLetters: boolean): void {
    const keys = [...(this.#sentBack.get(group)?.keys() ?? [])];
    for (const key of keys) this.#forgetQueue(group, key);
    if (!deadLetters) return;

    this.#markCount -= this.#marks.get(group)?.size ?? 0;
    this.#marks.delete(group);
  }

  /** Does the long work of topicDropped(), without changing the state. */
  *prepareDrop(topic: TopicState, index: number, budget: Budget): Task {
    const withoutTopic = yield* copyWithoutTopic(this.#sentBack, topic, offsetsIn, budget);
    this.#prepared.set(index, withoutTopic);
  }

  discardDrop(): void {
    this.#prepared.discard();
  }

  topicDropped(topic: TopicState, index?: number): void {
    const { byGroup, size } = this.#prepared.take(index) ?? removeTopicOfGroups(this.#sentBack, topic, offsetsIn);
    this.#sentBack = byGroup;
    this.#sentBackCount -= size;
  }

  /** Sets the marks of dead letters. The results are an error number for each offset. */
  #setMarks(
    { type, group, offsets }: CommandOf<'deadLetterMark' | 'deadLetterRemove'>,
    logTimeMs: number,
  ): CommandResult {
    const queue = this.#lettersOf(group);
    if (queue === undefined) return refused('GROUP_NOT_FOUND');

    const marks = this.#marks.getOrInsertComputed(group, () => new SortedRows(MARK_COLUMNS));

    if (!this.#keepsLastingMarks || this.#tables.featureLevel < LevelOf.lastingMarks) {
      this.#markCount -= marks.deleteBelow(queue.minOffset);
    }

    const results = offsets.map((offset) => {
      if (offset < queue.minOffset || offset >= queue.nextOffset) return ERRORS.MESSAGE_NOT_FOUND.number;

      const replays = marks.get(offset, REPLAYS);
      if (replays === undefined) {
        if (queue.gaps.has(offset)) return ERRORS.MESSAGE_NOT_FOUND.number;
        if (this.#markCount >= StateLimits.maxReplayMarks) return ERRORS.TOO_MANY.number;
        this.#markCount++;
      } else if (type === 'deadLetterRemove') {
        return replays === 0 ? OK : ERRORS.MESSAGE_NOT_FOUND.number;
      }

      const newReplays = type === 'deadLetterRemove' ? 0 : (replays ?? 0) + 1;
      marks.set([offset, newReplays, logTimeMs]);
      return OK;
    });

    if (marks.size === 0) this.#marks.delete(group);
    return { error: OK, results };
  }

  clear(): void {
    this.#prepared.discard();
    this.#sentBack.clear();
    this.#marks.clear();
    this.#sentBackCount = 0;
    this.#markCount = 0;
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const sentBack = yield* copyByGroup(this.#sentBack, budget, copySentBack);
    const marks = yield* copyByGroup(this.#marks, budget, copyMarks);
    return CapturedTable.ofList([sentBack, marks]);
  }

  unpack(packed: unknown): void {
    const [sentBack, marks] = packed as PackedRetries;

    for (const [group, ...queues] of sentBack) {
      for (const [key, ...offsets] of queues) {
        for (const offset of offsets) this.#remember(group, key as number, offset, 1);
      }
    }

    for (const [group, ...noted] of marks) {
      const own = this.#marks.getOrInsertComputed(group, () => new SortedRows(MARK_COLUMNS));
      for (const mark of noted) own.set(mark);
      this.#markCount += noted.length;
    }
  }

  restore(from: PackedReader): void {
    from.tuple(2);
    restoreByGroup(from, (part) => this.unpack([[part], []]));
    restoreByGroup(from, (part) => this.unpack([[], [part]]));
  }
}

/** Reads lists of the form [group, ...rows], and passes each on in parts of the same form. */
function restoreByGroup(from: PackedReader, take: (part: unknown[]) => void): void {
  for (let left = from.list(); left > 0; left--) {
    const length = from.list();
    const group = from.value<string>();
    from.rows((rows) => take([group, ...rows]), length - 1);
  }
}
