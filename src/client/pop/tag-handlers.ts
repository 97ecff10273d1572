import { LedgerError } from '../../protocol/errors.ts';
import type { LogTimes } from '../connections/log-times.ts';
import type { ErrorReporter } from '../consuming/error-reports.ts';
import { shown } from '../options/field.ts';
import type { ErrorListener } from '../types.ts';
import type { JobHandler } from './pop-settings.ts';
import { handlerNameOf, OTHER_TAGS } from './tag-options.ts';

/** Far longer than a deployment. After it, no release is expected that knows the tag. */
const MAX_AGE_MS = 3_600_000;
/**
 * By this age, a job has been offered a dozen times. So probably no worker knows its tag, which the brokers should
 * know.
 */
const REPORTED_AGE_MS = 5_000;
/**
 * A job is postponed by a share of its age: it soon meets a new worker if there is one, and costs little if there is
 * none.
 */
const DELAY = { shareOfAge: 0.25, minMs: 100, maxMs: 30_000 } as const;

/**
 * Chooses the handler by the tag of a job, or else by its schedule. During a deployment, old workers get jobs that only
 * the new release knows. They postpone those without using up an attempt, until the job has been in its queue for an
 * hour.
 */
export function byTag(
  handlers: ReadonlyMap<string, JobHandler>,
  logTimes: Pick<LogTimes, 'nowMs'>,
  onError: ErrorListener,
  report: ErrorReporter,
): JobHandler {
  return (job, context) => {
    const { tag } = job;
    const name = handlerNameOf(job);
    const handler = handlers.get(name ?? OTHER_TAGS) ?? handlers.get(OTHER_TAGS);
    if (handler !== undefined) return handler(job, context);
    const what =
      tag === undefined
        ? `no tag${name === undefined ? '' : `, but the schedule ${name}`}`
        : `the tag ${shown(tag).replace(/^string /, '')}`;
    const cause = `job ${job.msgId} of ${job.topic} has ${what}, and this worker has handlers only for ${[...handlers.keys()].join(', ')}`;
    const ageMs = (logTimes.nowMs(job.brokerName) ?? 0) - job.storeTimeMs;
    if (ageMs >= MAX_AGE_MS) throw new LedgerError('UNKNOWN_TAG', `${cause}. No worker has taken it within an hour`);
    onError(new LedgerError('UNKNOWN_TAG', `${cause}. It is postponed for other workers, for up to an hour`));
    if (ageMs >= REPORTED_AGE_MS) report(new LedgerError('UNKNOWN_TAG', cause), job);
    return job.giveBack(Math.round(Math.min(Math.max(ageMs * DELAY.shareOfAge, DELAY.minMs), DELAY.maxMs)));
  };
}
