/** Schedules in words, for the command line and the page. */
import type { Schedule } from '../../client/admin/schedule-types.ts';
import { durationText } from './control-texts.ts';

/** An election or a busy moment delays an occurrence by seconds. One that is later than this is reported. */
export const OVERDUE_MS = 60_000;

/** "0 5 * * * (Europe/Berlin)", "every 2m". */
export function timesText({ cron, timeZone, everyMs = 0 }: Schedule): string {
  return cron === undefined ? `every ${durationText(everyMs)}` : `${cron} (${timeZone ?? 'UTC'})`;
}

export function stateOf({ state, overdueMs }: Schedule): Schedule['state'] | 'overdue' {
  return state === 'active' && overdueMs >= OVERDUE_MS ? 'overdue' : state;
}

/** Why the schedule does not run as it should; null if it does. */
export function problemOf({ state, problem, brokerName }: Schedule): string | null {
  if (state !== 'moving') return problem;
  const remedy = problem ?? `\`ledgermq cluster drain ${brokerName}\` completes one that was interrupted`;
  return `it is stopped for a move; ${remedy}`;
}
