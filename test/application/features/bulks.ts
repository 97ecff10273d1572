import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';

export const bulks: Feature = {
  name: 'bulk',
  promise: 'a bulk is stored and finished',
  queues: SHARED,
  pauseMs: 120_000,
  async round(stage) {
    const jobs = await stage.addMany(40, {}, (at) => (at % 4 === 0 ? { delayMs: 2_000 } : {}));
    await stage.untilRun('finished', ...jobs);
  },
};
