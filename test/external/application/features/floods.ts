import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { countOf, type Job, runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';
import type { Stage } from '../stage.ts';

const MEASURED_JOBS = 30;
/** Equal shares give 1. */
const MAX_RATIO = 2;

/** In a spread queue, it is in another broker group than the flood, so that the workers have to share their handlers. */
async function keyOfOtherTenant(stage: Stage, { brokerName }: Job): Promise<string> {
  for (;;) {
    const orderingKey = stage.unique();
    if (!stage.queue.isSpread || (await stage.add({}, { orderingKey })).brokerName !== brokerName) return orderingKey;
  }
}

/** How many jobs of the flood begin for each job of another tenant, while both have a backlog. */
async function floodRatio(stage: Stage, flood: readonly Job[], orderingKey: string): Promise<number> {
  const small = await stage.addMany(2 * MEASURED_JOBS, {}, { orderingKey });
  await stage.until(
    () => `jobs of ${orderingKey} to begin`,
    () => runsOf(small).length >= MEASURED_JOBS,
  );
  const [fromMs, toMs] = [0, MEASURED_JOBS - 1].map((at) => runsOf(small)[at]?.beganMs) as [number, number];
  return runsOf(flood).filter(({ beganMs }) => beganMs > fromMs && beganMs < toMs).length / MEASURED_JOBS;
}

export const floods: Feature = {
  name: 'flood',
  promise: "during a tenant's flood, an operator gives the others their share, and removes the flood",
  queues: ['imports'],
  pauseMs: 30_000,
  async round(stage) {
    const orderingKey = stage.unique();
    const flood = await stage.addMany(8_000, {}, { orderingKey });
    await stage.operate((queue) => queue.fair());
    const otherKey = await keyOfOtherTenant(stage, flood[0] as Job);

    // A broker group that is away or slow rightly loses its share to the others. So the share is measured between incidents, and again
    // if that group was still catching up.
    let ratio = 0;
    await stage.until(
      () => `a fair share: the flood began ${ratio} jobs for each of another tenant`,
      async () => {
        ratio = await stage.application.calmly(() => floodRatio(stage, flood, otherKey));
        return ratio <= MAX_RATIO;
      },
    );

    // The workers may have finished the flood while this waited for a time without incidents.
    flood.push(...(await stage.addMany(2_000, {}, { orderingKey })));
    const { removed } = await stage.operate((queue) => queue.removeAll({ orderingKey }));
    await stage.until(
      () => 'the last jobs of the flood',
      async () => {
        const { waiting, inProgress, retrying } = await stage.operate((queue) => queue.counts());
        return waiting + inProgress + retrying === 0;
      },
      500,
    );
    stage.application.account.update();
    const gone = flood.filter((job) => countOf(job, 'finished') === 0);
    for (const job of gone) job.fate = 'removed';
    // A removal whose answer was lost is not counted.
    assert.ok(gone.length > 0 && removed <= gone.length, `${removed} jobs were reported as removed, and ${gone.length} have not run`);
    await stage.operate((queue) => queue.fair(false));
  },
  handle: () => sleep(1_000),
};
