import assert from 'node:assert/strict';
import { mostAtOnce, runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';
import { BROKER_GROUPS, INVOICE_LIMIT } from '../queues.ts';
import { CLOCKS_MS } from '../times.ts';

const JOBS = 30;
/** A rate allows a burst of this time, or of one job, in each broker group. */
const BURST_MS = 100;

export const limits: Feature<{ readonly workMs: number }> = {
  name: 'limit',
  promise:
    "all workers together keep the queue's rate and concurrency, also when an operator changes the rate or makes it fair",
  queues: ['invoices'],
  pauseMs: 60_000,
  async round(stage) {
    const messages = INVOICE_LIMIT.messages / 2;
    await stage.operate((queue) => queue.limit({ ...INVOICE_LIMIT, messages }));
    // It must change nothing else, and outlast the next limit.
    await stage.operate((queue) => queue.fair());
    const quick = await stage.addMany(JOBS, { workMs: 0 });
    await stage.untilRun('finished', ...quick);
    const perMs = messages / INVOICE_LIMIT.perMs;
    const burst = Math.max(BURST_MS * perMs, stage.queue.isSpread ? BROKER_GROUPS.length : 1);
    // A busy worker begins its jobs late and close together. So the rate is judged from before the jobs were added,
    // never between two.
    for (const [before, { beganMs }] of runsOf(quick).entries()) {
      const allowed = burst + (beganMs + CLOCKS_MS - (quick[0]?.addedMs as number)) * perMs;
      assert.ok(before + 1 <= allowed, `${before + 1} jobs had begun when the rate allowed ${allowed}`);
    }

    await stage.operate((queue) => queue.limit(INVOICE_LIMIT));
    const { groups } = await stage.operate(() => stage.application.operator.admin().groupControls(stage.queue.name));
    assert.equal(groups[0]?.limits[0]?.fair, true);
    await stage.untilRun('finished', ...(await stage.addMany(24, { workMs: 600 })));
  },
  handle: ({ data }, { sleep }) => sleep(data.workMs),
  audit: (jobs) => assert.equal(mostAtOnce(jobs), INVOICE_LIMIT.concurrency),
};
