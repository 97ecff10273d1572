import { LedgerError } from '../../protocol/errors.ts';
import { isPromiseLike } from '../callbacks/promise-like.ts';
import { refused, text } from '../options/field.ts';
import { Shape } from '../options/shape.ts';

/** Names a job: the `msgId` from send(), or a deduplication key, which names its newest job. */
export type JobId = string | { readonly dedupKey: string };

/** A JobId, or anything with the job's `msgId`: the result of add(), a listed job, or the job that a handler gets. */
export type JobRef = JobId | { readonly msgId: string };

const MESSAGE_ID = /^[0-9A-F]{32}$/i;
const BY_KEY = new Shape<Exclude<JobId, string>>(
  'job ids',
  { dedupKey: text },
  { required: ['dedupKey'], known: { jobId: 'dedupKey' } },
);

/**
 * A listed job has an id and a key. The id counts, since the key may belong to a newer job.
 * @throws LedgerError BAD_REQUEST
 */
export function jobIdOf(job: JobRef, topic: string): JobId {
  if (typeof job !== 'object' || job === null) return checkedId(job);
  if (isPromiseLike(job)) throw refused('job', 'a result of add(), awaited', job);
  if (Array.isArray(job)) throw new LedgerError('BAD_REQUEST', 'job must be one job, not a list: make a call for each');
  if (!('msgId' in job)) return BY_KEY.read(job, 'job');

  const msgId = checkedId(job.msgId);
  if (!('topic' in job) || job.topic === topic) return msgId;
  throw new LedgerError(
    'BAD_REQUEST',
    `job ${msgId} was added to ${String(job.topic)}, not to ${topic}: ask that queue`,
  );
}

function checkedId(id: unknown): string {
  if (typeof id === 'string' && MESSAGE_ID.test(id.trim())) return id.trim().toUpperCase();
  throw refused(
    'job',
    'a result of add(), a msgId of 32 hexadecimal digits, or { dedupKey } for an id of your own',
    id,
  );
}
