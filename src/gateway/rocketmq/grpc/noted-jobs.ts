/** RocketMQ's clients know neither `keepResult` nor `after`, so the gateway does the worker's part for them. */

import type { PoppedMessage } from '../../../client/pop/popped-message.ts';
import { WaitingJobs } from '../../../client/results/waiting-jobs.ts';
import type { ErrorListener } from '../../../client/types.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { isDlqTopic } from '../../../protocol/names.ts';
import type { GatewayCluster } from '../cluster.ts';
import { retryMsOf } from './client-settings.ts';

/**
 * Holds back the jobs that wait for others, and gives those with `keepResult` an empty result.
 * @returns the jobs that can run now
 */
export async function runnableJobs(
  cluster: GatewayCluster,
  group: string,
  topic: string,
  jobs: PoppedMessage[],
): Promise<PoppedMessage[]> {
  // A dead letter whose part has failed would be appended to the topic that is being read, again and again.
  if (isDlqTopic(topic)) return jobs;

  const waiting = new WaitingJobs(cluster.core, { group, isByKey: false, onError: failIfForbidden });
  const ready = await waiting.runnable(jobs, await cluster.isOrdered(topic));
  for (const job of ready) if (job.keepsResult) job.keepResult(undefined);
  return ready;
}

/** The client never sees a job whose parts it may not read, so the job's own error must say what is wrong. */
const failIfForbidden: ErrorListener = (error, failed) => {
  if (failed === undefined || !(error instanceof LedgerError && error.code === 'NO_PERMISSION')) return;
  const { delivery, attempts } = failed.message as PoppedMessage;
  // After an error, it comes again when its reservation ends.
  delivery.fail(retryMsOf(delivery.controls ?? {}, attempts + 1), error).catch(() => undefined);
};
