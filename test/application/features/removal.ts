import assert from 'node:assert/strict';
import { LedgerError } from '../../../src/index.ts';
import type { Job } from '../account.ts';
import { assertUnreadable } from '../cluster-checks.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import type { Stage } from '../stage.ts';
import { DAY_MS, DAYS, HOUR_MS } from '../times.ts';

/** The account takes the cluster's answer as the job's fate, and later checks that the workers agree. */
async function remove(stage: Stage, job: Job, keys: readonly string[] = []): Promise<void> {
  const isRemoved = await stage
    .operate((queue) => queue.remove(job.msgId as string))
    .catch((error: unknown) => {
      if (error instanceof LedgerError && error.code === 'JOB_RUNNING') return false;
      throw error;
    });
  if (!isRemoved) return stage.untilRun('finished', job);

  job.fate = 'removed';
  await assertUnreadable(stage, job, keys);
}

export const removal: Feature = {
  name: 'removal',
  promise: 'a job is either removed and unreadable, or finished, even if it is due at that moment',
  queues: SHARED,
  async round(stage) {
    const later = await stage.add({}, { delayMs: HOUR_MS });
    await remove(stage, later);
    assert.equal(later.fate, 'removed');
    const keys = [stage.unique()];
    const due = await stage.addMany(4, {}, (at) => ({ keys, delayMs: at * stage.random.between(0, 30) }));
    await Promise.all(due.map((job) => remove(stage, job, keys)));
  },
  /** Retention copies their batch without the removed reminders. */
  async beforeDays(stage) {
    const reminders = await stage.addMany(12, {}, { delayMs: (DAYS - 0.5) * DAY_MS });
    const left = reminders.filter((_, at) => at % 4 === 1);
    await Promise.all(reminders.filter((job) => !left.includes(job)).map((job) => remove(stage, job)));
    return () => stage.untilRun('finished', ...left);
  },
};
