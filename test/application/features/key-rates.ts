import assert from 'node:assert/strict';
import { runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';
import { KEY_RATE } from '../queues.ts';
import { CLOCKS_MS } from '../times.ts';

/** In a spread queue, each is in another broker group, unless one is drained. */
const KEYS = ['phone-0', 'phone-4', 'phone-8'];
const JOBS_PER_KEY = 4;

export const keyRates: Feature = {
  name: 'key-rate',
  promise: 'each key keeps its rate, also when busy workers return its jobs',
  queues: ['texts'],
  async round(stage) {
    const jobs = await stage.addMany(KEYS.length * JOBS_PER_KEY, {}, (at) => ({
      orderingKey: KEYS[at % KEYS.length] as string,
    }));
    assert.ok(!stage.queue.isSpread || new Set(jobs.map(({ brokerName }) => brokerName)).size > 1);
    await stage.untilRun('finished', ...jobs);
    for (const [key, ofKey] of Map.groupBy(jobs, ({ key }) => key)) {
      for (const [before, { beganMs }] of runsOf(ofKey).entries()) {
        const allowed = 1 + ((beganMs + CLOCKS_MS - (jobs[0]?.addedMs as number)) * KEY_RATE.messages) / KEY_RATE.perMs;
        assert.ok(before + 1 <= allowed, `${before + 1} jobs of ${key} had begun when its rate allowed ${allowed}`);
      }
    }
  },
  handle: (_job, { sleep }) => sleep(100),
};
