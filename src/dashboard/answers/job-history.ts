import { JobAdmin } from '../../client/admin/jobs.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { ShownHistory } from '../api/messages.ts';
import type { Sources } from '../sources.ts';

/**
 * The history for the page of a job or a dead letter. The page works without it: the release of the brokers may be
 * older, and a stream has none.
 */
export async function historyFor(
  { cluster, lists }: Sources,
  group: string,
  topic: string,
  msgId: string,
): Promise<{ readonly history?: ShownHistory }> {
  try {
    const isJob = topic !== '' && (await lists.jobQueues.get()).value.queues.has(group);
    const history = isJob ? await new JobAdmin(cluster.port).history(group, topic, msgId) : null;
    return history === null ? {} : { history };
  } catch (error) {
    if (error instanceof LedgerError) return {};
    throw error;
  }
}
