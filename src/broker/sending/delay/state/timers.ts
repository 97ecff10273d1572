import { areDelayLevels, MAX_DELAY_MS } from '../../../../base/delay-table.ts';
import type { Budget, Task } from '../../../../base/task.ts';
import { ENTRY_HEADER_BYTES } from '../../../../log/layout.ts';
import { ERRORS } from '../../../../protocol/errors.ts';
import type { Deferral } from '../../../../protocol/half-delay.ts';
import { SCHEDULE_TOPIC, WHEEL_TOPIC } from '../../../../protocol/names.ts';
import { BatchFlag, batchDelay, tagBloom } from '../../../../protocol/record-batch.ts';
import { type AppliedEntry, EntryType } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { QueueState, TopicState, Topics } from '../../../admin/topics/state/topics.ts';
import type { JobJournal } from '../../../jobs/events/state/journal.ts';
import type { KeyMoves } from '../../../rescaling/moves/state/key-moves.ts';
import { isMovedJob } from '../../../rescaling/moves/state/moved-batch.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf } from '../../../state/commands.ts';
import { CapturedTable } from '../../../state/packed-writer.ts';
import type { StateContext } from '../../../state/state-context.ts';
import {
  type CommandHandler,
  type CommandResult,
  type DeferredBatches,
  type LargeStateTable,
  type PlacedReferences,
  refused,
} from '../../../state/state-table.ts';
import type { RelocatedBatches } from '../../../storage/retention/relocation/state/relocated-batches.ts';
import { SegmentReferences } from '../../../storage/retention/relocation/state/segment-references.ts';
import type { JobKeys } from '../../dedup/state/job-keys.ts';
import { type DeliveryReference, REFERENCE_BYTES, WHOLE_BATCH } from '../../references/state/delivery.ts';
import { placesSeries } from '../../references/state/reference-series.ts';
import { Cancellations, NO_TOPIC } from './cancellations.ts';
import { type DELAY_COMMANDS, SPLIT_OFF } from './commands.ts';
import { DelayLevels } from './delay-levels.ts';
import { DelayLimits, type DelayLimitTables } from './delay-limits.ts';
import { type RelocatedTimer, relocatedTimersOf } from './relocated-timers.ts';
import { RetryTally } from './retry-tally.ts';
import { SendTally } from './send-tally.ts';
import { bucketOf, isAfter, type TimerKey, TimerWheel } from './timer-wheel.ts';

/** BatchFlag bits of delayed batches. */
export const DELAY_FLAGS = BatchFlag.delayLevel | BatchFlag.deliverAt | BatchFlag.delayMs;

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext, DelayLimitTables {
  readonly topics: Topics;
  readonly relocated: RelocatedBatches;
  /** The keys of delayed jobs are recorded under the position of their batch, as cancellations are. */
  readonly jobKeys: Pick<JobKeys, 'relocated' | 'cancelled'>;
  readonly journal: JobJournal;
  readonly keyMoves: Pick<KeyMoves, 'holds' | 'lastSettle'>;
}

/** Notifies the services of this replica of delayed messages, on the leader and on followers, in log order. */
export interface TimersListener {
  /** A level's queue grew. */
  onLevel(level: number): void;
  /** The delays of the levels changed. */
  onLevelsChanged(): void;
  /** A timer was added to the wheel. All but `dueMs` are fields of its index unit. */
  onTimer(dueMs: number, position: number, sizeBytes: number, count: number, bloom: number): void;
  /**
   * Messages for a queue of this topic began to wait.
   * @param askedDelayMs the producer's delay; null for retries and the like
   */
  onWaits(topicId: number, messages: number, askedDelayMs: number | null): void;
  /** Delayed messages were placed in their queue. */
  onPlaced(topicId: number, messages: number): void;
}

type Stored = Pick<AppliedEntry, 'index' | 'logTimeMs'>;

const done: CommandResult = { error: 0, results: [] };
/** What a reference adds to `TimerWheel.joinedRetries`. */
const joinedIn = (reference: DeliveryReference): number => (placesSeries(reference) ? reference.count - 1 : 0);

