import { GroupPort } from '../../client/admin/group-port.ts';
import { copyOfFinished } from '../../client/admin/job-rerun.ts';
import type { JobQueue } from '../../client/jobs/job-queue.ts';
import type { JobId } from '../../client/jobs/job-ref.ts';
import { needingQueue } from '../../client/jobs/missing-queue.ts';
import type { HttpAnswer } from '../requests/messages.ts';
import { json, locationHeader, refuseFailedAdd, warningHeader } from './answers.ts';
import type { JobHead } from './request.ts';
import { addOptionsOf } from './request-options.ts';

/** As JobQueue.rerun(). An Idempotency-Key becomes the key of the copy, so that the request is safe to repeat. */
export async function rerunAnswer(queue: JobQueue, job: JobId, headers: JobHead['headers']): Promise<HttpAnswer> {
  const { core, name, group, registration } = queue;
  const copy = await needingQueue({ topic: name, group }, copyOfFinished(new GroupPort(core), group, name, job));
  const options = addOptionsOf(copy.options, headers, false);

  const { msgId, duplicate = false } = await queue.add(copy.body, options).catch(refuseFailedAdd);
  const answered = { ...locationHeader(queue, `../${msgId}`), ...warningHeader(registration.warning) };
  return json(duplicate ? 200 : 201, { msgId, duplicate }, answered);
}
