import type { EventRow } from '../../protocol/operations/job-events.ts';
import { formatDuration } from './format.ts';
import { FINEST_MS } from './time-texts.ts';

export const INCOMPLETE_HISTORY = 'Earlier events are missing: they were deleted, or there were too many.';

const HEADLINES: { readonly [Type in EventRow['type']]: string } = {
  added: 'added',
  retried: 'dead letter retried',
  started: 'started',
  log: 'log',
  progress: 'progress',
  failed: 'failed',
  lost: 'lost',
  returned: 'returned',
  hastened: 'made due early',
  finished: 'finished',
  deadLetter: 'failed for good',
  skipped: 'skipped',
  removed: 'removed',
  reset: 'reset to run again',
};

/** The events that belong to an attempt. Others can have its number, too. */
const OF_ATTEMPT: ReadonlySet<EventRow['type']> = new Set([
  'started',
  'failed',
  'lost',
  'returned',
  'finished',
  'deadLetter',
]);

/** Such as `attempt 2 failed`. */
export const eventHeadline = ({ type, attempt }: EventRow): string =>
  attempt !== undefined && OF_ATTEMPT.has(type) ? `attempt ${attempt} ${HEADLINES[type]}` : HEADLINES[type];

/** Such as `after 0.4 s, on web-1, due 12:00:05`. It has users' text. */
export function eventDetails(event: EventRow, timeText: (ms: number) => string): string {
  const { type, durationMs, consumer, by, dueAtMs } = event;
  const parts = [
    durationMs !== undefined && `after ${durationMs < FINEST_MS ? 'less than 0.1 s' : formatDuration(durationMs)}`,
    Boolean(consumer) && `on ${consumer}`,
    Boolean(by) && `by ${by}`,
    dueAtMs !== undefined && `${type === 'failed' ? 'retry' : 'due'} at ${timeText(dueAtMs)}`,
    type === 'lost' && 'its worker did not report',
    type === 'deadLetter' && 'became a dead letter',
  ];
  return parts.filter((part) => part !== false).join(', ');
}
