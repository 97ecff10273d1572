import type { ResultsStatus } from '../../protocol/operations/retentions.ts';
import { Op } from '../../protocol/operations.ts';
import { ADMIN_TIMEOUT_MS, askAll, type GroupPort } from './every-group.ts';

type GroupResults = ResultsStatus & { readonly brokerName: string };

/**
 * The results of jobs in these broker groups, and their limits. It serves advice, so it leaves out those that do not
 * answer.
 */
export async function resultsAt(port: GroupPort, brokerNames: readonly string[]): Promise<GroupResults[]> {
  const ask = async (brokerName: string): Promise<ResultsStatus | undefined> =>
    (await port.askLeader(brokerName, Op.diagnose, {}, ADMIN_TIMEOUT_MS).catch(() => null))?.body.results;
  const { answers } = await askAll(brokerNames, ask);
  return answers.flatMap(({ brokerName, body }) => (body === undefined ? [] : { ...body, brokerName }));
}

/** Only the broker groups that have results. */
export async function keptResultsAt(port: GroupPort, brokerNames: readonly string[]): Promise<GroupResults[]> {
  return (await resultsAt(port, brokerNames)).filter(({ count }) => count > 0);
}
