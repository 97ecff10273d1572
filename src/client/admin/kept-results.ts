import type { ResultsStatus } from '../../protocol/operations/retentions.ts';
import { Op } from '../../protocol/operations.ts';
import { ADMIN_TIMEOUT_MS, askAll, type GroupPort } from './every-group.ts';

/** The results of jobs in these broker groups. It serves advice, so it leaves out those that have none or do not answer. */
export async function keptResultsAt(
  port: GroupPort,
  brokerNames: readonly string[],
): Promise<(ResultsStatus & { readonly brokerName: string })[]> {
  const ask = async (brokerName: string): Promise<ResultsStatus | undefined> =>
    (await port.askLeader(brokerName, Op.diagnose, {}, ADMIN_TIMEOUT_MS).catch(() => null))?.body.results;
  const { answers } = await askAll(brokerNames, ask);
  return answers.flatMap(({ brokerName, body }) => (body === undefined || body.count === 0 ? [] : { ...body, brokerName }));
}
