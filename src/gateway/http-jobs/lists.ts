/** Lists the jobs of a queue, and tells their times. */
import { parseExactly } from '../../base/exact-json.ts';
import type { FailedGroup } from '../../client/admin/every-group.ts';
import { GroupPort } from '../../client/admin/group-port.ts';
import type { JobQuery, ListedJob } from '../../client/admin/job-list-types.ts';
import { JobLists } from '../../client/admin/job-lists.ts';
import { bodyStartText } from '../../client/admin/listed-texts.ts';
import { reportingLostErrors } from '../../client/admin/lost-errors.ts';
import type { JobQueue } from '../../client/jobs/job-queue.ts';
import { needingQueue } from '../../client/jobs/missing-queue.ts';
import type { HttpAnswer } from '../requests/messages.ts';
import { json, warningHeader } from './answers.ts';

/** Unlike JobQueue.list(), it passes progress on exactly. */
export async function listAnswer({ core, name, group }: JobQueue, query: JobQuery): Promise<HttpAnswer> {
  const warnings: string[] = [];
  const page = reportingLostErrors(
    new GroupPort(core),
    (port) => new JobLists(port, parseExactly).list(group, name, query),
    (warning) => warnings.push(warning),
  );
  const { jobs, next, failed } = await needingQueue({ topic: name, group }, page);
  return json(200, { jobs: jobs.map(rowOf), next, failed: failed.map(failureOf) }, warningHeader(...warnings));
}

export async function timesAnswer(queue: JobQueue): Promise<HttpAnswer> {
  const { sinceMs, tags, failed } = await queue.times();
  return json(200, { sinceMs, tags, failed: failed.map(failureOf) });
}

/** It names each field, because strict clients refuse one that the OpenAPI file lacks. */
function rowOf(job: ListedJob): object {
  const { msgId, state, tag, keys, orderingKey, dedupKey, priority, bodyBytes } = job;
  const { sinceMs, dueAtMs, attempts, consumer, reason, progress, waitsFor, waitedMs, durationMs } = job;
  const content = { tag, keys, orderingKey, dedupKey, priority, bodyStart: bodyStartText(job) ?? undefined, bodyBytes };
  const run = { sinceMs, dueAtMs, attempts, consumer, reason, progress, waitsFor, waitedMs, durationMs };
  return { msgId, state, ...content, ...run };
}

export const failureOf = ({ brokerName, error: { code, detail } }: FailedGroup): object => ({
  brokerName,
  code,
  detail,
});
