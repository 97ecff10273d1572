import { type Budget, mapInSteps, type Task } from '../../../../base/task.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import type { Occurrence } from '../../../../protocol/occurrence.ts';
import { MAX_RECENT_RUNS, type StoredRun } from '../../../../protocol/operations/schedules.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import type { AtFeatureLevel } from '../../../admin/settings/state/feature-level.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { TopicState, Topics } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf } from '../../../state/commands.ts';
import { CapturedTable } from '../../../state/packed-writer.ts';
import { type CommandHandler, type CommandResult, type LargeStateTable, resultOf } from '../../../state/state-table.ts';
import type { SCHEDULE_COMMANDS } from './commands.ts';

/** One schedule. A change replaces the row, so a task may keep one while it pauses. A time of 0 stands for none. */
export interface ScheduleRow {
  readonly topicId: number;
  readonly name: string;
  /** JSON of a ScheduleTiming and of a MessageTemplate. Apply only compares them: it must not depend on a calendar. */
  readonly timing: string;
  readonly message: string;
  /** Index of the entry that last changed the definition, or paused, resumed or stopped the schedule. */
  readonly revision: number;
  readonly isPaused: boolean;
  /** Stopped for a move to another broker group. */
  readonly isMoving: boolean;
  /** Due time of the last stored occurrence. */
  readonly lastDueMs: number;
  /** The oldest due time that was neither stored nor passed over. */
  readonly nextDueMs: number;
  /**
   * *Extra runs* are messages outside the calendar (`schedule run`): how many were asked for, and how many are stored.
   */
  readonly runsAsked: number;
  readonly runsStored: number;
  /** The newest extra runs since the last stored occurrence, oldest first. */
  readonly recentRuns: readonly StoredRun[];
}

type PackedFields = readonly [number, string, string, string, number, boolean, boolean, number, number, number, number];
/** The due time and the number of each recent run follow, so a row without any has the format of earlier levels. */
type PackedRow = readonly [...PackedFields, ...(readonly [number, number])[]];
type ScheduleCommand = CommandsIn<typeof SCHEDULE_COMMANDS>;

/** The fields of a schedule that has never run. */
const UNUSED = { isPaused: false, isMoving: false, lastDueMs: 0, runsAsked: 0, runsStored: 0, recentRuns: [] } as const;

const keyOf = (topicId: number, name: string): string => `${topicId} ${name}`;
const sizeOf = (row: ScheduleRow | undefined): number =>
  row === undefined ? 0 : row.timing.length + row.message.length;

/** Whether the row waits for a time of its calendar. */
export const isRunning = (row: ScheduleRow): boolean => !row.isPaused && !row.isMoving && row.nextDueMs !== 0;

/** The extra runs of a stopped schedule move with it, so they must not be stored here as well. */
export const hasRunToStore = (row: ScheduleRow): boolean => !row.isMoving && row.runsAsked > row.runsStored;

/** The due time of the last stored message, also of an extra run; 0 if there is none. */
export const lastStoredMs = (row: ScheduleRow): number => row.recentRuns.at(-1)?.dueMs ?? row.lastDueMs;

/** The parts of the broker state that the table uses. */
interface Tables extends AtFeatureLevel {
  readonly topics: Topics;
}

/**
 * The replicated table of a broker group's schedules, in the order of their creation. ../service.ts proposes the
 * commands that change it, and guard.ts records each stored occurrence. A row goes when its schedule is removed or has
 * moved, or with its topic.
 */