/** @returns pairs [value, how often it occurs] */
function countsOf(values: readonly number[]): number[] {
  const counts = new Map<number, number>();
  for (const value of values) counts.set(value, (counts.get(value) ?? 0) + 1);
  return [...counts].flat();
}

function withoutPostponed(placed: PlacedReferences, waitsMs: readonly number[]): PlacedReferences {
  const due = [...placed.references.keys()].filter((i) => (waitsMs[i] ?? 0) <= 0);
  return {
    references: due.map((i) => placed.references[i] as DeliveryReference),
    referencePosition: (i) => placed.referencePosition(due[i] as number),
  };
}

/**
 * @returns due time of a delayed batch, ms of log time; NaN if it is delayed by a level
 * @param delay as the batch has it
 */
export function dueOf(flag: number, delay: number, logTimeMs: number): number {
  if (flag === BatchFlag.delayLevel) return Number.NaN;
  return flag === BatchFlag.delayMs ? logTimeMs + delay : delay;
}

/**
 * The replicated part of delayed delivery. A delayed message is an index unit in the queue of its level or of its time
 * bucket. The unit points at the stored batch, or at a reference. The leader proposes entries with references that
 * deliver the due messages. Each entry names the range that it delivers, and is rejected unless the state is exactly at
 * the begin of that range. So each message is delivered exactly once, whichever leader proposes it and however often. A
 * message is due when the log time of the entry has reached its due time, so none is early. A message for a time of day
 * also waits for the replicas' clocks (../clock-wait.ts).
 */
export class Timers implements LargeStateTable, CommandHandler<typeof DELAY_COMMANDS>, DeferredBatches {
  readonly name = 'timers';
  readonly levels: DelayLevels;
  readonly wheel: TimerWheel;
  readonly limits: DelayLimits;
  /** How many timers point into each segment. Retention must relocate them before it deletes the segment. */
  readonly referenceCounts: SegmentReferences;
  readonly cancelled = new Cancellations();
  readonly #tables: Tables;
  #listener: TimersListener | null = null;
  #retries = new RetryTally({ isComplete: true });
  #sends = new SendTally({ isComplete: true });
  /** Messages since this process started, replay included; not part of the state. */
  deliveredMessages = 0;
  droppedMessages = 0;

  constructor(tables: Tables) {
    this.#tables = tables;
    this.levels = new DelayLevels(tables.topics);
    this.wheel = new TimerWheel(tables.topics);
    this.limits = new DelayLimits(this.wheel, tables);
    this.referenceCounts = new SegmentReferences(tables.relocated);
  }

  /** Whether the topic is an internal one whose queues hold delayed messages. */
  waitIn({ name }: TopicState): boolean {
    return name === SCHEDULE_TOPIC || name === WHEEL_TOPIC;
  }

  /** Whether the timer whose index unit has this position is neither delivered nor relocated. */
  isWaiting(dueMs: number, position: number): boolean {
    return (
      this.wheel.isPending(dueMs, position) &&
      !this.wheel.isRelocated(dueMs, position) &&
      !this.#tables.relocated.isMoved(position)
    );
  }

  get retries(): RetryTally {
    return this.#retries;
  }

  /**
   * Replaces the tally of retries by an empty one, which is incomplete if timers wait. That also voids a recount in
   * progress.
   */
  restartTally(): RetryTally {
    this.#retries = new RetryTally({ isComplete: this.#isEmpty });
    return this.#retries;
  }

  get sends(): SendTally {
    return this.#sends;
  }

  /** Like restartTally(), for the tally of delayed sends. */
  restartSendTally(): SendTally {
    this.#sends = new SendTally({ isComplete: this.#isEmpty });
    return this.#sends;
  }

