import type { JobCounts } from '../admin/job-list-types.ts';
import type { ClientCore } from '../client-core.ts';
import type { WaitOptions } from '../results/types.ts';
import { poll } from '../results/waiting.ts';

const INTERVAL = { shareOfAge: 0.1, minMs: 5, maxMs: 1_000 } as const;

/**
 * Waits until no job waits, runs or waits for a retry. A count passes over one queue after the other, and could miss a
 * job that a handler adds meanwhile. So two counts in a row must find none.
 * @throws as poll()
 */
export async function untilIdle(
  core: ClientCore,
  topic: string,
  count: () => Promise<JobCounts>,
  options: WaitOptions,
): Promise<void> {
  let last: JobCounts | null = null;
  const isIdle = async (): Promise<boolean> => {
    last = await count();
    if (last.failed[0] !== undefined) throw last.failed[0].error;
    return last.waiting + last.inProgress + last.retrying === 0;
  };
  await poll(core, options, {
    look: async () => ((await isIdle()) && (await isIdle()) ? true : undefined),
    intervalMs: (ageMs) => Math.min(Math.max(ageMs * INTERVAL.shareOfAge, INTERVAL.minMs), INTERVAL.maxMs),
    missing: () =>
      last === null
        ? `job queue ${topic} has not been counted`
        : `job queue ${topic} still has ${last.waiting} waiting, ${last.inProgress} running and ${last.retrying} retrying jobs`,
  });
}
