import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { command, field, flag, number } from '../../../state/command.ts';

const levelDueFields = {
  level: number,
  from: number,
  to: number,
  position: number,
  dueMs: number,
  /** Positions of the delivered batches that have cancelled messages. */
  cancelled: field<readonly number[]>(),
  /** Pairs [segment base, number of its uses that end]. A waiting timer uses the segments that it points into. */
  released: field<readonly number[]>(),
};

const timersDueFields = {
  fromDueMs: number,
  fromPosition: number,
  toDueMs: number,
  toPosition: number,
  /** The leader's applied index and log time when it gathered the references. */
  asOf: number,
  asOfLogTimeMs: number,
  /** Pairs [bucket, number of its timers that are delivered]. */
  passed: field<readonly number[]>(),
  /** Positions of the delivered batches that have cancelled messages. */
  cancelled: field<readonly number[]>(),
  /** Pairs [segment base, number of its uses that end]. */
  released: field<readonly number[]>(),
};

const cancelFields = { position: number, messageIndex: number, level: number, dueMs: number };
const cancelInFields = { ...cancelFields, topicId: number, timerPosition: number };
const sliceFields = { units: field<readonly number[]>(), slices: field<readonly number[]>() };

/**
 * A value in `waitsMs`, from feature level 14: this message is delivered now, and the postponed timer of its batch
 * leaves it out.
 */
export const SPLIT_OFF = -1;

/** The commands that `timers.ts` applies. Several do the same work, because a released command never changes. */
export const DELAY_COMMANDS = {
  /** The delay of each level, level 1 first, ms. */
  delayLevelsSet: command(20, LevelOf.delays, {
    delaysMs: field<readonly number[]>(),
  }),
  /**
   * Delivers the messages [from, to) of a level, which are due; the references place them. `position` and `dueMs` are
   * those of the last unit.
   */
  delayLevelDue: command(21, LevelOf.delays, levelDueFields, { work: 'due' }),
  /**
   * Replaces `delayLevelDue` while a topic has a hold (../../../rescaling/moves/held-timers.ts). `asOf` and `waitsMs`
   * mean what they mean in `timersPostpone`.
   */
  delayLevelPostpone: command(
    28,
    LevelOf.keyMoves,
    { ...levelDueFields, asOf: number, waitsMs: field<readonly number[]>() },
    { work: 'due' },
  ),
  /**
   * Delivers the timers of the wheel after (fromDueMs, fromPosition), up to (toDueMs, toPosition), and moves the cursor
   * there.
   */
  timersDue: command(22, LevelOf.delays, timersDueFields, { work: 'due' }),
  /**
   * Like `timersDue`, but a reference whose number in `waitsMs` is above 0 is not placed: it becomes a timer for so
   * much more log time.
   */
  timersPostpone: command(
    24,
    LevelOf.postponedTimers,
    {
      ...timersDueFields,
      waitsMs: field<readonly number[]>(),
    },
    { work: 'due' },
  ),
  /** If the next entry is a batch for a time of day, it gets a timer even if log time has reached that time. */
  timerHold: command(25, LevelOf.postponedTimers, {}),
  /** Cancels a message of the batch that waits at `position`. `level` 0: it waits for a time of its own, `dueMs`. */
  delayCancel: command(23, LevelOf.delays, cancelFields),
  /**
   * Like `delayCancel`, with the message's topic, which has a share of a higher limit of cancellations. It is refused
   * if retention has relocated the timer at `timerPosition`.
   */
  delayCancelIn: command(202, LevelOf.cancellationShares, cancelInFields),
  /**
   * Delivers a message before its time. It cancels the message like `delayCancelIn`, and its one reference places it.
   */
  delayRun: command(107, LevelOf.earlyRuns, cancelInFields, { work: 'due' }),
  /**
   * Retention relocates the messages [from, to) of a level to the log's head, where they wait as references. `units`
   * has for each reference: position of the unit that waited, position of its batch, log time at which it is due.
   */
  delayLevelCarry: command(72, LevelOf.relocation, {
    level: number,
    from: number,
    to: number,
    units: field<readonly number[]>(),
  }),
  /**
   * Like `delayLevelCarry`, for timers of the wheel. Each old timer takes a row in the state, which says it is
   * relocated.
   */
  timersCarry: command(73, LevelOf.relocation, {
    units: field<readonly number[]>(),
  }),
  /**
   * Like `timersCarry`, for the first pending timers of buckets. One position for each bucket marks them as relocated,
   * so they take no rows.
   */
  timersMove: command(141, LevelOf.relocatedTimers, { units: field<readonly number[]>() }),
  /**
   * `delayLevelCarry` for batches that may have lost their cancelled messages. `relocated-timers.ts` describes
   * `slices`.
   */
  delayLevelSlice: command(26, LevelOf.slicedTimers, { level: number, from: number, to: number, ...sliceFields }),
  /** `timersCarry` if `isNear`, and else `timersMove`, for batches that may have lost their cancelled messages. */
  timersSlice: command(27, LevelOf.slicedTimers, { isNear: flag, ...sliceFields }),
};
