import type { Feature } from '../feature.ts';

/** A job that is not renewed comes again after 70 s. */
const WORK_MS = 75_000;

export const longBatches: Feature = {
  name: 'video',
  promise: 'a worker keeps batches of jobs for longer than their reservation',
  queues: ['videos'],
  pauseMs: 2_000,
  async round(stage) {
    await stage.untilRun('finished', ...(await stage.addMany(12, {})));
  },
  handle: (_job, { sleep }) => sleep(WORK_MS),
};
