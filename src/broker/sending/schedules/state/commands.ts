import type { StoredRun } from '../../../../protocol/operations/schedules.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { command, field, flag, number, text } from '../../../state/command.ts';

const named = { topicId: number, name: text };
const definition = { timing: text, message: text };
const progress = { isPaused: flag, lastDueMs: number, nextDueMs: number, waitingRuns: number };

/**
 * The fields are those of a ScheduleRow. A command with a `revision` has times that the leader computed from that
 * revision.
 */
export const SCHEDULE_COMMANDS = {
  /** `nextDueMs` applies only if the timing is new. */
  scheduleSet: command(190, LevelOf.schedules, { ...named, ...definition, nextDueMs: number }),
  /**
   * Like scheduleSet, but it creates no schedule if the topic's record is newer than the one by which the client chose
   * this broker group. The schedule may belong in another one now, and would exist twice.
   */
  scheduleSetBy: command(199, LevelOf.singleSchedules, {
    ...named,
    ...definition,
    nextDueMs: number,
    topicVersion: number,
  }),
  schedulePause: command(191, LevelOf.schedules, named),
  scheduleResume: command(192, LevelOf.schedules, { ...named, revision: number, nextDueMs: number }),
  /** Asks for one extra run, outside the calendar. */
  scheduleRun: command(193, LevelOf.schedules, named),
  /** Stops a schedule for its move to another broker group. */
  scheduleStop: command(194, LevelOf.schedules, named),
  /** With `isMoved`, it ends a move: the schedule is removed only if it is still stopped. */
  scheduleRemove: command(195, LevelOf.schedules, { ...named, isMoved: flag }),
  /** Takes over a schedule from another broker group. */
  scheduleAdopt: command(196, LevelOf.schedules, { ...named, ...definition, ...progress }),
  /** Passes over occurrences that are too late to be stored, or that would overlap an unfinished job. */
  scheduleSkip: command(197, LevelOf.schedules, { ...named, revision: number, nextDueMs: number }),
  /** Like scheduleAdopt, for a schedule that has stored extra runs since its last occurrence. */
  scheduleAdoptWithRuns: command(198, LevelOf.recentRuns, {
    ...named,
    ...definition,
    ...progress,
    recentRuns: field<readonly StoredRun[]>(),
  }),
};
