/** What operators and waiting jobs are told about kept results. */

import { lostResultsText } from '../../../protocol/backlog-texts.ts';
import { RESULTS_TOPIC } from '../../../protocol/names.ts';
import type { ResultsStatus } from '../../../protocol/operations/retentions.ts';
import type { Topics } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';

/**
 * The figures for the cluster's diagnosis.
 * @param sinceMs an earlier loss is left out. So is a loss after which an operator has raised the quota, or shortened
 * the retention time
 */
export function resultsStatus({ keptResults, retentions, topics }: BrokerStateMachine, sinceMs: number): ResultsStatus {
  const { retentionMs, maxBytes } = retentions.ofResults;
  const { lost, unpreserved } = keptResults;
  const queues = topics.hidden().flatMap((topic) => topic.queues);
  const isNews =
    lost !== null && lost.logTimeMs >= sinceMs && maxBytes <= lost.maxBytes && retentionMs >= lost.retentionMs;
  return {
    retentionMs,
    maxBytes,
    isDefault: !retentions.has(RESULTS_TOPIC),
    count: sum(queues.map(({ messageCount }) => messageCount)) + sum(unpreserved.map(({ count }) => count)),
    keptBytes: keptResultBytes(topics),
    ...(isNews && { lost }),
  };
}

/** The used part of the quota. */
export const keptResultBytes = (topics: Topics): number =>
  sum(topics.hidden().map(({ queues }) => queues[0]?.retained?.bytes ?? 0));

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);

/**
 * Why a job may have no result although it has finished; undefined if no result is missing that should still be there.
 */
export function earlyLossReason({ replica, state }: BrokerContext): string | undefined {
  const { lost } = state.keptResults;
  if (lost === null || lost.logTimeMs + lost.retentionMs < replica.logTimeMs()) return undefined;
  return `broker group ${state.brokerName} has deleted results early: ${lostResultsText(lost)}`;
}