  get #isEmpty(): boolean {
    return this.wheel.pending === 0 && this.levels.isEmpty;
  }

  listen(listener: TimersListener): void {
    this.#listener = listener;
  }

  clear(): void {
    this.levels.clear();
    this.wheel.clear();
    this.referenceCounts.clear();
    this.cancelled.clear();
    this.restartTally();
    this.restartSendTally();
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const small = [this.levels, this.wheel, this.referenceCounts].map((table) => CapturedTable.of(table.pack()));
    return CapturedTable.ofList([...small, yield* this.cancelled.capture(budget)]);
  }

  unpack(packed: unknown): void {
    const [levels, wheel, referenceCounts, cancelled] = packed as [unknown, unknown, number[], unknown];
    this.levels.unpack(levels);
    this.wheel.unpack(wheel);
    this.referenceCounts.unpack(referenceCounts);
    this.cancelled.unpack(cancelled);
    this.restartTally();
    this.restartSendTally();
  }

  /**
   * Retention has trimmed the log, which now begins at `position`.
   * @param lost set if timers before it were deleted without a copy: pairs [bucket, units] of the wheel
   */
  trimmed(position: number, lost: readonly number[] | null): void {
    const { featureLevel, relocated } = this.#tables;
    // Lost timers cannot be read, so nothing releases their references.
    if (featureLevel >= LevelOf.lostStart) {
      this.referenceCounts.forget((base) => base < position && !relocated.hasNamesIn(base));
    }
    if (lost !== null) this.#giveUp(position, lost);
    if (featureLevel >= LevelOf.slicedTimers) this.wheel.freeTrimmed();
  }

  /** Ends the timers whose messages are lost with the start of the log, so that delivery does not wait for them. */
  #giveUp(position: number, lost: readonly number[]): void {
    if (this.wheel.canPass(lost)) this.wheel.drop(lost);
    if (this.wheel.pending === 0) this.wheel.joinedRetries = 0;

    for (let level = 1; level <= this.levels.count; level++) {
      const begin = this.levels.known(level)?.logMinOffset ?? 0;
      if (begin > this.levels.delivered(level)) this.levels.deliver(level, begin, position - 1);
    }

    this.restartTally();
    this.restartSendTally();
    this.#listener?.onLevelsChanged();
  }

  // ---- new delayed messages, at apply -------------------------------------------------------------------------------

  /** Whether a batch is due already when it is stored. Then it is not delayed at all. */
  isDue(flag: number, entry: AppliedEntry): boolean {
    if (flag === BatchFlag.deliverAt && entry.index === this.wheel.forcedTimerIndex) return false;
    return dueOf(flag, batchDelay(entry.body, 0), entry.logTimeMs) <= entry.logTimeMs;
  }

  /** Gives a delayed batch its timer, in place of an offset. @returns 0, or the number of the error that refuses it */
  defer(flag: number, entry: AppliedEntry, _queue: QueueState, count: number): number {
    const { body, position, logTimeMs, index } = entry;
    const delay = batchDelay(body, 0);
    const kind = entry.type === EntryType.guarded && isMovedJob(body) ? 'moved' : 'send';
    if (!this.limits.allows(dueOf(flag, delay, logTimeMs), logTimeMs, kind)) return ERRORS.BAD_DELAY.number;

    const sizeBytes = ENTRY_HEADER_BYTES + body.length;
    const bloom = tagBloom(body, 0);
    // The time of a batch behind a `timerHold` may lie before the wheel's cursor.
    const dueMs = Math.max(dueOf(flag, delay, logTimeMs), logTimeMs + 1);
    if (flag === BatchFlag.delayLevel) {
      this.#addToLevel(this.levels.clamp(delay), position, entry, sizeBytes, count, bloom);
    } else {
      this.#addToWheel(dueMs, position, sizeBytes, count, bloom, index);
    }
    this.referenceCounts.add(position);
    this.#sends.change(entry.topicId, count);

    const delayMs = flag === BatchFlag.delayLevel ? this.levels.delayMs(delay) : dueMs - logTimeMs;
    this.#listener?.onWaits(entry.topicId, count, delayMs);
    return 0;
  }

  /** Due time of a message that is stored at this log time. A level counts with the delay that it has now. */
  dueMsOf({ flag, delay }: Deferral, logTimeMs: number): number {
    return flag === BatchFlag.delayLevel ? logTimeMs + this.levels.delayMs(delay) : dueOf(flag, delay, logTimeMs);
  }

  /**
   * Adds the timer of a delayed half message at its commit. An overdue one gets a timer, too: the clocks may not have
   * reached its time of day, which only the leader knows.
   * @param position of the reference, in the entry that is being applied
   */
  deferCommitted(reference: DeliveryReference, position: number, dueMs: number, entry: Stored): void {
    const timerMs = Math.max(dueMs, entry.logTimeMs + 1);
    this.#waitAsReference(reference, position, timerMs, entry);
    this.#sends.change(reference.topicId, reference.count);
    this.#listener?.onWaits(reference.topicId, reference.count, timerMs - entry.logTimeMs);
  }

  /**
   * Makes a retry wait: delivers the referenced message to its queue when log time reaches `dueMs`, or at once if it
   * has. Later times than log time + MAX_DELAY_MS are reduced to that.
   * @param position of the reference, in the entry that is being applied
   */
  deferReference(
    reference: DeliveryReference,
    position: number,
    dueMs: number,
    { index, logTimeMs }: Pick<AppliedEntry, 'index' | 'logTimeMs'>,
  ): void {
    if (dueMs <= logTimeMs) {
      this.#place(reference, position, logTimeMs);
      return;
    }

    const timerMs = Math.min(dueMs, logTimeMs + MAX_DELAY_MS);
    this.#addToWheel(timerMs, position, REFERENCE_BYTES, reference.count, reference.tagBloom, index);
    this.wheel.joinedRetries += joinedIn(reference);
    this.#refer(reference, position, logTimeMs);
  }

  /**
   * Like deferReference(), for a retry that waits for the delay of a level.
   * @param level 1…; a level above the last one means the last
   * @param position of the reference, in the entry that is being applied
   */
  deferReferenceAtLevel(reference: DeliveryReference, position: number, level: number, entry: Stored): void {
    const clamped = this.levels.clamp(level);
    if (this.levels.isChanging(clamped)) this.wheel.joinedRetries += joinedIn(reference);
    this.#addToLevel(clamped, position, entry, REFERENCE_BYTES, reference.count, reference.tagBloom);
    this.#refer(reference, position, entry.logTimeMs);
  }

  /** A delayed reference needs its own bytes in the log, and those of the batch that it points at. */
  #refer(reference: DeliveryReference, position: number, logTimeMs: number): void {
    // A query for a job's state finds its waiting retry in this index. The index is not part of the replicated state.
    this.#tables.ids.putReference(reference.position, position, logTimeMs);

    this.referenceCounts.add(position);
    this.referenceCounts.add(reference.position);
    this.#tables.relocated.refer(reference.position, reference.sizeBytes);

    this.#retries.add(reference);
    this.#listener?.onWaits(reference.topicId, reference.count, null);
  }

  #addToLevel(level: number, position: number, entry: Stored, sizeBytes: number, count: number, bloom: number): void {
    const { logTimeMs, index } = entry;
    if (this.levels.isChanging(level)) {
      this.#addToWheel(logTimeMs + this.levels.delayMs(level), position, sizeBytes, count, bloom, index);
      return;
    }

    const queue = this.levels.queue(level);
    queue.openIndex().append(queue.nextOffset, position, logTimeMs, sizeBytes, count, bloom);
    queue.nextOffset += count;
    this.#listener?.onLevel(level);
  }

  #addToWheel(dueMs: number, position: number, sizeBytes: number, count: number, bloom: number, index: number): void {
    this.wheel.add(dueMs, position, sizeBytes, count, bloom, index);
    this.#listener?.onTimer(dueMs, position, sizeBytes, count, bloom);
  }

  // ---- due messages, at apply ---------------------------------------------------------------------------------------

  handle(command: CommandsIn<typeof DELAY_COMMANDS>, entry: AppliedEntry, placed: PlacedReferences): CommandResult {
    switch (command.type) {
      case 'delayLevelsSet':
        if (!areDelayLevels(command.delaysMs)) return refused('BAD_REQUEST');
        this.levels.change(command.delaysMs, this.#tables.featureLevel >= LevelOf.lastingDelays);
        this.#listener?.onLevelsChanged();
        return done;
      case 'delayLevelDue':
        return this.#levelDue({ ...command, asOf: 0, waitsMs: [] }, entry, placed);
      case 'delayLevelPostpone':
        return this.#levelDue(command, entry, placed);
      case 'timersDue':
        return this.#timersDue(command, [], entry, placed);
      case 'timersPostpone':
        return this.#timersDue(command, command.waitsMs, entry, placed);
      case 'timerHold':
        this.wheel.forcedTimerIndex = entry.index + 1;
        return done;
      case 'delayLevelCarry':
      case 'delayLevelSlice':
        return this.#relocateLevel(command, entry, placed);
      case 'timersCarry':
      case 'timersMove':
        return this.#relocateTimers(relocatedTimersOf(command, placed), command.type === 'timersCarry', entry);
      case 'timersSlice':
        return this.#relocateTimers(relocatedTimersOf(command, placed), command.isNear, entry);
      case 'delayCancel':
        return this.#cancel(command, NO_TOPIC);
      case 'delayCancelIn':
      case 'delayRun':
        // The batch may have been relocated since the leader found it, and is then known by another position.
        if (command.level === 0 && !this.isWaiting(command.dueMs, command.timerPosition)) {
          return refused('ALREADY_DELIVERED');
        }
        if (command.type === 'delayRun') return this.#runEarly(command, entry, placed);
        return this.#cancel(command, command.topicId);
    }
  }

  #levelDue(
    command: Omit<CommandOf<'delayLevelPostpone'>, 'type'>,
    entry: AppliedEntry,
    placed: PlacedReferences,
  ): CommandResult {
    const { level, from, to, position, dueMs, cancelled, released, asOf, waitsMs } = command;
    const queue = this.levels.known(level);
    if (queue === undefined || this.levels.delivered(level) !== from) return refused('FENCED');
    if (dueMs > entry.logTimeMs) return refused('NOT_READY');
    if (to > queue.nextOffset || !this.referenceCounts.canRelease(released)) return refused('BAD_REQUEST');

    const due = waitsMs.length === 0 ? placed : withoutPostponed(placed, waitsMs);
    if (this.#meetsCancelled(due.references) || this.#meetsHold(due.references, asOf)) return refused('NOT_READY');
    if (this.#lacksRoomToSplit(placed, waitsMs) || this.#outlastsHold(waitsMs, asOf)) return refused('NOT_READY');

    this.levels.deliver(level, to, position);
    for (const each of cancelled) this.cancelled.forget(each);
    this.referenceCounts.release(released);

    if (due !== placed) this.#postpone(placed, waitsMs, entry);
    return this.#placeAll(due, entry.logTimeMs);
  }

  /** @param waitsMs for each reference, how much longer it waits; missing or 0: it is placed */
  #timersDue(
    command: Omit<CommandOf<'timersDue'>, 'type'>,
    waitsMs: readonly number[],
    entry: AppliedEntry,
    placed: PlacedReferences,
  ): CommandResult {
    const { cursor, addedIndex } = this.wheel;
    const { asOf, asOfLogTimeMs, passed, cancelled, released } = command;
    const to: TimerKey = { dueMs: command.toDueMs, position: command.toPosition };

    if (cursor.dueMs !== command.fromDueMs || cursor.position !== command.fromPosition) return refused('FENCED');
    if (to.dueMs > entry.logTimeMs) return refused('NOT_READY');
    // A timer was added after the leader had gathered the references, and it may be due within this range.
    if (addedIndex > asOf && to.dueMs > asOfLogTimeMs) return refused('NOT_READY');
    if (!isAfter(to.dueMs, to.position, cursor)) return refused('BAD_REQUEST');
    if (!this.wheel.canPass(passed) || !this.referenceCounts.canRelease(released)) return refused('BAD_REQUEST');

    const due = waitsMs.length === 0 ? placed : withoutPostponed(placed, waitsMs);
    if (this.#meetsCancelled(due.references) || this.#meetsHold(due.references, asOf)) return refused('NOT_READY');
    if (this.#lacksRoomToSplit(placed, waitsMs) || this.#outlastsHold(waitsMs, asOf)) return refused('NOT_READY');

    for (const each of cancelled) this.cancelled.forget(each);
    this.wheel.pass(to, passed, entry.logTimeMs);
    for (const reference of due.references) this.wheel.joinedRetries -= joinedIn(reference);
    this.referenceCounts.release(released);

    if (due !== placed) this.#postpone(placed, waitsMs, entry);
    return this.#placeAll(due, entry.logTimeMs);
  }

  /**
   * Whether the entry splits messages off their batches although their topic has no room for more cancellations. It is
   * then refused, and the leader proposes it again with whole batches. Only the room before the entry counts, so one
   * entry may exceed it.
   */
  #lacksRoomToSplit({ references }: PlacedReferences, waitsMs: readonly number[]): boolean {
    return references.some(({ topicId }, i) => waitsMs[i] === SPLIT_OFF && !this.cancelled.hasRoomToSplit(topicId));
  }

  /**
   * Whether a hold has ended after the leader had decided to postpone timers. The entry is refused then, because later
   * messages of the same ordering keys would overtake the postponed ones.
   */
  #outlastsHold(waitsMs: readonly number[], asOf: number): boolean {
    return this.#tables.keyMoves.lastSettle.index > asOf && waitsMs.some((waitMs) => waitMs > 0);
  }

  /** Postponed references keep the cancellations of their batches. A message that is split off counts as run early. */
  #postpone(placed: PlacedReferences, waitsMs: readonly number[], entry: AppliedEntry): void {
    this.#tables.relocated.waitsAgain();
    placed.references.forEach((reference, i) => {
      const waitMs = waitsMs[i] ?? 0;
      const hold = this.#tables.keyMoves.holds.get(reference.topicId);
      if (waitMs > 0 && hold !== undefined) hold.postponedIndex = entry.index;
      if (waitMs > 0) this.#waitAsReference(reference, placed.referencePosition(i), entry.logTimeMs + waitMs, entry);
      if (waitMs === SPLIT_OFF) this.cancelled.add(reference.position, reference.messageIndex, reference.topicId, true);
    });
  }

  /**
   * Relocates delayed messages of a level to the log's head, where they wait as references in the wheel. Due ones are
   * left to their delivery.
   */
  #relocateLevel(
    command: CommandOf<'delayLevelCarry' | 'delayLevelSlice'>,
    entry: AppliedEntry,
    placed: PlacedReferences,
  ): CommandResult {
    const { level, from, to } = command;
    const queue = this.levels.known(level);
    if (queue === undefined || this.levels.delivered(level) !== from) return refused('FENCED');

    const units = relocatedTimersOf(command, placed);
    const released = this.#releasedBy(units ?? []);
    if (to > queue.nextOffset || units === null) return refused('BAD_REQUEST');
    if (!this.referenceCounts.canRelease(released)) return refused('BAD_REQUEST');
    // The first unit was stored first, so it is due first.
    if (units[0] !== undefined && units[0].dueMs <= entry.logTimeMs) return refused('NOT_READY');

    this.levels.deliver(level, to, units.at(-1)?.position as number);
    this.referenceCounts.release(released);
    this.#waitAgain(units, entry);
    for (const reference of placed.references) this.wheel.joinedRetries += joinedIn(reference);
    return done;
  }

  /**
   * Relocates timers of the wheel to the log's head. They keep their due times, so none may be due already: the cursor
   * could pass that time, and the new timer would never be delivered.
   * @param takesRows each old timer is marked as relocated by a row in `relocated`, and not by its bucket's
   * `relocatedPosition`
   */
  #relocateTimers(units: readonly RelocatedTimer[] | null, takesRows: boolean, entry: AppliedEntry): CommandResult {
    const { relocated } = this.#tables;
    if (units === null) return refused('BAD_REQUEST');
    const isStale = units.some(({ dueMs, position }) => dueMs <= entry.logTimeMs || !this.isWaiting(dueMs, position));
    if (isStale) return refused('NOT_READY');

    const released = this.#releasedBy(units);
    const dropped = countsOf(units.map(({ dueMs }) => bucketOf(dueMs)));
    if (!this.referenceCounts.canRelease(released) || !this.wheel.canPass(dropped)) return refused('BAD_REQUEST');
    if (takesRows && units.length > relocated.freeUnitRows) return refused('TOO_MANY');

    for (const { position, dueMs } of units) {
      if (takesRows) relocated.moved(position);
      else this.wheel.markRelocated(dueMs, position);
    }
    this.referenceCounts.release(released);
    this.#waitAgain(units, entry);
    this.wheel.drop(dropped);

    // A running recount (../recount.ts) cannot tell whether these timers were marked as relocated before or after it
    // began, so it starts again.
    if (takesRows && !this.#retries.isComplete) this.restartTally();
    if (takesRows && !this.#sends.isComplete) this.restartSendTally();
    return done;
  }

  /**
   * Counts the uses of each segment that end. A unit that points at a reference uses the segments of that reference and
   * of its batch.
   */
  #releasedBy(units: readonly RelocatedTimer[]): number[] {
    const used = units.flatMap(({ position, batch }) => (position === batch ? [position] : [position, batch]));
    return countsOf(used.map((position) => this.#tables.relocated.baseOf(position)));
  }

  /** Gives relocated messages their new timers. Their cancellations and job keys follow them to the copied batches. */
  #waitAgain(units: readonly RelocatedTimer[], entry: AppliedEntry): void {
    const { featureLevel, jobKeys, relocated, topics } = this.#tables;
    relocated.waitsAgain();
    // A delivery that the leader has gathered before this entry must be refused, even if no unit gets another timer.
    if (units.length > 0) this.wheel.addedIndex = entry.index;

    for (const { batch, dueMs, parts } of units) {
      const head = parts[0]?.reference;
      const isOfDeletedTopic = head !== undefined && topics.withId(head.topicId) === undefined;
      if (isOfDeletedTopic && featureLevel >= LevelOf.relocatedTimers) {
        for (const { reference } of parts) this.#drop(reference, batch);
        continue;
      }

      if (head === undefined || (head.attempts === 0 && head.position !== batch)) {
        this.cancelled.relocate(batch, parts);
        for (const { reference, first } of parts) jobKeys.relocated(batch, first, reference);
      }
      for (const { reference, at } of parts) this.#waitAsReference(reference, at, dueMs, entry);
    }
  }

  /** Ends a timer of a deleted topic. */
  #drop(reference: DeliveryReference, batch: number): void {
    if (reference.attempts === 0) this.cancelled.forget(batch);
    this.#retries.remove(reference);
    this.#sends.byTopicId.delete(reference.topicId);
    this.droppedMessages += reference.count;
    this.wheel.joinedRetries -= joinedIn(reference);
  }

  #waitAsReference(reference: DeliveryReference, position: number, dueMs: number, entry: Stored): void {
    this.#addToWheel(dueMs, position, REFERENCE_BYTES, reference.count, reference.tagBloom, entry.index);
    this.referenceCounts.add(position);
    this.referenceCounts.add(reference.position);
    this.#tables.relocated.refer(reference.position, reference.sizeBytes);
    this.#tables.ids.putReference(reference.position, position, entry.logTimeMs);
  }

  /** Whether a message was cancelled after the leader had gathered the references. Then it gathers them again. */
  #meetsCancelled(references: readonly DeliveryReference[]): boolean {
    if (this.cancelled.messages === 0) return false;

    return references.some(({ position, messageIndex, attempts }) => {
      if (attempts > 0) return false;
      if (messageIndex === WHOLE_BATCH) return this.cancelled.of(position) !== undefined;
      return this.cancelled.has(position, messageIndex);
    });
  }

  /**
   * Whether a hold began after the entry `asOf`, at which the leader checked the references. The hold may have to
   * postpone some of them, so the leader must check them again.
   */
  #meetsHold(references: readonly DeliveryReference[], asOf: number): boolean {
    const { holds } = this.#tables.keyMoves;
    return holds.size > 0 && references.some(({ topicId }) => (holds.get(topicId)?.index ?? 0) > asOf);
  }

  /** Safe to repeat. */
  #cancel(command: CommandOf<'delayCancel' | 'delayCancelIn'>, topicId: number): CommandResult {
    const { position, messageIndex } = command;
    if (this.#isDelivered(command)) return refused('ALREADY_DELIVERED');
    if (this.cancelled.has(position, messageIndex)) return done;
    if (!this.cancelled.hasRoomFor(topicId)) return refused('TOO_MANY');

    this.cancelWaiting(position, messageIndex, topicId);
    return done;
  }

  /** The caller knows that the message waits, and that its cancellation has room. */
  cancelWaiting(position: number, messageIndex: number, topicId: number): void {
    this.cancelled.add(position, messageIndex, topicId);
    this.#tables.jobKeys.cancelled(position, messageIndex);
    this.#tables.journal.addDelayed('removed', topicId, position, messageIndex);

    if (topicId === NO_TOPIC) this.restartSendTally();
    else this.#sends.change(topicId, -1);
  }

  /**
   * Delivers one message before its time. The message also counts as cancelled, so its timer leaves it out, and a
   * delivery that the leader has gathered before this entry is refused. So the message is placed once.
   */
  #runEarly(command: CommandOf<'delayRun'>, entry: AppliedEntry, placed: PlacedReferences): CommandResult {
    const { position, messageIndex, topicId } = command;
    if (this.#isDelivered(command)) return refused('ALREADY_DELIVERED');
    if (this.cancelled.has(position, messageIndex)) return refused('MESSAGE_NOT_FOUND');
    if (!this.cancelled.hasRoomFor(topicId)) return refused('TOO_MANY');

    this.cancelled.add(position, messageIndex, topicId, true);
    this.#tables.journal.addDelayed('hastened', topicId, position, messageIndex);
    return this.#placeAll(placed, entry.logTimeMs);
  }

  /**
   * Ends the timer of a message that leaves for another broker group. It counts as run early, so it keeps its key and
   * cannot be cancelled.
   * @param at position of the reference, by which lookups learn of this
   * @returns false if the message does not wait at that timer
   */
  takeOut(
    timer: Pick<CommandOf<'delayRun'>, 'topicId' | 'level' | 'dueMs' | 'timerPosition'>,
    reference: DeliveryReference,
    at: number,
    logTimeMs: number,
  ): boolean {
    const { topicId, level, dueMs, timerPosition } = timer;
    const { position, messageIndex } = reference;
    const waits = level > 0 ? this.levels.isPending(level, timerPosition) : this.isWaiting(dueMs, timerPosition);
    if (!waits || this.cancelled.has(position, messageIndex) || !this.cancelled.hasRoomFor(topicId)) return false;

    this.cancelled.add(position, messageIndex, topicId, true);
    this.#sends.change(topicId, -1);
    this.#tables.ids.putReference(reference.position, at, logTimeMs);
    return true;
  }

  #isDelivered({ position, messageIndex, level, dueMs }: Omit<CommandOf<'delayCancel'>, 'type'>): boolean {
    const isPending = level > 0 ? this.levels.isPending(level, position) : this.wheel.isPending(dueMs, position);
    return !isPending || this.cancelled.hasRunEarly(position, messageIndex);
  }

  #placeAll(placed: PlacedReferences, logTimeMs: number): CommandResult {
    placed.references.forEach((reference, i) => {
      this.#retries.remove(reference);
      if (reference.attempts === 0) this.#sends.change(reference.topicId, -reference.count);

      const isPlaced = this.#place(reference, placed.referencePosition(i), logTimeMs);
      if (isPlaced) this.#listener?.onPlaced(reference.topicId, reference.count);
    });
    return done;
  }

  /** @returns false if the queue was deleted meanwhile, or the batch is lost: these messages are dropped */
  #place(reference: DeliveryReference, position: number, logTimeMs: number): boolean {
    const isLost = this.#tables.relocated.isLost(reference.position);
    const placed = !isLost && this.#tables.placeReference(reference, position, logTimeMs) >= 0;

    if (placed) this.deliveredMessages += reference.count;
    else this.droppedMessages += reference.count;
    return placed;
  }
}
