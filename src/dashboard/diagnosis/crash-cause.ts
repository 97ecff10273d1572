/* The cause of a job queue whose workers keep dying with one job. */

import { counted } from '../../base/counted.ts';
import type { Trouble } from '../../protocol/operations/job-health.ts';
import type { QueueCrashes, QueueRow } from '../api/queues.ts';
import type { Cluster } from '../cluster.ts';
import { soon } from '../readings/cached.ts';
import type { Sources } from '../sources.ts';
import type { Cause } from './findings.ts';
import { MAX_LISTED } from './problems.ts';

const TIMEOUT_MS = 500;
/** Dying workers cause these, and their usual remedies would not help. */
const EXPLAINED: ReadonlySet<Trouble> = new Set(['noWorker', 'stalled', 'blocked', 'skipping']);

/** @param cause by the other symptoms */
export async function withCrashes(
  { cluster, viewer }: Sources,
  queue: QueueRow | undefined,
  cause: Cause | null,
): Promise<Cause | null> {
  if (queue?.crashes === undefined) return cause;
  const { trouble, heldBy, crashes } = queue;
  // Messages are not read for a viewer without a login.
  const msgId = viewer.isReadOnly ? null : await soon(cluster.clock, idOf(cluster, crashes), TIMEOUT_MS, null);
  const text = crashText(queue, crashes, msgId);

  const isWholeCause = heldBy !== 'pause' && (trouble === null || EXPLAINED.has(trouble.kind));
  if (cause === null || isWholeCause) return { text, kind: 'measured' };
  return { ...cause, text: `${text} ${cause.text}`, kind: 'measured' };
}

async function idOf(cluster: Cluster, { topic, brokerName, queueId, offset }: QueueCrashes): Promise<string | null> {
  const queue = { topic, brokerName, queueId };
  const { messages } = await cluster.messages.pull(queue, offset, { maxMessages: 1, includeExpired: true });
  return messages.find((message) => message.offset === offset)?.msgId ?? null;
}

/** @param msgId null: the message was not read */
function crashText({ group, workers }: QueueRow, crashes: QueueCrashes, msgId: string | null): string {
  const { topic, brokerName, queueId, offset, deaths, jobs } = crashes;
  const job = msgId === null ? `the job at offset ${offset} of ${topic} ${brokerName}/${queueId}` : `the job ${msgId}`;
  const died = `${counted(deaths, 'worker')} in a row have died or frozen with ${job}${workers === 0 ? ', and none is connected now' : ''}`;
  if (jobs > 1)
    return `${died}. Workers keep dying with ${counted(jobs, 'job')}, so look at their logs for a fault that is not one job's.`;

  const remove = `\`ledgermq message remove ${msgId ?? 'ID'} --topic ${topic} --group ${group} --force\``;
  return `${died}. It probably crashes them: look at their logs, or give it up with ${remove}.`;
}

/** For queues that are not in trouble, and so have no place among the problems. */
export function crashAdvice(queues: Iterable<QueueRow>): string[] {
  const notes = [...queues].flatMap(({ group, trouble, crashes }) => {
    if (crashes === undefined || trouble !== null) return [];
    return `${counted(crashes.deaths, 'worker')} in a row have died or frozen with one job. \`ledgermq group explain ${group}\` names it.`;
  });
  const rest = notes.length - MAX_LISTED;
  return rest > 0 ? [...notes.slice(0, MAX_LISTED), `Workers also die in ${counted(rest, 'further queue')}.`] : notes;
}
