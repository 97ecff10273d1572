/**
 * How often a worker tries a job. A dead letter lets the later jobs of its key pass. So with an order, failures have no
 * limit unless the program or the group has set one, and only deaths of workers have the default limit.
 */
import type { GroupSettings } from '../../protocol/operations/group-controls.ts';
import type { PopRequest } from '../../protocol/operations/pops.ts';

export const DEFAULT_ATTEMPTS = 16;

/**
 * @param chosen the option `maxAttempts`
 * @param isOrdered the worker asks for an order
 * @param group as the job's delivery has told it
 */
export function attemptLimitOf(chosen: number | undefined, isOrdered: boolean, group: GroupSettings = {}): number {
  const hasOrder = isOrdered || group.order !== undefined;
  return group.maxAttempts ?? chosen ?? (hasOrder ? Number.POSITIVE_INFINITY : DEFAULT_ATTEMPTS);
}

/**
 * The limits of a pop. Brokers don't know the tags, so they get the highest, and the worker applies the others.
 * @param chosen the option `maxAttempts` of the worker and of each tag
 */
export function popLimitsOf(chosen: readonly (number | undefined)[]): Pick<PopRequest, 'maxAttempts' | 'maxDeaths'> {
  const highest = Math.max(...chosen.map((each) => each ?? DEFAULT_ATTEMPTS));
  return { maxAttempts: highest, ...(chosen.includes(undefined) && { maxDeaths: highest }) };
}
