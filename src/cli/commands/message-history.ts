import { printable } from '../../base/printable.ts';
import type { JobEvent, JobHistory } from '../../client/admin/job-history.ts';
import type { JobAdmin } from '../../client/admin/jobs.ts';
import type { JobId } from '../../client/jobs/job-ref.ts';
import { eventDetails, eventHeadline } from '../../dashboard/texts/history-texts.ts';
import { noteText } from '../../dashboard/texts/job-texts.ts';
import { usageError } from '../context.ts';

const timeText = (ms: number): string => new Date(ms).toISOString();
/** Users' lines are indented, so that none can pass for an event. */
const INDENT = '    ';

/** The group that has the name of the queue, or else the only one that reads it. */
export async function defaultGroupOf(admin: JobAdmin, topic: string, job: JobId): Promise<string> {
  const groups = (await admin.states(topic, job))?.groups.map(({ group }) => group) ?? [];
  if (groups.length === 0 || groups.includes(topic)) return topic;
  if (groups.length === 1) return groups[0] as string;
  throw usageError(`several groups read ${topic}, such as ${groups.slice(0, 2).join(' and ')}: give --group`);
}

/** One line for each event, followed by the lines of its error and its stack. */
export function formatHistory({ events }: JobHistory): string {
  return events.flatMap(linesOf).join('\n').concat('\n');
}

function linesOf(event: JobEvent): string[] {
  const { timeMs, text, reason, stack, result } = event;
  const [firstLine, ...furtherLines] = text?.split('\n') ?? [];
  const details = firstLine ?? eventDetails(event, timeText);
  const head = printable(`${timeText(timeMs)}  ${eventHeadline(event)}  ${details}`).trimEnd();

  const below = [
    ...furtherLines,
    ...(reason?.split('\n') ?? []),
    ...(stack?.split('\n') ?? []),
    ...(result === undefined ? [] : [`result ${noteText(result)}`]),
  ];
  return [head, ...below.map((line) => INDENT + line)];
}
