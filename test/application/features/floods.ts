import assert from 'node:assert/strict';
import { countOf, type Job, runsOf } from '../account.ts';
import { untilEmpty } from '../cluster-checks.ts';
import type { Feature } from '../feature.ts';
import type { Stage } from '../stage.ts';

const FLOOD_JOBS = 72;
const MEASURED_JOBS = 18;
/** Of both workers. They may all have begun jobs of the flood just before the other tenant's arrive. */
const HANDLERS = 12;

/**
 * In a spread queue, it is in another broker group than the flood, so that the workers have to share their handlers.
 */
async function keyOfOtherTenant(stage: Stage, { brokerName }: Job): Promise<string> {
  for (;;) {
    const orderingKey = stage.unique();
    if (!stage.queue.isSpread || (await stage.add({}, { orderingKey })).brokerName !== brokerName) return orderingKey;
  }
}

/** How many jobs of the flood begin until another tenant has begun MEASURED_JOBS. */
async function shareOfFlood(stage: Stage, flood: readonly Job[], orderingKey: string): Promise<number> {
  const small = await stage.addMany(2 * MEASURED_JOBS, {}, { orderingKey });
  await stage.application.until(
    () => `jobs of ${orderingKey} to begin`,
    () => runsOf(small).length >= MEASURED_JOBS,
  );
  const fromMs = small[0]?.addedMs as number;
  const toMs = runsOf(small)[MEASURED_JOBS - 1]?.beganMs as number;
  return runsOf(flood).filter(({ beganMs }) => beganMs > fromMs && beganMs < toMs).length;
}

async function removeFlood(stage: Stage, flood: readonly Job[], orderingKey: string): Promise<void> {
  const { application } = stage;
  const { removed, running, isExact } = await stage.operate(async (queue, isRepeated) => {
    const result = await queue.removeAll({ orderingKey });
    return { ...result, isExact: !isRepeated && result.isLowerBound !== true };
  });
  const removedMs = application.setup.nowMs();
  await untilEmpty(stage);
  application.account.update();

  const late = flood.filter(({ runs }) => runs.some(({ beganMs }) => beganMs > removedMs));
  assert.ok(
    late.length <= running,
    `${late.length} jobs began after their removal, which reported ${running} in progress`,
  );
  const gone = flood.filter((job) => countOf(job, 'finished') === 0);
  for (const job of gone) job.fate = 'removed';
  assert.ok(
    isExact ? removed === gone.length : removed <= gone.length,
    `${removed} jobs were removed, and ${gone.length} have not run`,
  );
}

export const floods: Feature = {
  name: 'flood',
  promise: "during a tenant's flood, an operator gives the others their share, and removes the flood",
  queues: ['imports'],
  pauseMs: 120_000,
  async round(stage) {
    const orderingKey = stage.unique();
    const flood = await stage.addMany(MEASURED_JOBS, {}, { orderingKey });
    await stage.operate((queue) => queue.fair());
    const otherKey = await keyOfOtherTenant(stage, flood[0] as Job);

    // A broker group that is away rightly loses its share to the others.
    const share = await stage.application.calmly(async () => {
      flood.push(...(await stage.addMany(FLOOD_JOBS, {}, { orderingKey })));
      return shareOfFlood(stage, flood, otherKey);
    });
    assert.ok(
      share <= MEASURED_JOBS + HANDLERS,
      `the flood began ${share} jobs for ${MEASURED_JOBS} of another tenant`,
    );

    await removeFlood(stage, flood, orderingKey);
    await stage.operate((queue) => queue.fair(false));
  },
  handle: (_job, { sleep }) => sleep(1_000),
};
