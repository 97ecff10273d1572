import { setTimeout as sleep } from 'node:timers/promises';
import { POP_CONSUMER_DEFAULTS } from '../../../../src/index.ts';
import type { Feature } from '../feature.ts';

export const longBatches: Feature = {
  name: 'video',
  promise: 'a worker keeps thousands of jobs for longer than their reservation',
  queues: ['videos'],
  pauseMs: 2_000,
  async round(stage) {
    await stage.untilRun('finished', ...(await stage.addMany(5_000, {})));
  },
  handle: () => sleep(POP_CONSUMER_DEFAULTS.invisibleMs + 10_000),
};
