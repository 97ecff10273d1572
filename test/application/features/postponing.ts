import assert from 'node:assert/strict';
import { describeJob } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import { CLOCKS_MS } from '../times.ts';

const WAIT_MS = 1_500;

export const postponing: Feature<{ readonly restsKey: boolean }> = {
  name: 'postponing',
  promise: 'a job that is given back, alone or with a rest of its key, waits for its time',
  queues: SHARED,
  async round(stage) {
    const job = await stage.add({ restsKey: stage.queue.kind === 'hooks' && stage.random.chance(0.5) });
    await stage.untilRun('finished', job);
    const [first, second] = job.runs;
    assert.ok(
      first && second && second.beganMs >= first.endedMs + WAIT_MS - CLOCKS_MS,
      `${describeJob(job)} did not wait`,
    );
  },
  async handle(job, { flags, noteReturn }) {
    if (flags.has(job.data.id)) return;
    flags.add(job.data.id);
    noteReturn();
    await (job.data.restsKey ? job.backOff(WAIT_MS, { only: 'key' }) : job.giveBack(WAIT_MS));
  },
};
