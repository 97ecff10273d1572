import assert from 'node:assert/strict';
import { mostAtOnce } from '../account.ts';
import type { Feature } from '../feature.ts';
import { TENANT_CONCURRENCY } from '../queues.ts';

export const tenants: Feature = {
  name: 'tenant',
  promise: 'each tenant gets its concurrency, and never more',
  queues: ['hooks'],
  async round(stage) {
    await stage.untilRun('finished', ...(await stage.addMany(12, {}, (at) => ({ orderingKey: `customer-${at % 2}` }))));
  },
  handle: (_job, { sleep }) => sleep(400),
  audit(jobs) {
    const byKey = Map.groupBy(
      jobs.filter(({ key }) => key !== undefined),
      ({ key }) => key,
    );
    const [key, most] =
      [...byKey].map(([key, ofKey]) => [key, mostAtOnce(ofKey)] as const).sort((a, b) => b[1] - a[1])[0] ?? [];
    assert.equal(most, TENANT_CONCURRENCY, `${key} had ${most} jobs at once`);
  },
};
