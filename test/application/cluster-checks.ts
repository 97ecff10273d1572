/** What the cluster must tell the web server about a queue. */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { LedgerError } from '../../src/index.ts';
import { describeJob, type Job, stateOf } from './account.ts';
import { historyAgrees } from './history-checks.ts';
import type { Stage } from './stage.ts';

/** Each lookup reads the log, so only some jobs of a bulk are looked up. */
const LOOKUPS_OF_A_FEATURE = 25;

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

/** Neither its id nor one of these keys finds a removed job. */
export async function assertUnreadable(stage: Stage, job: Job, keys: readonly string[] = []): Promise<void> {
  const admin = stage.application.operator.admin();
  const msgId = job.msgId as string;
  const nullIfAbsent = (error: unknown): Promise<never> | null =>
    error instanceof LedgerError && error.code === 'MESSAGE_NOT_FOUND' ? null : Promise.reject(error);

  const found = [
    await stage.operate((queue) => queue.get(msgId)),
    await stage.operate(() => admin.message(msgId).catch(nullIfAbsent)),
  ];
  for (const key of keys)
    found.push(...(await stage.operate(() => admin.queryMessages({ topic: stage.queue.name, key }))).messages);
  assert.ok(!found.some((message) => message?.msgId === msgId), `${describeJob(job)} can still be read`);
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
        assert.equal(state, stateOf(job), `the cluster says ${state} of ${describeJob(job)}`);
        if (state === 'removed') await assertUnreadable(stage, job);
        await historyAgrees(stage, job);
      });
    await Promise.all(lookups);
  }
}
