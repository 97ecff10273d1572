import type { JobEvent } from '../../client/admin/job-history.ts';
import { eventDetails } from './history-texts.ts';
import { headlineOf, noteText } from './job-texts.ts';

/** One line about an event among those of a queue, without its type and job. It has users' text. */
export function eventSummary(event: JobEvent, timeText: (ms: number) => string): string {
  const { tag, attempt, reason, text, result, progress } = event;
  const parts = [
    tag === undefined ? '' : `tag ${tag}`,
    attempt === undefined ? '' : `attempt ${attempt}`,
    eventDetails(event, timeText),
    result === undefined ? '' : `result ${noteText(result)}`,
    progress === undefined ? '' : noteText(progress),
  ];
  const facts = parts.filter((part) => part !== '').join(', ');
  const words = reason === undefined ? text : headlineOf(reason);
  return words === undefined ? facts : `${facts}: ${words}`;
}
