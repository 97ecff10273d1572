import assert from 'node:assert/strict';
import type { Feature } from '../feature.ts';
import { DAY_MS, DAYS } from '../times.ts';

export const ownIds: Feature = {
  name: 'own-id',
  promise: 'a key gives the result of its newest job, and never that of an older one',
  queues: ['reports'],
  async round(stage) {
    const dedupKey = stage.unique();
    // Their tenants differ, and so do their broker groups.
    for (let run = 0; run < 3; run++) {
      const { id } = await stage.add({}, { keepResult: true, dedupKey, dedupUntil: 'finished' });
      assert.equal(await stage.resultOf({ dedupKey }), id);
      await stage.application.sleep(2_000);
      assert.equal(await stage.resultOf({ dedupKey }), id);
    }
  },
  async beforeDays(stage) {
    const dedupKey = stage.unique();
    const options = { keepResult: true, dedupKey, orderingKey: dedupKey, dedupWindowMs: 1 };
    const older = await stage.add({}, { ...options, delayMs: (DAYS - 0.5) * DAY_MS });
    await stage.application.sleep(100);
    const newer = await stage.add({}, options);
    assert.equal(await stage.resultOf({ dedupKey }), newer.id);

    return async () => {
      assert.equal(await stage.resultOf(older.added), older.id);
      await assert.rejects(stage.resultOf({ dedupKey }), { state: 'unknown' });
    };
  },
  handle: ({ data }) => data.id,
};
