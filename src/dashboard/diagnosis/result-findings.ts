import { counted } from '../../base/counted.ts';
import { lostResultsText } from '../../protocol/backlog-texts.ts';
import type { LostResults } from '../../protocol/operations/retentions.ts';
import type { ClusterDiagnosis } from './diagnosis.ts';
import type { Finding } from './finding.ts';

type Diagnosed = Pick<ClusterDiagnosis, 'retention'>;

function lossText(brokerName: string, lost: LostResults): string {
  const deleted = `Broker group ${brokerName} has deleted ${counted(lost.total, 'result')} of jobs early, last at ${new Date(lost.logTimeMs).toISOString()}`;
  return `${deleted}: ${lostResultsText(lost)}. Jobs that wait for them become dead letters. If none waits that long, set fewer hours.`;
}

/** Broker groups that have not kept results for as long as an operator has asked. */
export function resultFindings({ retention }: Diagnosed): Finding[] {
  return [...retention].flatMap(([object, { results }]): Finding[] => {
    if (results?.lost === undefined || results.isDefault) return [];
    const remedy = lossText(object, results.lost);
    return [
      {
        kind: 'resultsLost',
        severity: 'warning',
        title: 'Results deleted early',
        object,
        link: { page: 'brokers', name: object },
        remedy,
        seenAtMs: results.lost.logTimeMs,
      },
    ];
  });
}

/**
 * A busy cluster fills the default quota even if no job needs old results. So that is no problem, and fails no check.
 */
export function resultAdvice({ retention }: Diagnosed): string[] {
  return [...retention].flatMap(([brokerName, { results }]) =>
    results?.lost !== undefined && results.isDefault ? lossText(brokerName, results.lost) : [],
  );
}
