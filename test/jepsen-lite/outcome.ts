import type { VerifyResult } from '../../src/cli/commands/verify-replicas.ts';
import type { CheckResult } from './checkers/check.ts';
import type { Crashes } from './cluster/chaos-cluster.ts';
import type { NemesisReport } from './nemesis.ts';

/** Results of a run besides its histories. */
export interface Outcome {
  readonly nemesis: NemesisReport;
  readonly crashes: Crashes;
  readonly benchMsgsPerS: number;
  readonly verify: readonly VerifyResult[] | null;
  /** Failures that make the run invalid, whatever the histories show. */
  readonly problems: readonly string[];
  /** Reasons why a run without failures still proves nothing. */
  readonly doubts: readonly string[];
}

/**
 * Adds failures outside the histories to the verdict: a group that did not recover, or a replica that exited by itself.
 */
export function withOutcome(
  result: CheckResult,
  { problems, doubts }: Pick<Outcome, 'problems' | 'doubts'>,
): CheckResult {
  const verdict =
    problems.length > 0 ? 'invalid' : result.verdict === 'valid' && doubts.length > 0 ? 'unknown' : result.verdict;
  return { ...result, verdict, reasons: [...problems, ...result.reasons, ...doubts] };
}