export class Schedules implements LargeStateTable, CommandHandler<typeof SCHEDULE_COMMANDS> {
  readonly name = 'schedules';
  readonly level = LevelOf.schedules;
  /** Counts the applied commands, so that the leader notices them. Not part of the state. */
  changes = 0;
  readonly #tables: Tables;
  readonly #rows = new Map<string, ScheduleRow>();
  #sizeBytes = 0;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get size(): number {
    return this.#rows.size;
  }

  rows(): Iterable<ScheduleRow> {
    return this.#rows.values();
  }

  get(topicId: number, name: string): ScheduleRow | undefined {
    return this.#rows.get(keyOf(topicId, name));
  }

  /** Whether the message of an occurrence is to be placed in its queue. */
  awaits(topicId: number, { name, revision, dueMs, extraRun }: Occurrence, logTimeMs: number): boolean {
    const row = this.get(topicId, name);
    if (row === undefined || row.revision !== revision) return false;
    if (extraRun > 0) return hasRunToStore(row) && extraRun === row.runsStored + 1;

    const isPending = dueMs >= row.nextDueMs && dueMs > row.lastDueMs;
    return isRunning(row) && isPending && dueMs <= logTimeMs;
  }

  /** Records that the message of an awaited occurrence was placed in its queue. */
  record(topicId: number, { name, dueMs, nextDueMs, extraRun }: Occurrence): void {
    const row = this.get(topicId, name) as ScheduleRow;
    if (extraRun === 0) {
      this.#put({ ...row, lastDueMs: dueMs, nextDueMs, recentRuns: [] });
      return;
    }

    const runs =
      this.#tables.featureLevel >= LevelOf.recentRuns ? [...row.recentRuns, { dueMs, number: extraRun }] : [];
    this.#put({ ...row, runsStored: extraRun, recentRuns: runs.slice(-MAX_RECENT_RUNS) });
  }

  handle(command: ScheduleCommand, { index }: AppliedEntry): CommandResult {
    this.changes++;
    const version = this.#tables.topics.withId(command.topicId)?.version;
    return resultOf(version === undefined ? 'TOPIC_NOT_FOUND' : this.#apply(command, index, version));
  }

  #apply(command: ScheduleCommand, revision: number, version: number): ErrorCode | null {
    const row = this.get(command.topicId, command.name);
    if (command.type === 'scheduleSet') return this.#set(command, row, revision);
    if (command.type === 'scheduleSetBy') {
      const { topicVersion, ...set } = command;
      if (row === undefined && topicVersion < version) return 'TOPIC_CONFLICT';
      return this.#set({ ...set, type: 'scheduleSet' }, row, revision);
    }
    if (command.type === 'scheduleAdopt' || command.type === 'scheduleAdoptWithRuns') {
      // A repeated move must not set back a schedule that already runs here.
      if (row !== undefined && !row.isMoving) return null;
      const { type: _, waitingRuns: runsAsked, ...adopted } = command;
      return this.#put({ ...UNUSED, ...adopted, runsAsked, revision });
    }

    if (row === undefined) return 'SCHEDULE_NOT_FOUND';
    if (command.type === 'scheduleStop') return this.#put({ ...row, isMoving: true, revision });
    if (command.type === 'scheduleRemove' && command.isMoved) return row.isMoving ? this.#delete(row) : null;
    // The copy that is on its way to the other broker group would undo the change.
    if (row.isMoving) return 'SCHEDULE_MOVING';

    switch (command.type) {
      case 'scheduleRemove':
        return this.#delete(row);
      case 'schedulePause':
        return row.isPaused ? null : this.#put({ ...row, isPaused: true, revision });
      case 'scheduleResume':
        if (!row.isPaused) return null;
        if (row.revision !== command.revision) return 'NOT_READY';
        return this.#put({ ...row, isPaused: false, nextDueMs: command.nextDueMs, revision });
      case 'scheduleRun':
        if (row.runsAsked - row.runsStored >= StateLimits.maxWaitingRuns) return 'TOO_MANY';
        return this.#put({ ...row, runsAsked: row.runsAsked + 1 });
      case 'scheduleSkip':
        return row.revision === command.revision ? this.#put({ ...row, nextDueMs: command.nextDueMs }) : null;
    }
  }

  #set(
    { type: _, ...wanted }: CommandOf<'scheduleSet'>,
    row: ScheduleRow | undefined,
    revision: number,
  ): ErrorCode | null {
    if (row === undefined) return this.#put({ ...UNUSED, ...wanted, revision });

    const hasSameTiming = row.timing === wanted.timing;
    if (hasSameTiming && row.message === wanted.message) return null;
    if (row.isMoving) return 'SCHEDULE_MOVING';

    // A change of the message alone must not lose an occurrence that is due.
    const nextDueMs = hasSameTiming ? row.nextDueMs : wanted.nextDueMs;
    return this.#put({ ...row, ...wanted, nextDueMs, revision });
  }

  #put(row: ScheduleRow): ErrorCode | null {
    const key = keyOf(row.topicId, row.name);
    const old = this.#rows.get(key);
    const sizeBytes = this.#sizeBytes + sizeOf(row) - sizeOf(old);
    if (sizeBytes > StateLimits.maxScheduleBytes) return 'TOO_MANY';
    if (old === undefined && this.#rows.size >= StateLimits.maxSchedules) return 'TOO_MANY';

    this.#rows.set(key, row);
    this.#sizeBytes = sizeBytes;
    return null;
  }

  #delete(row: ScheduleRow): null {
    this.#rows.delete(keyOf(row.topicId, row.name));
    this.#sizeBytes -= sizeOf(row);
    return null;
  }

  topicDropped({ id }: TopicState): void {
    for (const row of this.#rows.values()) {
      if (row.topicId === id) this.#delete(row);
    }
  }

  clear(): void {
    this.#rows.clear();
    this.#sizeBytes = 0;
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const rows = yield* mapInSteps(budget, this.#rows.values(), packRow);
    return CapturedTable.ofRows(rows, (row) => 5 + row.length + (row[2].length + row[3].length) / 32);
  }

  unpack(packed: unknown): void {
    for (const row of packed as PackedRow[]) this.#put(unpackRow(row));
  }
}

function packRow(row: ScheduleRow): PackedRow {
  const { topicId, name, timing, message, revision, isPaused, isMoving, lastDueMs, nextDueMs, runsAsked, runsStored } =
    row;
  const runs = row.recentRuns.map(({ dueMs, number }) => [dueMs, number] as const);
  return [
    topicId,
    name,
    timing,
    message,
    revision,
    isPaused,
    isMoving,
    lastDueMs,
    nextDueMs,
    runsAsked,
    runsStored,
    ...runs,
  ];
}

function unpackRow([topicId, name, timing, message, revision, ...progress]: PackedRow): ScheduleRow {
  const [isPaused, isMoving, lastDueMs, nextDueMs, runsAsked, runsStored, ...runs] = progress;
  const recentRuns = runs.map(([dueMs, number]) => ({ dueMs, number }));
  const definition = { topicId, name, timing, message, revision };
  return { ...definition, isPaused, isMoving, lastDueMs, nextDueMs, runsAsked, runsStored, recentRuns };
}
