import type { DeadLetter } from './dead-letter.ts';
import type { JobFilter } from './job-list-types.ts';

/**
 * Applies the filters of a list of jobs to a dead letter that the client has read, as the brokers apply them to their
 * lists. The brokers' lists lack replayed letters and those of deleted topics, so the commands and the dashboard read
 * the letters themselves.
 */
export function matchesLetter(
  { message, reason }: DeadLetter,
  { tag, key, orderingKey, error }: { readonly [Name in keyof JobFilter]?: string | undefined },
): boolean {
  if (error !== undefined && !(reason ?? '').toLowerCase().includes(error.toLowerCase())) return false;
  if ((tag ?? key ?? orderingKey) === undefined) return true;

  return (
    message.hasSoundProperties &&
    (tag === undefined || message.tag === tag) &&
    (key === undefined || message.keys.includes(key) || message.dedupKey === key) &&
    (orderingKey === undefined || message.orderingKey === orderingKey)
  );
}
