import assert from 'node:assert/strict';
import { countOf, type Job, runsOf } from '../account.ts';
import { untilEmpty } from '../cluster-checks.ts';
import type { Feature } from '../feature.ts';
import type { Stage } from '../stage.ts';

const FLOOD_JOBS = 72;
const MEASURED_JOBS = 18;
/** Of both workers. Their jobs begin in waves, of which the flood rightly gets half. */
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

/**
 * How many jobs of the flood begin before the first run of another tenant, and from then until it has begun
 * MEASURED_JOBS. Only the second count shows the shares: all handlers may take jobs of the flood as the others arrive.
 */
async function shareOfFlood(stage: Stage, flood: readonly Job[], orderingKey: string) {
  const small = await stage.addMany(2 * MEASURED_JOBS, {}, { orderingKey });
  await stage.application.until(
    () => `jobs of ${orderingKey} to begin`,
    () => runsOf(small).length >= MEASURED_JOBS,
  );
  const runs = runsOf(small);
  const fromMs = runs[0]?.beganMs as number;
  const toMs = runs[MEASURED_JOBS - 1]?.beganMs as number;
  const floodBetween = (afterMs: number, beforeMs: number): number =>
    runsOf(flood).filter(({ beganMs }) => beganMs > afterMs && beganMs < beforeMs).length;
  return { before: floodBetween(small[0]?.addedMs as number, fromMs), beside: floodBetween(fromMs, toMs) };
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
    const { before, beside } = await stage.application.calmly(async () => {
      flood.push(...(await stage.addMany(FLOOD_JOBS, {}, { orderingKey })));
      return shareOfFlood(stage, flood, otherKey);
    });
    assert.ok(before <= 2 * HANDLERS, `the flood began ${before} jobs before the first of another tenant`);
    assert.ok(
      beside <= MEASURED_JOBS + HANDLERS / 2,
      `the flood began ${beside} jobs for ${MEASURED_JOBS} of another tenant`,
    );

    await removeFlood(stage, flood, orderingKey);
    await stage.operate((queue) => queue.fair(false));
  },
  handle: (_job, { sleep }) => sleep(1_000),
};
