import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';
import { KEY_RATE } from '../queues.ts';

const KEYS = 4;
const JOBS_PER_KEY = 6;
/** The first job need not wait, and a rate allows a burst of 100 ms. */
const BURST_JOBS = 2;

export const keyRates: Feature = {
  name: 'key-rate',
  promise: 'each key keeps its rate, also when busy workers return its jobs',
  queues: ['texts'],
  async round(stage) {
    const jobs = await stage.addMany(KEYS * JOBS_PER_KEY, {}, (at) => ({ orderingKey: `phone-${at % KEYS}` }));
    await stage.untilRun('finished', ...jobs);
    for (const [key, ofKey] of Map.groupBy(jobs, ({ key }) => key)) {
      for (const [before, { beganMs }] of runsOf(ofKey).entries()) {
        const allowed = BURST_JOBS + ((beganMs - (jobs[0]?.addedMs as number)) * KEY_RATE.messages) / KEY_RATE.perMs;
        assert.ok(before + 1 <= allowed, `${before + 1} jobs of ${key} had begun when its rate allowed ${allowed}`);
      }
    }
  },
  handle: () => sleep(100),
};
