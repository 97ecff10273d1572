import assert from 'node:assert/strict';
import { describeJob } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import type { Stage } from '../stage.ts';
import { CLOCKS_MS, DAY_MS, DAYS } from '../times.ts';

interface Data {
  readonly waitMs: number;
  readonly restsKey: boolean;
}

/** @returns the check that the job has waited */
async function postpone(stage: Stage<Data>, waitMs: number): Promise<() => Promise<void>> {
  const restsKey = stage.queue.kind === 'hooks' && stage.random.chance(0.5);
  // A long wait must not hold up the rounds, whose jobs share their keys.
  const job = await stage.add({ waitMs, restsKey }, waitMs > DAY_MS ? { orderingKey: stage.unique() } : {});
  await stage.untilRun('returned', job);
  return async () => {
    await stage.untilRun('finished', job);
    const [first, second] = job.runs;
    assert.ok(
      first && second && second.beganMs >= first.endedMs + waitMs - CLOCKS_MS,
      `${describeJob(job)} did not wait`,
    );
  };
}

export const postponing: Feature<Data> = {
  name: 'postponing',
  promise: 'a job that is given back, alone or with a rest of its key, waits for its time, also for days',
  queues: SHARED,
  round: (stage) => postpone(stage, 1_500.5).then((check) => check()),
  beforeDays: (stage) => postpone(stage, (DAYS - 0.5) * DAY_MS),
  async handle(job, { flags, noteReturn }) {
    const { id, waitMs, restsKey } = job.data;
    if (flags.has(id)) return;
    flags.add(id);
    noteReturn();
    await (restsKey ? job.backOff(waitMs, { only: 'key' }) : job.giveBack(waitMs));
  },
};
