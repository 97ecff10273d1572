import assert from 'node:assert/strict';
import { type Job, mostAtOnce, runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';
import { fencingLosesNoWrite } from '../fencing.ts';
import type { Stage } from '../stage.ts';

/** More failures than a job without order survives. */
const OUTAGE = 18;

export async function finishInOrder<Data extends object>(stage: Stage<Data>, jobs: readonly Job[]): Promise<void> {
  await stage.untilRun('finished', ...jobs);
  for (const ofKey of Map.groupBy(jobs, ({ key }) => key).values()) {
    const places = runsOf(ofKey).map(({ job }) => ofKey.indexOf(job));
    assert.deepEqual(
      places,
      places.toSorted((a, b) => a - b),
    );
  }
}

export function assertKeysRunAlone(jobs: readonly Job[]): void {
  for (const [key, ofKey] of Map.groupBy(jobs, ({ key }) => key))
    if (key !== undefined) assert.ok(mostAtOnce(ofKey) <= 1, `jobs of ${key} ran at the same time`);
}

export const order: Feature<{ readonly failures: number }> = {
  name: 'order',
  promise:
    'with order by key, the jobs of a key run one at a time, in order also after an outage, and with rising tokens',
  queues: ['tracking'],
  async round(stage) {
    const failuresOf = (at: number): number => (at === 0 ? OUTAGE : Number(stage.random.chance(0.1)));
    const add = (_: unknown, at: number) =>
      stage.add({ failures: failuresOf(at) }, { orderingKey: `parcel-${at % 3}` });
    const jobs: Job[] = await Promise.all(Array.from({ length: 15 }, add));
    await finishInOrder(stage, jobs);
  },
  handle({ data, attempts }, { context }) {
    if (data.failures === OUTAGE) context.retryDelayMs = 10;
    if (attempts < data.failures) throw new Error('the carrier is down');
  },
  audit(jobs) {
    fencingLosesNoWrite(jobs.filter(({ tag }) => tag === order.name));
    assertKeysRunAlone(jobs);
  },
};

export const sharedOrder: Feature = {
  name: 'shared-order',
  promise: 'workers over HTTP keep the order that the Node workers of their queue ask for',
  queues: ['shipments'],
  async round(stage) {
    const add = (_: unknown, at: number) => stage.add({}, { orderingKey: `parcel-${at % 2}` });
    await finishInOrder(stage, await Promise.all(Array.from({ length: 6 }, add)));
  },
  audit: assertKeysRunAlone,
};
