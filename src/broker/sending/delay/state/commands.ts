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
  released: field<readonly number[]>(),
};

const timersDueFields = {
  fromDueMs: number,
  fromPosition: number,
  toDueMs: number,
  toPosition: number,
  asOf: number,
  asOfLogTimeMs: number,
  passed: field<readonly number[]>(),
  /** Positions of the delivered batches that have cancelled messages. */
  cancelled: field<readonly number[]>(),
  released: field<readonly number[]>(),
};

const cancelFields = { position: number, messageIndex: number, level: number, dueMs: number };
const cancelInFields = { ...cancelFields, topicId: number, timerPosition: number };
const sliceFields = { units: field<readonly number[]>(), slices: field<readonly number[]>() };

/** In `waitsMs`, from feature level 14: the message is placed, and the postponed timer of its batch leaves it out. */
export const SPLIT_OFF = -1;

export const DELAY_COMMANDS = {
  /** The delay of each level, level 1 first, ms. */
  delayLevelsSet: command(20, LevelOf.delays, {
    delaysMs: field<readonly number[]>(),
  }),
  /**
   * Delivers the messages [from, to) of a level, which are due; the references place them. `position` and `dueMs` are
   * those of the last unit. `released`: pairs [segment base, number of its uses that end].
   */
  delayLevelDue: command(21, LevelOf.delays, levelDueFields, { work: 'due' }),
  /** The same while a topic has a hold (../../../rescaling/moves/held-timers.ts), with `asOf` and `waitsMs` as below. */
  delayLevelPostpone: command(
    28,
    LevelOf.keyMoves,
    { ...levelDueFields, asOf: number, waitsMs: field<readonly number[]>() },
    { work: 'due' },
  ),
  /**
   * Delivers all timers after the first place in the order of delivery, up to the second one. `asOf` and
   * `asOfLogTimeMs`: the leader's applied index and log time when it gathered the references. `passed`: pairs [bucket,
   * units].
   */
  timersDue: command(22, LevelOf.delays, timersDueFields, { work: 'due' }),
  /**
   * The same, but a reference whose number in `waitsMs` is above 0 is not placed: it becomes a timer for so much more
   * log time.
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
   * The same with the message's topic, which has a share of a higher limit. It is refused if the unit at
   * `timerPosition` has moved.
   */
  delayCancelIn: command(202, LevelOf.cancellationShares, cancelInFields),
  /**
   * Delivers a message before its time: it cancels the timer in the same way, and its one reference places the message.
   */
  delayRun: command(107, LevelOf.earlyRuns, cancelInFields, { work: 'due' }),
  /**
   * Moves the messages [from, to) of a level to the log's head, where they wait as references. `units` has for each
   * reference: position of the unit that waited, position of its batch, log time at which it is due.
   */
  delayLevelCarry: command(72, LevelOf.relocation, {
    level: number,
    from: number,
    to: number,
    units: field<readonly number[]>(),
  }),
  /** Moves timers to the log's head, where they wait as references; `units` as above. */
  timersCarry: command(73, LevelOf.relocation, {
    units: field<readonly number[]>(),
  }),
  /**
   * The same for the first pending timers of buckets. One position for each bucket marks them as moved, so they take no
   * rows.
   */
  timersMove: command(141, LevelOf.movedTimers, { units: field<readonly number[]>() }),
  /** `delayLevelCarry` for batches that may have lost their cancelled messages. `moved-units.ts` describes `slices`. */
  delayLevelSlice: command(26, LevelOf.slicedTimers, { level: number, from: number, to: number, ...sliceFields }),
  /** The same for `timersCarry` if `isNear`, and else for `timersMove`. */
  timersSlice: command(27, LevelOf.slicedTimers, { isNear: flag, ...sliceFields }),
};
