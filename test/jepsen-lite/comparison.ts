import type { VerifyResult } from '../../src/cli/commands/verify-replicas.ts';

type Comparison = readonly VerifyResult[] | null;

/**
 * Compares the replicas at the end of a run. The scrub may not have reached the damage of a late fault. Then `verify`
 * finds and repairs it, and reports that the replicas were not identical. A second comparison must show that they are
 * now.
 * @param hasDamagedFiles whether the run's faults damaged files; otherwise damage is a fault of the broker
 */
export async function finalComparison(
  compare: () => Promise<Comparison>,
  hasDamagedFiles: boolean,
): Promise<Comparison> {
  const first = await compare();
  const isRepaired =
    first?.some(({ damages }) => damages.length > 0) === true && first.every(({ difference }) => difference === null);
  return hasDamagedFiles && isRepaired ? compare() : first;
}
