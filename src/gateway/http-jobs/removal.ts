import type { RemoveAllOptions } from '../../client/admin/job-list-types.ts';
import type { JobQueue } from '../../client/jobs/job-queue.ts';
import type { HttpAnswer } from '../requests/messages.ts';
import { json } from './answers.ts';
import { bad } from './request-options.ts';

/** Removes the jobs that match. A broker group that has failed is an error, so that a script repeats the request. */
export async function removeMatching(queue: JobQueue, options: RemoveAllOptions): Promise<HttpAnswer> {
  const { state, tag, key, orderingKey, error, all } = options;
  if ((state ?? tag ?? key ?? orderingKey ?? error) === undefined && all !== true)
    throw bad('give state, tag, key, orderingKey or error in the query; to empty the queue, give all=true');
  if (state === 'finished' && (tag ?? key ?? orderingKey ?? error) === undefined && all !== true)
    throw bad('give tag, key or orderingKey in the query; to erase all finished jobs, give all=true');

  const { failed, ...counts } = await queue.removeAll(options);
  if (failed[0] !== undefined) throw failed[0].error;
  return json(200, counts);
}
