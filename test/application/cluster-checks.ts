/** What the cluster must tell the web server about a queue. */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { describeJob, type Fate, type Job } from './account.ts';
import type { Stage } from './stage.ts';

/** Each lookup reads the log, so only some jobs of a bulk are looked up. */
const LOOKUPS_OF_A_FEATURE = 25;

/** Brokers may forget a removal or an expiry once the group has passed the job. */
const STATES: Record<Exclude<Fate, 'unstored'>, readonly string[]> = {
  finished: ['finished'],
  removed: ['removed', 'finished'],
  expired: ['expired', 'finished'],
};

export async function untilEmpty(stage: Stage): Promise<void> {
  const empty = { waiting: 0, inProgress: 0, retrying: 0, delayed: 0, deadLetter: 0, isComplete: true, failed: [] };
  let counts: object = {};
  await stage.application.until(
    () => `an empty queue: ${JSON.stringify(counts)}`,
    async () => {
      counts = await stage.operate(() => stage.web.counts());
      return isDeepStrictEqual(counts, empty);
    },
    500,
  );
}

/** @param jobs must have ended today, because retention deletes older ones */
export async function statesAgree(stage: Stage, jobs: readonly Job[]): Promise<void> {
  const stored = jobs.filter(({ msgId, fate }) => msgId !== undefined && fate !== 'unstored');
  for (const alike of Map.groupBy(stored, ({ tag, fate }) => `${tag} ${fate}`).values()) {
    const lookups = stage.random
      .shuffle(alike)
      .slice(0, LOOKUPS_OF_A_FEATURE)
      .map(async (job) => {
        const state = (await stage.operate(() => stage.web.state(job.msgId as string)))?.state ?? 'not found';
        assert.ok(
          STATES[job.fate as keyof typeof STATES].includes(state),
          `the cluster says ${state} of ${describeJob(job)}`,
        );
      });
    await Promise.all(lookups);
  }
}
